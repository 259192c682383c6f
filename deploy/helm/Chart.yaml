apiVersion: v2
name: flashkv
description: A replicated key-value cluster for Redis clients, with automatic failover
type: application
version: 0.6.0
appVersion: 0.6.0
kubeVersion: ">=1.25.0-0"
keywords: [redis, raft, key-value, locks]

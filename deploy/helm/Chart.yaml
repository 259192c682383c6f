apiVersion: v2
name: flashkv
description: A replicated key-value cluster that answers Redis clients and fails over by itself
type: application
version: 0.3.0
appVersion: 0.3.0
kubeVersion: ">=1.25.0-0"
keywords: [redis, raft, key-value, locks]

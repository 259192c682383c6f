{{- /* Fails an upgrade that would restart pods while one is down. This is no hook: a job would have the new image and
credentials, which need not work with the running cluster. Rollbacks render nothing, so they are never refused. */ -}}
{{- define "flashkv.checkRollout" }}
{{- $release := .top.Release }}
{{- $set := lookup "apps/v1" "StatefulSet" $release.Namespace $release.Name }}
{{- $isForced := eq (int (.top.Values.rollout).forceRevision) $release.Revision }}
{{- if and $set (not $isForced) (ne .checksum (dig "metadata" "annotations" "flashkv/pod-checksum" "" $set)) }}
{{- $ready := dig "status" "readyReplicas" 0 $set | int }}
{{- /* With no pod ready there is nothing to lose. */}}
{{- if and (gt $ready 0) (lt $ready (int $set.spec.replicas)) }}
{{- $staying := min $set.spec.replicas .top.Values.replicas | int }}
{{- $down := list }}
{{- /* Not the highest pod: it is replaced first, and the rollout waits for it. */}}
{{- range $ordinal := until (sub $staying 1 | int) }}
{{- $name := printf "%s-%d" $release.Name $ordinal }}
{{- $pod := lookup "v1" "Pod" $release.Namespace $name }}
{{- $isReady := false }}
{{- range dig "status" "conditions" list $pod }}
{{- if and (eq .type "Ready") (eq .status "True") }}{{ $isReady = true }}{{ end }}
{{- end }}
{{- if or (not $isReady) (dig "metadata" "deletionTimestamp" "" $pod) }}{{ $down = append $down $name }}{{ end }}
{{- end }}
{{- if $down }}
{{- fail (printf "this upgrade restarts the pods, and %s %s not ready: stopping another pod could lose the quorum. Nothing was changed. Retry when all pods are ready, or use `helm rollback`. If this upgrade is the fix, add --set rollout.forceRevision=%d and then delete the pods that are down (docs/operating/kubernetes.md, \"Rolling updates\")" (join ", " $down) (len $down | eq 1 | ternary "is" "are") $release.Revision) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{- /* Fails if a pod would start without its peer certificate. */ -}}
{{- define "flashkv.checkCertificates" }}
{{- $name := (.Values.tls).peerSecret }}
{{- with and $name (lookup "v1" "Secret" .Release.Namespace $name).data }}
{{- $data := . }}
{{- range $ordinal := until (int $.Values.replicas) }}
{{- $pod := printf "%s-%d" $.Release.Name $ordinal }}
{{- if not (and (hasKey $data (print $pod "-peer.crt")) (hasKey $data (print $pod "-peer.key"))) }}
{{- fail (printf "the secret %s lacks %s-peer.crt or %s-peer.key. Nothing was changed. Create them with deploy/certs and update the secret (docs/operating/kubernetes.md, \"Updating a secret\")" $name $pod $pod) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

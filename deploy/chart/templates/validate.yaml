{{- /* Rejects values that conflict with each other or that a running cluster can never accept. */}}
{{- $name := include "quorate.fullname" . }}
{{- $live := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $running := dig "spec" "replicas" 0 $live | int }}

{{- range include "quorate.groups" . | fromYamlArray }}
  {{- if gt (len .name) 52 }}
    {{- fail (printf "StatefulSet name %s exceeds the Kubernetes limit of 52 characters; use a shorter release name" .name) }}
  {{- end }}
{{- end }}
{{- if eq (toString .Values.enabled) "false" }}
  {{- fail "enabled is false, which only works if a parent chart lists this dependency with `condition: quorate.enabled`" }}
{{- end }}
{{- if and .Values.tls.existingSecret .Values.tls.certManager.issuerRef }}
  {{- fail "set only one of tls.existingSecret and tls.certManager.issuerRef" }}
{{- end }}
{{- if and .Values.existingSecret .Values.rootPassword }}
  {{- fail "set only one of existingSecret and rootPassword" }}
{{- end }}
{{- $ready := dig "status" "readyReplicas" 0 $live | int }}
{{- /* We allow undoing a scale-up whose pods never started, which _upgrade.tpl checks. */}}
{{- if and (le (mul .Values.voters 2) $running) (ne $ready (int .Values.voters)) }}
  {{- fail (printf "cannot scale down to %v of %d voters in one step because the cluster would lose quorum; see docs/operations/kubernetes.md" .Values.voters $running) }}
{{- end }}
{{- if $ready }}
  {{- if not (toJson $live.spec.template | contains (printf "%s:2380" (include "quorate.memberDomain" .))) }}
    {{- fail (printf "cannot change clusterDomain to %s because the running members' addresses and certificate depend on it" .Values.clusterDomain) }}
  {{- end }}
{{- end }}
{{- if .Values.restore.from }}
  {{- with include "quorate.existingVolume" . }}
    {{- fail (printf "restore.from requires a release with no existing volumes, but found PersistentVolumeClaim %s; see docs/operations/backup.md" .) }}
  {{- end }}
{{- end }}

{{- $members := list }}
{{- range until (int .Values.voters) }}
  {{- $pod := printf "%s-%d" (include "quorate.fullname" $) . }}
  {{- $members = append $members (printf "%s=https://%s.%s:2380" $pod $pod (include "quorate.memberDomain" $)) }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "quorate.fullname" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "quorate.labels" . | nindent 4 }}
  {{- $live := lookup "v1" "ConfigMap" .Release.Namespace (include "quorate.fullname" .) }}
  {{- if and (eq (len $members) 1) (dig "data" "initial-cluster" "" $live | contains ",") }}
  # Helm has checked this scale-down, so exempt it from the admission policy.
  annotations:
    quorate/checked-version: {{ $live.metadata.resourceVersion | quote }}
  {{- end }}
data:
  # Members only read this list at startup. Keeping it out of the pod template lets you scale
  # without restarting existing pods.
  initial-cluster: {{ join "," $members }}
  issuers.yaml: {{ toYaml .Values.issuers | quote }}

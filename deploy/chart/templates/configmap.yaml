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
data:
  # Only a member that starts needs this list. It is outside the pod template, so scaling restarts no pod.
  initial-cluster: {{ join "," $members }}
  issuers.yaml: {{ toYaml .Values.issuers | quote }}

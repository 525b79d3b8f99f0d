{{- range $group := include "quorate.groups" . | fromYamlArray }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $group.name }}
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- include "quorate.labels" $ | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- toYaml $group.labels | nindent 6 }}
{{- end }}

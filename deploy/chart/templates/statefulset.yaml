{{- $name := include "quorate.fullname" . }}
{{- range $group := include "quorate.groups" . | fromYamlArray }}
{{- $podTemplate := include "quorate.podTemplate" (list $ $group) }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $group.name }}
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- include "quorate.labels" $ | nindent 4 }}
  {{- if $group.votes }}
  {{- $checksum := fromYaml $podTemplate | toJson | sha256sum }}
  annotations:
    checksum/pod-template: {{ $checksum | quote }}
    {{- with include "quorate.checkUpgrade" (list $ (fromYaml $podTemplate) $checksum) }}
    {{- . | nindent 4 }}
    {{- end }}
  {{- end }}
spec:
  serviceName: {{ $name }}-members
  # Scale to zero during a restore so that empty members don't bootstrap a new cluster.
  replicas: {{ if $.Values.restore.from }}0{{ else }}{{ $group.count }}{{ end }}
  # Start all pods in parallel, since the first member can't become ready without a quorum.
  podManagementPolicy: Parallel
  {{- if not $group.votes }}
  # A stopped read replica is soon removed from the cluster, so its data can't be reused.
  persistentVolumeClaimRetentionPolicy: { whenScaled: Delete, whenDeleted: Delete }
  {{- end }}
  selector:
    matchLabels: {{- toYaml $group.labels | nindent 6 }}
  template: {{- $podTemplate | nindent 4 }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec: {{- include "quorate.volumeClaimSpec" $ | nindent 8 }}
{{- end }}

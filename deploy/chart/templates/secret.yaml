{{- /* Generates the keys for a new cluster. Existing keys are never rendered or replaced. */}}
{{- if not .Values.existingSecret }}
{{- $name := include "quorate.secretName" . }}
{{- $old := lookup "v1" "Secret" .Release.Namespace $name }}
{{- if not (include "quorate.canLookUp" .) }}
  {{- fail "set existingSecret when rendering without access to the cluster (as helm template and Argo CD do), because every render would generate different keys; see docs/operations/kubernetes.md#manage-secrets" }}
{{- else if $old }}
  {{- $password := dig "data" "root-password" "" $old | b64dec }}
  {{- if and .Values.rootPassword (ne .Values.rootPassword $password) }}
    {{- fail (printf "rootPassword doesn't match the password in Secret %s; remove it from your values, since it only applies to a new cluster" $name) }}
  {{- end }}
{{- else if or .Values.restore.from (include "quorate.existingVolume" .) }}
  {{- fail (printf "Secret %s is missing, and new keys couldn't decrypt the cluster's existing data; recreate it from your copy or set existingSecret; see docs/operations/kubernetes.md#manage-secrets" $name) }}
{{- else }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  {{- include "quorate.generatedMetadata" . | nindent 2 }}
data:
  root-password: {{ .Values.rootPassword | default (randAlphaNum 32) | b64enc | quote }}
  cluster-secret: {{ randBytes 32 | b64enc | quote }}
  config-secret-key: {{ randBytes 32 | sha256sum | b64enc | quote }}
{{- end }}
{{- end }}

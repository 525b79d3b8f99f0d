{{/* The name of the objects. It contains "quorate", because the alerts select their job by that. */}}
{{- define "quorate.fullname" -}}
{{ .Release.Name }}{{ if not (contains "quorate" .Release.Name) }}-quorate{{ end }}
{{- end }}

{{- define "quorate.selectorLabels" -}}
app.kubernetes.io/name: quorate
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "quorate.labels" -}}
{{ include "quorate.selectorLabels" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ .Chart.Name }}-{{ .Chart.Version | replace "+" "_" }}
{{- end }}

{{- define "quorate.secretName" -}}
{{ .Values.existingSecret | default (include "quorate.fullname" .) }}
{{- end }}

{{- define "quorate.tlsSecretName" -}}
{{ .Values.tls.existingSecret | default (printf "%s-tls" (include "quorate.fullname" .)) }}
{{- end }}

{{/* The DNS name of a member is that of its pod, a dot, and this domain. */}}
{{- define "quorate.memberDomain" -}}
{{ include "quorate.fullname" . }}-members.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* The names in the certificate, as a YAML list. The wildcard covers members that come later. */}}
{{- define "quorate.dnsNames" -}}
{{- $name := include "quorate.fullname" . -}}
- {{ $name }}
- {{ $name }}.{{ .Release.Namespace }}
- {{ $name }}.{{ .Release.Namespace }}.svc
- {{ $name }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
- "*.{{ include "quorate.memberDomain" . }}"
- localhost
{{- range .Values.tls.extraNames }}
- {{ . | quote }}
{{- end }}
{{- end }}

{{/* The members and the Job of a restore share the remaining definitions. */}}

{{- define "quorate.podSpec" -}}
serviceAccountName: {{ include "quorate.fullname" . }}
enableServiceLinks: false
securityContext: {{- toYaml .Values.podSecurityContext | nindent 2 }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.scheduling.nodeSelector }}
nodeSelector: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.scheduling.tolerations }}
tolerations: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.scheduling.priorityClassName }}
priorityClassName: {{ . }}
{{- end }}
{{- end }}

{{- define "quorate.container" -}}
image: {{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
resources: {{- toYaml .Values.resources | nindent 2 }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
{{- with .Values.backup.existingSecret }}
envFrom:
  - secretRef: { name: {{ . | quote }} }
{{- end }}
{{- end }}

{{/* Needs the variable QUORATE_NAME before it. */}}
{{- define "quorate.memberEnv" -}}
- name: QUORATE_DATA_DIR
  value: /data/quorate
- name: QUORATE_INITIAL_ADVERTISE_PEER_URLS
  value: https://$(QUORATE_NAME).{{ include "quorate.memberDomain" . }}:2380
{{- end }}

{{- define "quorate.volumeClaimSpec" -}}
accessModes: [ReadWriteOnce]
{{- with .Values.storage.className }}
storageClassName: {{ . }}
{{- end }}
resources:
  requests:
    storage: {{ .Values.storage.size }}
{{- end }}

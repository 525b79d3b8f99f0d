{{/*
Base name for all resources. It always includes "quorate", since the alerting rules look for that
in the Prometheus job name.
*/}}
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

{{/*
The member groups (voters and read replicas), as a YAML list. Each group gets its own StatefulSet,
Service, PodDisruptionBudget, and Prometheus job.
*/}}
{{- define "quorate.groups" -}}
- name: {{ include "quorate.fullname" . }}
  votes: true
  count: {{ .Values.voters }}
  resources: {{ toJson .Values.resources }}
  labels: {{- include "quorate.selectorLabels" . | nindent 4 }}
    app.kubernetes.io/component: voter
{{- if .Values.readReplicas.count }}
- name: {{ include "quorate.fullname" . }}-replica
  votes: false
  count: {{ .Values.readReplicas.count }}
  resources: {{ .Values.readReplicas.resources | default .Values.resources | toJson }}
  labels: {{- include "quorate.selectorLabels" . | nindent 4 }}
    app.kubernetes.io/component: replica
{{- end }}
{{- end }}

{{- define "quorate.secretName" -}}
{{ .Values.existingSecret | default (include "quorate.fullname" .) }}
{{- end }}

{{- define "quorate.tlsSecretName" -}}
{{ .Values.tls.existingSecret | default (printf "%s-tls" (include "quorate.fullname" .)) }}
{{- end }}

{{/*
Metadata for a generated Secret. Creating it in a hook keeps it out of the release's manifest, so
Helm won't revert it in a rollback or delete it on uninstall. Helm replaces a hook's object whenever
the hook is rendered, so only render one that's missing or meant to be replaced. We leave out the
release's labels so that tools that prune by label won't delete it either.
*/}}
{{- define "quorate.generatedMetadata" -}}
namespace: {{ .Release.Namespace | quote }}
labels:
  app.kubernetes.io/name: quorate
annotations:
  helm.sh/hook: pre-install,pre-upgrade
{{- end }}

{{/*
Returns "true" if lookup can see the cluster, which it can't under `helm template` or Argo CD. A
real list is never an empty object, even if it has no items or its namespace doesn't exist yet.
*/}}
{{- define "quorate.canLookUp" -}}
{{ if lookup "v1" "PersistentVolumeClaim" .Release.Namespace "" }}true{{ end }}
{{- end }}

{{/* Returns the name of one of the members' PersistentVolumeClaims, if any exist. */}}
{{- define "quorate.existingVolume" -}}
{{- $found := "" }}
{{- range (lookup "v1" "PersistentVolumeClaim" .Release.Namespace "").items }}
  {{- if regexMatch (printf "^data-%s(-replica)?-[0-9]+$" (include "quorate.fullname" $)) .metadata.name }}
    {{- $found = $found | default .metadata.name }}
  {{- end }}
{{- end }}
{{- $found }}
{{- end }}

{{- define "quorate.restartCommand" -}}
kubectl -n {{ .Release.Namespace }} delete pod -l app.kubernetes.io/name=quorate,app.kubernetes.io/instance={{ .Release.Name }}
{{- end }}

{{/* The members' DNS domain. Each member is reachable at POD_NAME.DOMAIN. */}}
{{- define "quorate.memberDomain" -}}
{{ include "quorate.fullname" . }}-members.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* The certificate's DNS names, as a YAML list. The wildcard covers members added later. */}}
{{- define "quorate.dnsNames" -}}
{{- $name := include "quorate.fullname" . -}}
{{- range list $name (printf "%s-replica" $name) }}
- {{ . }}
- {{ . }}.{{ $.Release.Namespace }}
- {{ . }}.{{ $.Release.Namespace }}.svc
- {{ . }}.{{ $.Release.Namespace }}.svc.{{ $.Values.clusterDomain }}
{{- end }}
- {{ include "quorate.memberDomain" . }}
- "*.{{ include "quorate.memberDomain" . }}"
- localhost
{{- range .Values.tls.extraNames }}
- {{ . | quote }}
{{- end }}
{{- end }}

{{/* The templates below are shared by the member pods and the restore Job. */}}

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
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
{{- with .Values.backup.existingSecret }}
envFrom:
  - secretRef: { name: {{ . | quote }} }
{{- end }}
{{- end }}

{{/* QUORATE_NAME must be defined earlier in the container's env list. */}}
{{- define "quorate.memberEnv" -}}
- name: QUORATE_DATA_DIR
  value: /data/quorate
- name: QUORATE_INITIAL_ADVERTISE_PEER_URLS
  value: https://$(QUORATE_NAME).{{ include "quorate.memberDomain" . }}:2380
{{- end }}

{{/*
Applies extraEnv to a YAML list of variables. Takes a list of the root context and that YAML. A
variable with the same name is replaced in place, because later variables may refer to it.
*/}}
{{- define "quorate.withExtraEnv" -}}
{{- $names := list }}
{{- $variables := dict }}
{{- range concat (last . | fromYamlArray) (first .).Values.extraEnv }}
  {{- $names = append $names .name }}
  {{- $_ := set $variables .name . }}
{{- end }}
{{- $env := list }}
{{- range uniq $names }}
  {{- $env = append $env (get $variables .) }}
{{- end }}
{{- toYaml $env }}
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

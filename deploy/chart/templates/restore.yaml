{{- if .Values.restore.from }}
{{- $member := printf "%s-0" (include "quorate.fullname" .) }}
# This claim is named so that the StatefulSet's first pod will pick it up after the restore.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data-{{ $member }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "quorate.labels" . | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
spec: {{- include "quorate.volumeClaimSpec" . | nindent 2 }}
---
# We use a Job so that the restore only runs once. An init container would repeat it whenever the
# member lost its volume.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "quorate.fullname" . }}-restore
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "quorate.labels" . | nindent 4 }}
spec:
  backoffLimit: 0
  template:
    spec:
      {{- include "quorate.podSpec" . | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: restore
          {{- include "quorate.container" . | nindent 10 }}
          resources: {{- toYaml .Values.resources | nindent 12 }}
          args: [snapshot, restore, {{ .Values.restore.from | quote }}]
          {{- $env := printf "- { name: QUORATE_NAME, value: %s }\n%s" $member (include "quorate.memberEnv" .) }}
          env: {{- include "quorate.withExtraEnv" (list . $env) | nindent 12 }}
          volumeMounts:
            - { name: data, mountPath: /data }
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - name: data
          persistentVolumeClaim:
            claimName: data-{{ $member }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
{{- end }}

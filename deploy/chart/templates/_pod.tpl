{{/* The pod template for a member group. Takes a list of the root context and the group. */}}
{{- define "quorate.podTemplate" -}}
{{- $ := first . }}
{{- $group := last . }}
{{- $name := include "quorate.fullname" $ -}}
metadata:
  labels: {{- toYaml $group.labels | nindent 4 }}
  {{- with $.Values.podAnnotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- include "quorate.podSpec" $ | nindent 2 }}
  # A member takes up to 4.5 seconds to transfer leadership and finish in-flight requests.
  terminationGracePeriodSeconds: 15
  affinity:
    podAntiAffinity:
      {{- if and $group.votes (eq $.Values.scheduling.spreadOverNodes "required") }}
      requiredDuringSchedulingIgnoredDuringExecution:
        - topologyKey: kubernetes.io/hostname
          labelSelector:
            matchLabels: {{- toYaml $group.labels | nindent 14 }}
      {{- else }}
      preferredDuringSchedulingIgnoredDuringExecution:
        - weight: 100
          podAffinityTerm:
            topologyKey: kubernetes.io/hostname
            labelSelector:
              matchLabels: {{- toYaml $group.labels | nindent 16 }}
      {{- end }}
  topologySpreadConstraints:
    - maxSkew: 1
      topologyKey: topology.kubernetes.io/zone
      whenUnsatisfiable: {{ eq $.Values.scheduling.spreadOverZones "required" | ternary "DoNotSchedule" "ScheduleAnyway" }}
      labelSelector:
        matchLabels: {{- toYaml $group.labels | nindent 10 }}
  containers:
    - name: quorate
      {{- include "quorate.container" $ | nindent 6 }}
      resources: {{- toYaml $group.resources | nindent 8 }}
      env: {{- include "quorate.withExtraEnv" (list $ (include "quorate.podEnv" .)) | nindent 8 }}
      ports:
        - { name: client, containerPort: 2379 }
        - { name: peer, containerPort: 2380 }
        - { name: metrics, containerPort: 2381 }
      # Give the nodes time to stop routing new Service connections to this pod.
      lifecycle:
        preStop:
          sleep: { seconds: 3 }
      # At startup, a member may have to replay its log, download a snapshot to replace lost
      # data, or wait for its peers. Allow up to an hour, since an interrupted download starts
      # over.
      startupProbe:
        httpGet: { path: /livez, port: metrics }
        periodSeconds: 2
        timeoutSeconds: 5
        failureThreshold: 1800
      livenessProbe:
        httpGet: { path: /livez, port: metrics }
        periodSeconds: 10
        timeoutSeconds: 5
        failureThreshold: 3
      # A member is ready once it has a quorum. We skip the corruption check because members can
      # still serve reads when their data has diverged, even though writes are rejected.
      readinessProbe:
        httpGet: { path: "/readyz?exclude=data_corruption", port: metrics }
        periodSeconds: 5
        timeoutSeconds: 5
        failureThreshold: 2
      volumeMounts:
        - { name: data, mountPath: /data }
        - { name: config, mountPath: /etc/quorate/config, readOnly: true }
        - { name: secrets, mountPath: /etc/quorate/secrets, readOnly: true }
        - { name: tls, mountPath: /etc/quorate/tls, readOnly: true }
        {{- with $.Values.extraVolumeMounts }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumes:
    - name: config
      configMap: { name: {{ $name }} }
    - name: secrets
      secret: { secretName: {{ include "quorate.secretName" $ }}, defaultMode: 0440 }
    - name: tls
      secret: { secretName: {{ include "quorate.tlsSecretName" $ }}, defaultMode: 0440 }
    {{- with $.Values.extraVolumes }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
{{- end }}

{{/* A member's environment before extraEnv is applied. Takes the same list. */}}
{{- define "quorate.podEnv" -}}
{{- $ := first . }}
{{- $group := last . }}
{{- $name := include "quorate.fullname" $ -}}
- name: QUORATE_NAME
  valueFrom:
    fieldRef: { fieldPath: metadata.name }
{{- include "quorate.memberEnv" $ | nindent 0 }}
- name: QUORATE_INITIAL_CLUSTER
  valueFrom:
    configMapKeyRef: { name: {{ $name }}, key: initial-cluster }
- name: QUORATE_ADVERTISE_CLIENT_URLS
  value: https://$(QUORATE_NAME).{{ include "quorate.memberDomain" $ }}:2379
- { name: QUORATE_LISTEN_CLIENT_URLS, value: "https://0.0.0.0:2379" }
- { name: QUORATE_LISTEN_PEER_URLS, value: "https://0.0.0.0:2380" }
- { name: QUORATE_LISTEN_METRICS_URLS, value: "http://0.0.0.0:2381" }
- { name: QUORATE_CERT_FILE, value: /etc/quorate/tls/tls.crt }
- { name: QUORATE_KEY_FILE, value: /etc/quorate/tls/tls.key }
- { name: QUORATE_CLUSTER_SECRET_FILE, value: /etc/quorate/secrets/cluster-secret }
- { name: QUORATE_CONFIG_SECRET_KEY_FILE, value: /etc/quorate/secrets/config-secret-key }
- { name: QUORATE_INITIAL_ROOT_PASSWORD_FILE, value: /etc/quorate/secrets/root-password }
- { name: QUORATE_VOTE, value: {{ $group.votes | quote }} }
- { name: QUORATE_LOG_FORMAT, value: json }
{{- with $.Values.audit.log }}
- { name: QUORATE_AUDIT_LOG, value: {{ . | quote }} }
- { name: QUORATE_AUDIT_LOG_SCOPE, value: {{ $.Values.audit.scope | quote }} }
{{- end }}
{{- if $.Values.issuers }}
- { name: QUORATE_JWT_ISSUERS, value: /etc/quorate/config/issuers.yaml }
{{- end }}
{{- if and $group.votes $.Values.backup.to }}
- { name: QUORATE_BACKUP_TO, value: {{ $.Values.backup.to | quote }} }
- { name: QUORATE_BACKUP_EVERY, value: {{ $.Values.backup.every | quote }} }
- { name: QUORATE_BACKUP_KEEP, value: {{ $.Values.backup.keep | quote }} }
- { name: QUORATE_BACKUP_KEEP_DAILY, value: {{ $.Values.backup.keepDaily | quote }} }
{{- end }}
# Preconfigure the CLI for `kubectl exec`. This grants no extra access, since anyone who
# can exec into the pod can already read the mounted secrets.
- { name: QUORATE, value: $(QUORATE_ADVERTISE_CLIENT_URLS) }
- { name: QUORATE_CA_FILE, value: /etc/quorate/tls/ca.crt }
- { name: QUORATE_USER, value: root }
- name: QUORATE_PASSWORD
  valueFrom:
    secretKeyRef: { name: {{ include "quorate.secretName" $ }}, key: root-password }
{{- end }}

# Enables every optional feature that applies to a running cluster.
image:
  pullSecrets: [{ name: registry }]
voters: 5
readReplicas: { count: 2, resources: { limits: { memory: 8Gi } } }
storage: { className: ssd }
scheduling:
  spreadOverNodes: preferred
  spreadOverZones: required
  nodeSelector: { pool: storage }
  tolerations: [{ key: storage, operator: Exists }]
  priorityClassName: high
tls:
  extraNames: [quorate.example.com]
  certManager:
    issuerRef: { kind: ClusterIssuer, name: internal }
existingSecret: own
issuers: [{ issuer: "https://login.example.com", audiences: [quorate] }]
backup: { to: "s3://backups/quorate", existingSecret: s3 }
serviceAccount:
  annotations: { example.com/role: backups }
podMonitor: { enabled: true, labels: { release: prometheus } }
prometheusRule: { enabled: true, labels: { release: prometheus } }
networkPolicy:
  clientsFrom: [{ podSelector: {} }]
  metricsFrom: [{ namespaceSelector: { matchLabels: { team: monitoring } } }]
podAnnotations: { example.com/owner: platform }
extraEnv: [{ name: QUORATE_LOG_LEVEL, value: debug }]
extraVolumes: [{ name: audit, emptyDir: {} }]
extraVolumeMounts: [{ name: audit, mountPath: /audit }]

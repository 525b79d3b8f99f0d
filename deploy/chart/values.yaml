# Default values for the Quorate chart. See docs/operations/kubernetes.md for a walkthrough.

# For a parent chart that lists this one as a dependency with `condition: quorate.enabled`.
enabled: true

image:
  # Build the image with `make dist`, push it to your registry, and set its repository here.
  repository: localhost/quorate
  # Defaults to the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# Number of voting members: 1, 3, 5, or 7. Changing this doesn't restart existing pods.
voters: 3

resources:
  requests: { cpu: 500m, memory: 512Mi }
  limits: { memory: 2Gi }

# Read replicas are non-voting members that let the cluster handle more clients. They serve the full
# API through a separate Service, NAME-replica.
readReplicas:
  count: 0
  # Defaults to the same resources as the voters.
  resources: {}

# Persistent volume settings for each member. Kubernetes doesn't allow changing these after
# installation.
storage:
  size: 20Gi
  # Use an SSD-backed storage class. Defaults to the Kubernetes cluster's default class.
  className: ""

scheduling:
  # Set to "required" or "preferred" to control how strictly voters are kept on separate nodes. Read
  # replicas always use "preferred".
  spreadOverNodes: required
  # Set to "required" or "preferred" to control how strictly members are spread evenly across zones.
  spreadOverZones: preferred
  nodeSelector: {}
  tolerations: []
  priorityClassName: ""

clusterDomain: cluster.local

# TLS certificate for the client port. By default, the chart generates a CA and uses it to sign the
# certificate.
tls:
  # Additional DNS names to include in the certificate, such as your load balancer's hostname.
  extraNames: []
  # To use your own certificate, specify a Secret containing tls.crt, tls.key, and ca.crt.
  existingSecret: ""
  certManager:
    # To use cert-manager, specify an issuer, such as { kind: ClusterIssuer, name: internal }. The
    # issuer must provide ca.crt.
    issuerRef: {}

# Initial password for the root user, generated randomly if left empty. You can't use this to change
# an existing cluster's password.
rootPassword: ""
# Name of an existing Secret containing root-password, cluster-secret, and config-secret-key. If
# left empty, the chart generates one for a new cluster. With Argo CD or `helm template`, you must
# set this and supply a certificate under `tls`.
existingSecret: ""

admissionPolicy:
  # Have Kubernetes reject rollbacks and rendered manifests that would cost the quorum or switch
  # keys. This requires permission to create ValidatingAdmissionPolicies, which are cluster-wide.
  # `helm upgrade` runs its own checks either way.
  enabled: true

# External issuers whose access tokens should be trusted, such as OIDC providers. Uses the same
# format as the --jwt-issuers file.
issuers: []

audit:
  # Where to write the audit log: "stderr" or a file path. Set to "" to disable audit logging.
  log: stderr
  # Which requests to log: "admin", "changes", or "all". See --audit-log-scope for details.
  scope: admin

backup:
  # Where to store backups: s3://bucket/prefix, or a directory mounted with extraVolumeMounts. Each
  # cluster writes to its own cluster-ID subdirectory. Backups are disabled until you set this.
  to: ""
  every: 1h
  keep: 24
  keepDaily: 14
  # Name of a Secret containing the AWS_* environment variables to use for backups and restores. If
  # the members use an AWS role, they only need AWS_REGION, which you can also set in extraEnv.
  existingSecret: ""

restore:
  # The backup to restore. To use a cluster's latest backup, specify its directory, such as
  # s3://bucket/prefix/cluster-ID. You can omit cluster-ID if only one cluster has backups there.
  # While this is set, all members stay stopped and a Job restores the first member's volume.
  from: ""

serviceAccount:
  # Use these to give the members an AWS role, for example with eks.amazonaws.com/role-arn.
  annotations: {}

# podMonitor and prometheusRule require the Prometheus Operator. Set their labels to match your
# Prometheus instance's selectors.
podMonitor:
  enabled: false
  labels: {}
prometheusRule:
  enabled: false
  labels: {}

networkPolicy:
  # Restrict the peer port to cluster members.
  enabled: true
  # Sources allowed to connect to the client and metrics ports, in the same format as a
  # NetworkPolicy's `from` field. An empty list allows all sources.
  clientsFrom: []
  metricsFrom: []

podAnnotations: {}
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }

# Additional environment variables. Use these to set any other server flag, for example { name:
# QUORATE_QUOTA_BACKEND_BYTES, value: 4GiB }, or to replace a variable that the chart sets.
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

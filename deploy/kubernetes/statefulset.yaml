# The members. A rolling upgrade replaces one member after the other. It continues when the last one is ready again, so when it has a quorum. There is no
# preStop hook, because a leader transfers its leadership after SIGTERM.
#
# The membership follows `replicas`. New members join by themselves, and members that are gone for a minute lose their votes. Before fewer than three
# members remain, remove the others with etcdctl (docs/operations.md, "Shrinking").
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: quorate
spec:
  serviceName: quorate
  replicas: 3
  # The members must start together, because the first one is not ready before the second one runs.
  podManagementPolicy: Parallel
  updateStrategy:
    type: RollingUpdate
  template:
    metadata:
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "2379"
        prometheus.io/path: /metrics
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      # A member needs at most 4.5 s to transfer its leadership and to finish its requests.
      terminationGracePeriodSeconds: 15
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  app.kubernetes.io/name: quorate
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: quorate
      containers:
        - name: quorate
          image: quorate
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: ETCD_NAME
              value: $(POD_NAME)
            - name: ETCD_DATA_DIR
              value: /var/lib/quorate/data
            - name: ETCD_LISTEN_CLIENT_URLS
              value: http://0.0.0.0:2379
            - name: ETCD_LISTEN_PEER_URLS
              value: https://0.0.0.0:2380
            - name: QUORATE_CLUSTER_SECRET_FILE
              value: /etc/quorate/cluster.secret
            - name: ETCD_ADVERTISE_CLIENT_URLS
              value: http://$(POD_NAME).quorate.$(POD_NAMESPACE).svc:2379
            - name: ETCD_INITIAL_ADVERTISE_PEER_URLS
              value: https://$(POD_NAME).quorate:2380
            # A member without data asks these members for its cluster. If there is none, the three begin it together.
            - name: ETCD_INITIAL_CLUSTER
              value: quorate-0=https://quorate-0.quorate:2380,quorate-1=https://quorate-1.quorate:2380,quorate-2=https://quorate-2.quorate:2380
            - name: ETCD_INITIAL_CLUSTER_STATE
              value: new
            - name: ETCD_INITIAL_CLUSTER_TOKEN
              value: quorate
            - name: ETCD_AUTO_COMPACTION_RETENTION
              value: 1h
            - name: ETCD_LOG_FORMAT
              value: json
          ports:
            - { name: client, containerPort: 2379 }
            - { name: peer, containerPort: 2380 }
          # The member is alive when it can read its own state. Before that, it replays its log, fetches a lost state, or waits for its cluster. The
          # limit is an hour, because an interrupted fetch begins again.
          startupProbe:
            httpGet: { path: /livez, port: client }
            periodSeconds: 2
            failureThreshold: 1800
          livenessProbe:
            httpGet: { path: /livez, port: client }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 3
          # The member is ready when it has a quorum. If its data differ from those of other members, the cluster refuses writes, but every member can
          # still serve reads.
          readinessProbe:
            httpGet: { path: "/readyz?exclude=data_corruption", port: client }
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 2
          resources:
            requests:
              cpu: 500m
              memory: 512Mi
            limits:
              memory: 2Gi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: data
              mountPath: /var/lib/quorate
            - name: secret
              mountPath: /etc/quorate
              readOnly: true
      volumes:
        # kustomization.yaml has the command that creates this secret.
        - name: secret
          secret:
            secretName: quorate
            defaultMode: 0440
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 20Gi

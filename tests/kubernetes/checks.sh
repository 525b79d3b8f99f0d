#!/usr/bin/env bash
# Tests deploy/chart, as well as Kubernetes itself with Quorate as its store. These checks run
# inside the cluster that run.sh starts.
#
# Usage: checks.sh [CASE...]
#
# If you name cases from bad-days.sh, only those cases run.
set -euo pipefail
cd "$(dirname "$0")/../.."
: "${work:?run.sh calls this}" "${binary:?}" "${store_urls:?}"
. tests/kubernetes/common.sh
. tests/clients/s3.sh
. tests/kubernetes/bad-days.sh
backups=s3://backups/quorate
values=$work/values.yaml

main() {
    trap '[ $? = 0 ] || describe_cluster' EXIT
    run_bad_days "$@"
    [ $# = 0 ] || return 0
    prepare_backups
    install_chart
    check_security
    authenticate_pod
    start_traffic
    delete_volume
    drain_nodes
    scale 5
    scale 3
    # The leader takes a minute to demote the stopped members, so we run these checks while we wait.
    read_replicas
    kubernetes_itself
    store_is_compacted
    eventually prints 3 voters
    upgrade
    stop_traffic
    restore
    complaints "while all its members ran"
    store_loses_members
    complaints "after each of them was killed once"
}

describe_cluster() {
    kubectl get pods,pvc,pdb --output wide
    kubectl get events --sort-by=.lastTimestamp | tail -n 20
}

# --- The Helm chart

# Runs the CLI as root, the way the guide does.
admin() { kubectl exec quorate-0 -- quorate "$@"; }

# Runs the CLI the way an application would, through the Service and with an access token.
client() {
    QUORATE=https://${service:-quorate}.default.svc.cluster.local:2379 QUORATE_CA_FILE=$work/ca.crt \
        QUORATE_TOKEN=$token "$binary" "$@"
}

voters() { admin status | grep -cE ' (leader|voter) [|]'; }
secrets() { kubectl get secrets quorate quorate-ca quorate-tls --output 'jsonpath={..data}'; }
containers() { kubectl get pods quorate-{0,1,2} --output 'jsonpath={..containerID}'; }
grants() { grep -c begin "$logs/grants"; }
has_grants() { [ "$(grants)" -ge "$1" ]; }
traffic_goes_on() { eventually has_grants $(($(grants) + 3)); }

all_ready() { # NUMBER
    kubectl rollout status statefulset/quorate --timeout=180s >/dev/null
    eventually prints "$1 $1" field statefulset/quorate '{.status.replicas} {.status.readyReplicas}'
}

release() { # FLAG OF HELM...
    helm upgrade --install quorate deploy/chart --values "$values" "$@" >>"$logs/helm.log"
}

prepare_backups() {
    start_s3 "$work/s3" 10.88.0.1:9000
    printf '%s\n' AWS_{ACCESS_KEY_ID,SECRET_ACCESS_KEY,REGION,ENDPOINT_URL,ALLOW_HTTP} |
        kubectl create secret generic s3 --from-env-file=/dev/stdin >/dev/null
}

install_chart() {
    kubectl label namespace/default pod-security.kubernetes.io/enforce=restricted >/dev/null
    kubectl create clusterrolebinding key-discovery --group=system:unauthenticated \
        --clusterrole=system:service-account-issuer-discovery >/dev/null
    cat >"$values" <<END
backup: { to: "$backups", every: 10s, existingSecret: s3 }
issuers:
  - issuer: https://kubernetes.default.svc
    audiences: [quorate]
    plain_jwt: true
    ca_file: /etc/kubernetes-ca/ca.crt
    rules:
      - match: { sub: "system:serviceaccount:default:default" }
        namespace: default
extraVolumes: [{ name: kubernetes-ca, configMap: { name: kube-root-ca.crt } }]
extraVolumeMounts: [{ name: kubernetes-ca, mountPath: /etc/kubernetes-ca }]
END
    release
    all_ready 3
    first_secrets=$(secrets)
    admin status
    passed "the chart installs three members under the restricted Pod Security Standard"
}

check_security() {
    field secret/quorate-tls '{.data.ca\.crt}' | base64 --decode >"$work/ca.crt"
    eventually prints 401 curl --silent --cacert "$work/ca.crt" --output /dev/null \
        --write-out '%{http_code}' https://quorate.default.svc.cluster.local:2379/v1/locks
    curl --silent --fail "http://$(field pod/quorate-0 '{.status.podIP}'):2381/metrics" |
        grep '^etcd_server_has_leader 1' >/dev/null || fail "Prometheus gets no metrics"
    token=$(kubectl create token default --audience=quorate)
    QUORATE_NAMESPACE=default client lock job -- true
    token=$(admin token create worker --namespace default)
    client lock job -- true
    passed "TLS verifies; anonymous clients get 401; a service account and a token take a lock"
}

# Follows docs/security/tokens.md. The members can only get the signing keys from the API server.
authenticate_pod() {
    kubectl create --filename - >/dev/null <<END
apiVersion: v1
kind: Pod
metadata: { name: application }
spec:
  restartPolicy: Never
  enableServiceLinks: false
  securityContext: { runAsNonRoot: true, runAsUser: 10001, seccompProfile: { type: RuntimeDefault } }
  containers:
    - name: application
      image: localhost/quorate:next
      args: [lock, pod-job, --token-file, /etc/application/token, --, quorate, --version]
      securityContext: { allowPrivilegeEscalation: false, capabilities: { drop: [ALL] } }
      env:
        - { name: QUORATE, value: "https://quorate-members.default.svc.cluster.local:2379" }
        - { name: QUORATE_CA_FILE, value: /etc/application/ca.crt }
        - { name: QUORATE_NAMESPACE, value: default }
      volumeMounts: [{ name: credentials, mountPath: /etc/application }]
  volumes:
    - name: credentials
      projected:
        sources:
          - serviceAccountToken: { path: token, audience: quorate, expirationSeconds: 3600 }
          - secret: { name: quorate-tls, items: [{ key: ca.crt, path: ca.crt }] }
END
    eventually has_finished pod/application
    prints Succeeded field pod/application '{.status.phase}' || fail "$(kubectl logs application)"
    kubectl delete pod/application >/dev/null
    passed "a pod acquires a lock with its service account token, verified through key discovery"
}

has_finished() { [[ $(field "$1" '{.status.phase}') =~ Succeeded|Failed ]]; } # POD

# Holds the lock briefly, logging the fencing token at the start and at the end.
hold_lock() {
    # shellcheck disable=SC2016
    client lock job -- sh -c 'echo "$ETCD_LOCK_REV begin"; sleep 0.2; echo "$ETCD_LOCK_REV end"' \
        >>"$logs/grants"
}

# Starts two clients that compete for the lock, plus a third client that records which of its writes
# were acknowledged.
start_traffic() {
    local password number
    password=$(field secret/quorate '{.data.root-password}' | base64 --decode)
    traffic=()
    for _ in 1 2; do
        until [ -e "$work/stop" ]; do hold_lock || sleep 0.2; done 2>>"$logs/traffic.log" &
        traffic+=($!)
    done
    for ((number = 0; ; number++)); do
        [ ! -e "$work/stop" ] || break
        if token='' client put "written/$number" "$number" --user "root:$password" >/dev/null; then
            echo "$number"
        fi
        sleep 0.3
    done >"$logs/acknowledged" 2>>"$logs/traffic.log" &
    traffic+=($!)
    eventually has_grants 1
}

stop_traffic() {
    touch "$work/stop"
    wait "${traffic[@]}"
    check_history
    passed "$(grants) grants of the lock in order; $(wc -l <"$logs/acknowledged") writes, none" \
        "lost; $(wc -l <"$logs/traffic.log") lines of errors"
    sort "$logs/traffic.log" | uniq -c
}

check_history() {
    sort --check --unique --key=1,1n --key=2 "$logs/grants" ||
        fail "two clients held the lock, or a fencing token did not rise"
    [ -s "$logs/acknowledged" ] || fail "no write was acknowledged"
    admin get --prefix written/ --print-value-only | sort >"$work/stored"
    prints '' comm -23 <(sort "$logs/acknowledged") "$work/stored" || fail "writes are lost"
}

delete_volume() {
    local old_id
    old_id=$(admin member list | grep quorate-2 | cut -d, -f1)
    kubectl delete pvc/data-quorate-2 --wait=false >/dev/null
    kubectl delete pod/quorate-2 >/dev/null
    eventually kubectl exec quorate-2 -- quorate endpoint health
    all_ready 3
    eventually has_replaced "$old_id"
    traffic_goes_on
    passed "a member whose volume is deleted joins again by itself"
}

has_replaced() { # MEMBER ID
    [[ $(admin member list) != *"$1"* ]] && prints 3 voters
}

drain_nodes() {
    local first second
    first=$(field pod/quorate-1 '{.spec.nodeName}')
    second=$(field pod/quorate-2 '{.spec.nodeName}')
    kubectl drain "$first" --timeout=60s >/dev/null
    [[ $(kubectl drain "$second" --timeout=2s 2>&1) == *"disruption budget"* ]] ||
        fail "the disruption budget lets two of three members go"
    kubectl uncordon "$first" "$second" >/dev/null
    all_ready 3
    passed "the disruption budget lets one node drain, and holds the second one back"
}

scale() { # VOTERS
    local before
    before=$(containers)
    release --set "voters=$1"
    all_ready "$1"
    [ "$1" = 3 ] || eventually prints "$1" voters
    traffic_goes_on
    prints "$before" containers
    passed "scaling to $1 members restarts no pod"
}

read_replicas() {
    local before
    before=$(containers)
    release --set readReplicas.count=2
    eventually prints 2 field statefulset/quorate-replica '{.status.readyReplicas}'
    admin status | prints 2 grep -c ' replica [|]'
    service=quorate-replica eventually client lock other-job -- true
    release
    traffic_goes_on
    prints "$before" containers
    passed "two read replicas join and grant a lock; adding and stopping them restarts no voter"
}

upgrade() {
    local watch
    [[ $(release --set voters=1 2>&1) == *"would lose quorum"* ]] || fail "the chart stops a majority"
    [[ $(release --set "restore.from=$backups" 2>&1) == *"no existing volumes"* ]] ||
        fail "the chart restores into a running cluster"
    kubectl get statefulset/quorate --watch --output 'jsonpath={.status.readyReplicas}{"\n"}' \
        >"$logs/ready" &
    watch=$!
    # The chart rejects a restart for two minutes after a scale-down.
    eventually release --set image.tag=next
    all_ready 3
    kill "$watch"
    prints $'2\n3' sort --unique "$logs/ready"
    [ "$(secrets)" = "$first_secrets" ] || fail "an upgrade has changed the generated secrets"
    traffic_goes_on
    passed "an upgrade replaces one member at a time, and keeps the secrets"
}

store_revision() { admin get any --write-out json | grep -o '"revision":[0-9]*' | cut -d: -f2; }

has_backup_of() { # REVISION
    "$binary" snapshot list "$backups" --write-out json | grep -o '"revision": *[0-9]*' |
        awk -F: -v wanted="$1" '$2 >= wanted { found = 1 } END { exit !found }'
}

backup_folders() { "$binary" snapshot list "$backups" | grep -o "$backups/cluster-[0-9a-f]*" | uniq; }

# Follows docs/operations/backup.md.
restore() {
    local folder
    eventually has_backup_of "$(store_revision)"
    folder=$(backup_folders)
    # This grant may be missing from the backup, but the next fencing token must still be higher.
    hold_lock
    helm uninstall quorate >>"$logs/helm.log"
    kubectl delete pvc --selector app.kubernetes.io/instance=quorate >/dev/null
    release --set "restore.from=$folder" --wait --wait-for-jobs --timeout 180s
    release
    all_ready 3
    eventually prints 3 voters
    admin confirm-recovery "${folder##*-}"
    eventually hold_lock
    check_history
    eventually has_backup_of "$(store_revision)"
    backup_folders | prints 2 wc -l
    passed "a restore from S3 has all writes; the old token and CA work; backups go to a new folder"
}

# --- Kubernetes on Quorate

# Makes Kubernetes create, watch, count, list, and delete many kinds of objects.
kubernetes_itself() {
    create_config_maps many 600
    kubectl --namespace many create deployment idle --image=localhost/pause:1 --replicas=3 >/dev/null
    kubectl --namespace many rollout status deployment/idle --timeout=180s >/dev/null
    kubectl --namespace many get configmaps --chunk-size=50 | prints 600 grep -c '^map-'
    kubectl delete namespace many --timeout=180s >/dev/null
    passed "Kubernetes on Quorate: a Deployment, 600 objects in pages, and their namespace deleted"
}

early_revision_is_compacted() {
    [[ $("$binary" get any --rev=2 --endpoints "$store_urls" 2>&1) == *compacted* ]]
}

store_is_compacted() {
    eventually early_revision_is_compacted
    passed "kube-apiserver compacts its store"
}

# Kills and restarts each of the three members that back Kubernetes.
store_loses_members() {
    local number
    kubectl create namespace failover >/dev/null
    kubectl config set-context --current --namespace failover >/dev/null
    kubectl create deployment idle --image=localhost/pause:1 --replicas=0 >/dev/null
    for number in 1 2 3; do
        harness kill "n$number"
        # The first attempt may fail because of a leader change, just as it would on etcd.
        eventually kubectl scale deployment/idle --replicas="$number"
        eventually prints "$number" field deployment/idle '{.status.readyReplicas}'
        harness start "n$number"
    done
    passed "each member of that store is killed and started again, and pods start meanwhile"
}

# Prints kube-apiserver's warnings and errors about its store, collapsing duplicates into a count.
complaints() { # PHASE
    local lines
    lines=$(grep -E '^[EWF]' "$logs/apiserver.log" | grep -iE 'etcd|grpc|rpc error|cacher|storage' | grep -v 'has no resources' || true)
    echo "kube-apiserver on its store, $1: $(grep -c . <<<"$lines" || true) lines"
    grep . <<<"$lines" | sed -E 's/^(.)[^]]*\]/\1/; s/[0-9]+/N/g; s/(cacher|failed to connect) .*/\1 .../' |
        sort | uniq -c | sort -rn | cut -c1-200 || true
}

main "$@"

#!/usr/bin/env bash
# Tests in the cluster that run.sh starts. They check Kubernetes with Quorate as its store, and the
# manifests in deploy/kubernetes.
set -euo pipefail
cd "$(dirname "$0")/../.."
: "${work:?run.sh calls this}" "${binary:?}" "${image:?}"
logs=$work/logs

shown() { printf 'ok       %s\n' "$*"; }
failed() {
    printf 'FAILED   %s\n' "$*"
    kubectl get pods,pvc,pdb --output wide || true
    kubectl get events --sort-by=.lastTimestamp | tail -n 20 || true
    exit 1
}
# Repeats a command until it prints the expected text: soon TEXT COMMAND...
soon() {
    local got=''
    for _ in $(seq 300); do
        got=$("${@:2}" 2>&1) || true
        [ "$got" != "$1" ] || return 0
        sleep 0.3
    done
    failed "${*:2}: said $got, not $1"
}
of() { kubectl get "$1" --output "jsonpath=$2"; } # resource, path
in_member() { kubectl exec "quorate-$1" -- quorate "${@:2}"; } # number, command of etcdctl...
leader() { # prints the pod
    local number
    for number in 0 1 2; do
        ! in_member "$number" endpoint status 2>/dev/null | cut -d, -f5 | grep -q true || { echo "quorate-$number"; return; }
    done
}
all_ready() { kubectl rollout status statefulset/quorate --timeout=180s >/dev/null || failed "not all members are ready"; }

# --- Kubernetes on Quorate. It creates, watches, counts, lists and deletes objects of many kinds.
kubernetes_itself() {
    kubectl create deployment idle --image="$image-pause" --replicas=3 >/dev/null
    kubectl rollout status deployment/idle --timeout=120s >/dev/null || failed "a Deployment does not start"
    kubectl scale deployment/idle --replicas=1 >/dev/null
    soon 1 of deployment/idle '{.status.replicas}'
    kubectl create job once --image=quorate:0.1.0 -- quorate version >/dev/null
    kubectl wait --for=condition=Complete job/once --timeout=120s >/dev/null || failed "a Job does not end"

    kubectl create namespace many >/dev/null
    for number in $(seq 600); do
        printf -- '---\n{ apiVersion: v1, kind: ConfigMap, metadata: { name: map-%s, namespace: many } }\n' "$number"
    done | kubectl create -f - >/dev/null
    [ "$(kubectl get configmaps --namespace many --chunk-size=50 --no-headers | grep -c '^map-')" = 600 ] ||
        failed "a list in pages lacks some"
    kubectl delete namespace many --timeout=120s >/dev/null || failed "a namespace does not go"
    kubectl delete deployment/idle job/once >/dev/null
    soon '' of pods '{.items[*].metadata.name}'
    shown "Kubernetes on Quorate: a Deployment, a Job, 600 objects listed in pages, a namespace with all in it removed"
}

apply_text() { kubectl apply --filename - <<<"$1" >/dev/null; }

# Kills and restarts each of the three members that are the store of Kubernetes.
store_loses_members() {
    local number url=http://127.0.0.1
    for number in 1 2 3; do
        kill -KILL "$(cat "$work/store-$number.pid")"
        # The first try may fail because the leader has changed. The same happens with etcd.
        soon '' apply_text "$(kubectl create deployment "without-$number" --image="$image-pause" --dry-run=client --output yaml)"
        soon 1 of "deployment/without-$number" '{.status.readyReplicas}'
        "$work/store-$number.sh" >>"$logs/store-$number.log" 2>&1 &
        echo $! >"$work/store-$number.pid"
        disown
        soon ok curl -sf "$url:${number}2379/readyz"
        kubectl delete "deployment/without-$number" >/dev/null
    done
    shown "each member of that store is killed and started again, and Deployments start meanwhile"
}

# kube-apiserver regularly compacts the history of its store.
early_revision() { "$binary" get any --rev=2 --endpoints http://127.0.0.1:12379 2>&1 | grep -o 'compacted$'; }
store_is_compacted() {
    soon compacted early_revision
    shown "kube-apiserver compacts its store"
}

# --- The manifests in deploy/kubernetes, without changes.
apply() {
    # kustomization.yaml tells operators to run this command first.
    eval "$(sed -n 's/^# *\(kubectl create secret .*\)/\1/p' deploy/kubernetes/kustomization.yaml)" >/dev/null
    # With this label, Kubernetes warns about pods that violate its strictest standard.
    kubectl label namespace/default pod-security.kubernetes.io/warn=restricted >/dev/null
    [ -z "$(kubectl apply -k deploy/kubernetes 2>&1 >/dev/null)" ] || failed "warnings: $(kubectl apply -k deploy/kubernetes 2>&1)"
    kubectl label namespace/default pod-security.kubernetes.io/warn- >/dev/null
    all_ready
    kubectl apply -k deploy/kubernetes >/dev/null
    [ "$(of statefulset/quorate '{.metadata.generation}')" = 1 ] || failed "what is applied again restarts the members"
    [ "$(in_member 0 member list | cut -d, -f2,3 | sort | tr -d '\n')" = ' started, quorate-0 started, quorate-1 started, quorate-2' ] ||
        failed "members: $(in_member 0 member list)"
    in_member 1 endpoint status --cluster --write-out=table
    [ "$(in_member 0 put a-key its-value)" = OK ] || failed "no writes"
    for number in 0 1 2; do
        [ "$(in_member "$number" get a-key --print-value-only)" = its-value ] || failed "quorate-$number does not have what was written"
    done
    local service
    service=$(of service/quorate-client '{.spec.clusterIP}')
    [ "$("$binary" get a-key --print-value-only --endpoints "http://$service:2379")" = its-value ] || failed "the service does not respond"
    shown "deploy/kubernetes: three members, each on a node and a disk of its own, reached by name, by address and by the service"
}

# Starts a pod that writes keys through the service. It logs the numbers of the acknowledged writes.
start_writer() {
    # The test never drains node-3.
    # shellcheck disable=SC2016
    kubectl run writer --image=quorate:0.1.0 --restart=Never --overrides '{ "spec": { "nodeName": "node-3" } }' --command -- bash -c '
        for number in $(seq 1000000); do
            said=$(quorate put "written/$number" "$number" --endpoints http://quorate-client:2379 2>&1) &&
                echo "$number" || echo "unknown, $number:" $said
        done' >/dev/null
    kubectl wait --for=condition=Ready pod/writer --timeout=60s >/dev/null
}
writes_go_on() { # event before
    local before
    before=$(kubectl logs writer | grep -vc unknown || true)
    for _ in $(seq 100); do
        [ "$(kubectl logs writer | grep -vc unknown || true)" -le "$((before + 5))" ] || return 0
        sleep 0.3
    done
    failed "no writes after $1"
}
nothing_is_lost() {
    local lost
    kubectl logs writer | grep -v unknown | sort >"$work/acknowledged"
    in_member 0 get --prefix written/ --print-value-only --limit 0 | grep . | sort >"$work/there"
    lost=$(comm -23 "$work/acknowledged" "$work/there" | wc -l)
    [ "$lost" = 0 ] || failed "$lost acknowledged writes are not there"
    shown "of $(wc -l <"$work/acknowledged") writes acknowledged to a pod meanwhile none is lost;" \
        "$(kubectl logs writer | grep -c unknown || true) were not acknowledged:"
    kubectl logs writer | sed -n 's/^unknown, [0-9]*: /    /p' | sort | uniq -c
}

rolling_restart() {
    local fewest watching
    kubectl get statefulset/quorate --watch --output 'jsonpath={.status.readyReplicas}{"\n"}' >"$work/ready" &
    watching=$!
    kubectl rollout restart statefulset/quorate >/dev/null
    all_ready
    kill "$watching"
    fewest=$(sort -n "$work/ready" | head -n 1)
    [ "$fewest" = 2 ] || failed "${fewest:-none} were ready at one time of a rolling restart"
    writes_go_on "a rolling restart"
    shown "a rolling restart takes one member at a time"
}

leader_is_deleted() {
    local old
    old=$(leader)
    kubectl delete "pod/$old" >/dev/null
    writes_go_on "the leader's end"
    all_ready
    shown "the leader's pod is deleted: another member leads, and the pod comes back"
}

# Drains two nodes. The second one has to wait until the member of the first one is back.
drain() {
    kubectl drain node-1 --ignore-daemonsets --force --timeout=60s >/dev/null 2>&1 || failed "a node cannot be drained"
    ! kubectl drain node-2 --ignore-daemonsets --force --timeout=10s >"$work/drained" 2>&1 || failed "two of three members were taken"
    grep -q "violate the pod's disruption budget" "$work/drained" || failed "$(cat "$work/drained")"
    kubectl uncordon node-1 node-2 >/dev/null
    all_ready
    shown "draining takes one node at a time: the disruption budget holds the second one back"
}

# Deletes the data of a member. The member returns by itself with an empty disk.
disk_is_lost() {
    local disk node
    disk=$(of pvc/data-quorate-2 '{.spec.volumeName}')
    kubectl delete pvc/data-quorate-2 --wait=false >/dev/null
    kubectl delete pod/quorate-2 >/dev/null
    node=${disk#disk-}
    find "$work/volumes/$node" -mindepth 1 -delete
    # A released volume has a reference to its old claim. Without it, a new claim can use the
    # volume.
    soon Released of "pv/$disk" '{.status.phase}'
    kubectl patch "pv/$disk" --type=json --patch '[{ "op": "remove", "path": "/spec/claimRef" }]' >/dev/null
    all_ready
    soon its-value in_member 2 get a-key --print-value-only
    shown "a member whose disk is lost comes back by itself"
}

# Prints the warnings and errors of kube-apiserver about its store. Each kind of line appears once,
# with its number.
complaints() { # phase of the test
    local lines
    lines=$(grep -E '^[EWF]' "$logs/apiserver.log" | grep -iE 'etcd|grpc|rpc error|cacher|storage' | grep -v 'has no resources' || true)
    echo "kube-apiserver on its store, $1: $(grep -c . <<<"$lines" || true) lines"
    grep . <<<"$lines" | sed -E 's/^(.)[^]]*\]/\1/; s/[0-9]+/N/g; s/(cacher|failed to connect) .*/\1 .../' |
        sort | uniq -c | sort -rn | cut -c1-200 || true
}

kubernetes_itself
apply
start_writer
rolling_restart
leader_is_deleted
drain
disk_is_lost
nothing_is_lost
store_is_compacted
complaints "while all its members ran"
store_loses_members
complaints "after each of them was killed once"

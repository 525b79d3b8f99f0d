# Defines the cases in which an upgrade, a rollback, or a rendered manifest could lose the keys or
# the quorum, and one in which a client crashes. checks.sh sources this file and runs each case in
# its own namespace.
# shellcheck shell=bash
: "${work:?}" "${logs:?}"
bad_days=(generated_keys lost_secrets rendered_manifests no_quorum member_down scale_down
    container_restart ipv6_only)

run_bad_days() { # [CASE...]
    local name namespace values=$work/small-values.yaml
    [ $# != 0 ] || set -- "${bad_days[@]}"
    echo 'resources: { requests: { cpu: 100m } }' >"$values"
    for name; do
        [[ " ${bad_days[*]} " == *" $name "* ]] || fail "$name isn't one of: ${bad_days[*]}"
        namespace=${name//_/-}
        kubectl create namespace "$namespace" >/dev/null
        kubectl config set-context --current --namespace "$namespace" >/dev/null
        "$name"
        kubectl config set-context --current --namespace default >/dev/null
        kubectl delete namespace "$namespace" --wait=false >/dev/null
    done
}

rollback() { helm rollback quorate "$@" >>"$logs/helm.log"; }
revision() { helm get metadata quorate | sed -n 's/^REVISION: //p'; }
pods() { kubectl get pods --output 'jsonpath={.items[*].metadata.uid}'; }
has_ready() { prints "$1" field statefulset/quorate '{.status.availableReplicas}'; }
key() { field "secret/$1" "{.data.$2}" | base64 --decode; }
read_secret() { admin config get shop/prod password --secrets; }
status_says() { [[ $(admin status) == *"$1"* ]]; }

start() { # VOTERS [HELM FLAG...]
    release --set "voters=$1" "${@:2}"
    all_ready "$1"
}

# Checks that a command fails with the given error and leaves the StatefulSet as it was.
rejects() { # ERROR COMMAND...
    local before output
    before=$(generation)
    ! output=$("${@:2}" 2>&1) || fail "${*:2} succeeded"
    [[ $output == *"$1"* ]] || fail "${*:2} failed with: $output"
    prints "$before" generation
}

generation() {
    kubectl get statefulset/quorate --ignore-not-found --output 'jsonpath={.metadata.generation}'
}

# Runs the kubectl command that Helm suggested in its output, as an operator would.
follow_advice() { # OUTPUT
    local advice
    read -ra advice < <(grep -oE 'kubectl -n [^ ]+ (delete|annotate) [^"]*' <<<"$1") ||
        fail "no advice in: $1"
    "${advice[@]}" >/dev/null
}

# Keeps a member down until its pod is deleted.
break_pod() { # POD READY-AFTERWARD
    kubectl set image "pod/$1" quorate=localhost/quorate:missing >/dev/null
    eventually has_ready "$2"
}

restart_pod() { # POD VOTERS
    kubectl delete "pod/$1" >/dev/null
    eventually kubectl wait --for=condition=Ready "pod/$1" --timeout=5s
    all_ready "$2"
}

store_secret() {
    printf swordfish | kubectl exec --stdin quorate-0 -- \
        quorate config set shop/prod --secret password >/dev/null
}

set_encryption_keys() { # KEY...
    kubectl patch secret/quorate >/dev/null \
        --patch "{\"data\": {\"config-secret-key\": \"$(printf '%s\n' "$@" | base64 --wrap=0)\"}}"
}

# Creates a Secret with the commands in the guide, which leave a newline after each value.
create_keys() { # NAME
    kubectl create secret generic "$1" >/dev/null \
        --from-file=root-password=<(openssl rand -hex 16) \
        --from-file=cluster-secret=<(openssl rand -base64 32) \
        --from-file=config-secret-key=<(openssl rand -hex 32)
}

copy_secret() { # FROM TO
    kubectl create --filename - >/dev/null <<END
{ "apiVersion": "v1", "kind": "Secret", "metadata": { "name": "$2" },
  "data": $(field "secret/$1" '{.data}') }
END
}

generated_keys() {
    local old new ca certificate rotated
    # Like Helm 3, this release overwrites other people's changes instead of reporting a conflict.
    start 1 --server-side=false
    store_secret
    old=$(key quorate config-secret-key) new=$(openssl rand -hex 32)
    ca=$(key quorate-tls 'ca\.crt') certificate=$(key quorate-tls 'tls\.crt')
    # Python 3.13 verifies certificates with these strict rules.
    openssl verify -x509_strict -purpose sslserver -CAfile <(echo "$ca") \
        -verify_hostname quorate-replica <<<"$certificate" >/dev/null

    set_encryption_keys "$new" "$old"
    kubectl delete secret/quorate-tls >/dev/null
    start 1 --set image.tag=next
    admin config reencrypt >/dev/null
    set_encryption_keys "$new"
    prints "$ca" key quorate-tls 'ca\.crt'
    [ "$(key quorate-tls 'tls\.crt')" != "$certificate" ] || fail "the certificate wasn't renewed"
    rotated=$(secrets)
    rollback
    all_ready 1
    prints "$rotated" secrets
    prints swordfish read_secret
    passed "a rollback keeps a rotated key and a renewed certificate"

    create_keys other
    rejects "doesn't contain the keys" release --set voters=1,existingSecret=other
    rejects "rootPassword doesn't match" release --set voters=1,rootPassword=changed
    rejects "cannot change clusterDomain" release --set voters=1,clusterDomain=typo.local
    rejects "check tls.existingSecret" release --set voters=1,tls.existingSecret=other
    rejects "check extraEnv" release \
        --set 'voters=1,extraEnv[0].name=QUORATE_CONFIG_SECRET_KEY_FILE,extraEnv[0].value=/key'
    copy_secret quorate own
    copy_secret quorate-tls own-tls
    start 1 --set existingSecret=own,tls.existingSecret=own-tls
    rejects "check tls.existingSecret" release --set voters=1,existingSecret=own
    rejects "switching to another Secret" rollback
    passed "neither an upgrade nor a rollback can switch to other keys"
}

lost_secrets() {
    local before right
    start 1
    store_secret
    before=$(secrets) right=$(key quorate config-secret-key)
    copy_secret quorate saved
    copy_secret quorate-ca saved-ca
    kubectl delete secret/quorate >/dev/null
    rejects "Secret quorate is missing" release --set voters=1
    create_keys fresh
    rejects "only copy of their keys" release --set voters=1,existingSecret=fresh
    helm uninstall quorate --wait >>"$logs/helm.log"
    rejects "Secret quorate is missing" release --set voters=1
    copy_secret saved quorate
    start 1
    prints "$before" secrets
    prints swordfish read_secret
    kubectl delete secret/quorate-{ca,tls} >/dev/null
    rejects "Secret quorate-ca is missing" release --set voters=1
    helm uninstall quorate --wait >>"$logs/helm.log"
    rejects "Secret quorate-ca is missing" release --set voters=1
    copy_secret saved-ca quorate-ca
    start 1
    prints "$(key saved-ca 'tls\.crt')" key quorate-tls 'ca\.crt'
    passed "the chart asks for a lost Secret instead of generating new keys"

    set_encryption_keys "$(openssl rand -hex 32)"
    restart_pod quorate-0 1
    eventually status_says "secrets can't be decrypted on quorate-0"
    set_encryption_keys "$right"
    restart_pod quorate-0 1
    prints swordfish read_secret
    ! status_says decrypted || fail "status still warns with the right key"
    passed "status warns while a member has the wrong key"
}

# Deploys the way Argo CD does, without giving Helm access to the cluster.
apply_rendered() { # HELM FLAG...
    helm template quorate deploy/chart --values "$values" "$@" | kubectl apply --filename - >/dev/null
}

rendered_manifests() {
    local before own=(--set 'existingSecret=own,tls.existingSecret=own-tls'
        --set 'extraEnv[0].name=QUORATE_LOG_FORMAT,extraEnv[0].value=console')
    rejects existingSecret apply_rendered
    create_keys own
    openssl req -x509 -newkey rsa:2048 -nodes -days 2 -subj /CN=quorate 2>/dev/null \
        -keyout "$work/own.key" -out "$work/own.crt" -addext basicConstraints=critical,CA:FALSE \
        -addext "subjectAltName=DNS:*.quorate-members.$namespace.svc.cluster.local"
    kubectl create secret generic own-tls --from-file=tls.key="$work/own.key" \
        --from-file={tls,ca}.crt="$work/own.crt" >/dev/null
    apply_rendered "${own[@]}"
    all_ready 3
    admin status >/dev/null
    kubectl logs quorate-0 | grep -v '^{' | grep 'ready to serve' >/dev/null ||
        fail "extraEnv didn't replace the log format"
    before=$(generation)
    apply_rendered "${own[@]}"
    prints "$before" generation
    rejects "would lose quorum" apply_rendered "${own[@]}" --set voters=1
    rejects "switching to another Secret" apply_rendered "${own[@]}" --set existingSecret=other
    passed "rendered manifests need your own Secrets, and applying them twice changes nothing"
}

# Follows "Recover from a bad change" in docs/operations/kubernetes.md.
no_quorum() {
    local output
    release --set image.tag=typo
    eventually kubectl get pods quorate-{0,1,2}
    output=$(helm upgrade quorate deploy/chart --values "$values" 2>/dev/null)
    follow_advice "$output"
    all_ready 3
    passed "correcting a mistyped image prints the command that starts the cluster"

    store_secret
    release --set 'extraEnv[0].name=QUORATE_LOG_FORMAT,extraEnv[0].value=typo'
    kubectl delete pods quorate-{0,1} >/dev/null
    eventually kubectl get pods quorate-{0,1,2}
    eventually has_ready 0
    output=$(helm rollback quorate 2>&1)
    follow_advice "$output"
    all_ready 3
    prints swordfish read_secret
    passed "a rollback without a quorum prints the command that ends the outage"
}

is_stuck_on() { # IMAGE TAG
    prints "localhost/quorate:$1" field pod/quorate-2 '{.spec.containers[0].image}' && has_ready 2
}

member_down() {
    local before output
    start 3
    before=$(kubectl get pods quorate-{0,1} --output 'jsonpath={..containerID}')
    release --set image.tag=typo
    eventually is_stuck_on typo
    release --set image.tag=second-typo
    eventually is_stuck_on second-typo
    rollback 1
    all_ready 3
    prints "$before" kubectl get pods quorate-{0,1} --output 'jsonpath={..containerID}'
    passed "a rollout that's stuck on its first pod can be corrected or rolled back"

    break_pod quorate-0 2
    before=$(pods)
    rejects "aren't ready: quorate-0" release --set image.tag=next
    rejects "could lose quorum" rollback 2
    rejects "could lose quorum" kubectl rollout restart statefulset/quorate
    release --set podMonitor.labels.unrelated=change
    prints "$before" pods
    passed "while a member is down, neither an upgrade nor a rollback stops a second one"

    output=$(release --set image.tag=next 2>&1) || follow_advice "$output"
    start 3 --set image.tag=next
    break_pod quorate-0 2
    rejects "aren't ready: quorate-0" release
    rejects "could lose quorum" rollback 1
    passed "an operator can skip the checks, but only for one change"
}

scale_down() {
    local alone three token holder
    start 1
    kubectl get nodes --output name | xargs kubectl cordon >/dev/null
    release --set voters=3
    eventually kubectl get pod/quorate-2
    start 1
    kubectl get nodes --output name | xargs kubectl uncordon >/dev/null
    alone=$(revision)
    start 3
    eventually prints 3 voters
    three=$(revision)
    rejects "would lose quorum" release --set voters=1
    rejects "lower voters" kubectl scale statefulset/quorate --replicas=1
    rejects "would lose quorum" rollback "$alone"
    [[ $(field configmap/quorate '{.data.initial-cluster}') == *quorate-2* ]] ||
        fail "the rejected rollback changed the member list"
    start 5 --set image.tag=next
    eventually prints 5 voters
    # There are only five nodes, so these pods stay pending.
    release --set voters=7,image.tag=next
    eventually kubectl get pod/quorate-6
    start 5 --set image.tag=next
    passed "a rollback can't stop half the voters, but a failed scale-up can be undone"

    break_pod quorate-0 4
    rejects "aren't ready: quorate-0" release --set image.tag=next
    restart_pod quorate-0 5

    key quorate-tls 'ca\.crt' >"$work/ca.crt"
    token=$(admin token create holder --namespace default 2>/dev/null)
    # shellcheck disable=SC2016
    QUORATE=https://quorate-members.$namespace.svc.cluster.local:2379 QUORATE_CA_FILE=$work/ca.crt \
        QUORATE_TOKEN=$token "${binary:?}" lock job -- \
        sh -c 'touch "$0"; while [ -e "$0" ]; do sleep 0.5; done' "$work/held" &
    holder=$!
    eventually test -e "$work/held"
    rejects "while restarting the pods" release
    rejects "while restarting the pods" rollback "$three"
    release --set image.tag=next
    rejects "may still count as voters" release
    rejects "may still count as voters" rollback "$three"
    eventually prints 3 voters
    eventually release
    all_ready 3
    rm "$work/held"
    wait "$holder" || fail "the holder lost its lock"
    passed "scaling down and restarting happen one at a time, and a holder keeps its lock"
}

# Follows docs/recipes/crashes.md. The session would outlast every wait in this test.
container_restart() {
    local token container
    start 1
    token=$(admin token create holder --namespace default 2>/dev/null)
    kubectl create --filename - >/dev/null <<END
apiVersion: v1
kind: Pod
metadata: { name: holder }
spec:
  enableServiceLinks: false
  securityContext: { runAsNonRoot: true, runAsUser: 10001 }
  containers:
    - name: holder
      image: localhost/pause:1
      command: [/holder, -ttl=1h, job]
      env:
        - { name: QUORATE, value: "https://quorate.$namespace.svc.cluster.local:2379" }
        - { name: QUORATE_CA_FILE, value: /tls/ca.crt }
        - { name: QUORATE_TOKEN, value: "$token" }
        - { name: QUORATE_SESSION_DIR, value: /run/quorate }
      volumeMounts:
        - { name: sessions, mountPath: /run/quorate }
        - { name: tls, mountPath: /tls }
        - { name: program, mountPath: /holder }
  volumes:
    - { name: sessions, emptyDir: {} }
    - { name: tls, secret: { secretName: quorate-tls, items: [{ key: ca.crt, path: ca.crt }] } }
    - { name: program, hostPath: { path: $work/holder } }
END
    eventually has_container_holding
    container=$(holder_container)
    kill -KILL "$(grep --files-with-matches --no-messages "$container" /proc/[0-9]*/cgroup | cut -d/ -f3)"
    eventually has_container_holding "$container"
    [[ $(admin history lock job) == *abandoned* ]] || fail "the history has no abandoned hold"
    kubectl delete pod/holder >/dev/null
    passed "a restarted container takes its lock over from the one that was killed"
}

holder_container() { field pod/holder '{.status.containerStatuses[0].containerID}' | cut -d/ -f3; }

has_container_holding() { # [CONTAINER TO IGNORE]
    [ "$(holder_container)" != "${1:-}" ] && kubectl logs holder | grep --line-regexp held
}

ipv6_only() {
    # containerd reloads this directory when a file is written, and uses the first one for new pods.
    local network=$work/network/ipv6.conflist
    cat >"$network" <<END
{ "cniVersion": "0.4.0", "name": "ipv6", "plugins": [ { "type": "bridge", "bridge": "ipv6", "isGateway": true,
  "ipam": { "type": "host-local", "dataDir": "$work/addresses", "ranges": [ [ { "subnet": "fd00:88::/64" } ] ] } } ] }
END
    start 1
    rm "$network"
    [[ $(field pod/quorate-0 '{.status.podIPs[*].ip}') =~ ^fd00:88:[0-9a-f:]+$ ]] ||
        fail "the pod has an IPv4 address"
    passed "a pod with only an IPv6 address becomes ready"
}

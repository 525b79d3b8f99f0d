# Defines the helpers shared by the scripts in this directory. Before sourcing this file, set `work`
# and `logs` to the work and log directories.
# shellcheck shell=bash
# shellcheck source=scripts/tools.sh
. "$(dirname "${BASH_SOURCE[0]}")/../../scripts/tools.sh"
: "${work:?}" "${logs:?}"
export KUBECONFIG=$work/kubeconfig KUBECACHEDIR=$work/cache

passed() { printf 'ok %4s s  %s\n' "$SECONDS" "$*"; }

fail() {
    printf 'FAILED     %s\n' "$*" >&2
    exit 1
}

# Retries a command until it succeeds, which can take minutes on a heavily loaded machine.
eventually() { # COMMAND...
    local deadline=$((SECONDS + 180)) output
    until output=$("$@" 2>&1); do
        [ "$SECONDS" -lt "$deadline" ] || fail "$*: $output"
        sleep 0.5
    done
}

# Succeeds only if the command prints exactly TEXT.
prints() { # TEXT COMMAND...
    local output
    output=$("${@:2}") || return
    [ "$output" = "$1" ] || { echo "${*:2} printed \"$output\", not \"$1\"" >&2 && false; }
}

field() { # RESOURCE JSONPATH
    kubectl get "$1" --output "jsonpath=$2"
}

# Writes kube-apiserver's key and a kubeconfig for the administrator.
create_credentials() { # PORT
    local token
    openssl req -x509 -newkey rsa:2048 -nodes -days 2 -subj /CN=kubernetes \
        -keyout "$work/key.pem" -out "$work/certificate.pem" \
        -addext subjectAltName=IP:127.0.0.1,IP:10.99.0.1,DNS:kubernetes.default.svc 2>/dev/null
    token=$(openssl rand -hex 16)
    echo "$token,admin,admin,system:masters" >"$work/tokens.csv"
    kubectl config set-cluster test --server="https://127.0.0.1:$1" \
        --certificate-authority="$work/certificate.pem"
    kubectl config set-credentials admin --token="$token"
    kubectl config set-context test --cluster=test --user=admin
    kubectl config use-context test
} >/dev/null

# Starts kube-apiserver in the background and waits until it's ready. Its PID is left in $!.
start_apiserver() { # FLAG...
    kube-apiserver --bind-address=127.0.0.1 --advertise-address=10.99.0.1 \
        --endpoint-reconciler-type=none --service-cluster-ip-range=10.96.0.0/16 \
        --authorization-mode=RBAC --token-auth-file="$work/tokens.csv" \
        --tls-cert-file="$work/certificate.pem" --tls-private-key-file="$work/key.pem" \
        --service-account-issuer=https://kubernetes.default.svc \
        --service-account-key-file="$work/key.pem" \
        --service-account-signing-key-file="$work/key.pem" "$@" >>"$logs/apiserver.log" 2>&1 &
    eventually kubectl get --raw /readyz
}

# Creates a namespace containing ConfigMaps named map-1 through map-COUNT.
create_config_maps() { # NAMESPACE COUNT
    kubectl create namespace "$1"
    seq --format=$'---\napiVersion: v1\nkind: ConfigMap\nmetadata: { name: map-%g }' "$2" |
        kubectl create --namespace "$1" --validate=false --filename -
} >/dev/null

#!/usr/bin/env bash
# Lints the workflows, the alerts, and whatever we can check in the chart without a cluster.
set -euo pipefail
cd "$(dirname "$0")/.."
. scripts/tools.sh

need helm actionlint shellcheck promtool

fail() {
    echo "deploy/chart: $*" >&2
    exit 1
}

# Without a cluster, the chart can't generate its Secrets. The files in ci/ name their own.
own_secrets() { # FLAG...
    [[ $* == *deploy/chart/ci/* ]] || echo existingSecret=own,tls.existingSecret=own-tls
}

render() { # FLAG...
    helm template test deploy/chart --set "$(own_secrets "$@")" "$@"
}

refuses() { # VALUES ERROR
    local output
    ! output=$(render --set "$1" 2>&1) || fail "accepts $1"
    [[ $output == *"$2"* ]] || fail "refuses $1 with: $output"
}

# Prints the environment variables in a manifest as NAME=VALUE.
variables() {
    sed -n '/- name: QUORATE/ { N; s/.*- name: //; s/\n *value: /=/p }'
}

pod_template() { # VOTERS
    render --set "voters=$1" --show-only templates/statefulset.yaml | grep -v '^  replicas:'
}

actionlint .github/workflows/*.yml
promtool test rules tests/alerts.yaml

for values in deploy/chart/values.yaml deploy/chart/ci/*.yaml; do
    helm lint --strict --quiet deploy/chart --values "$values" --set "$(own_secrets "$values")"
    objects=$(render --values "$values")
    diff - <(render --values "$values") <<<"$objects" || fail "$values renders differently each time"
    for setting in 'LISTEN_CLIENT_URLS.*https:' 'LISTEN_PEER_URLS.*https:' CLUSTER_SECRET_FILE \
        INITIAL_ROOT_PASSWORD_FILE; do
        variables <<<"$objects" | grep "^QUORATE_$setting" >/dev/null || fail "$values lacks $setting"
    done
done

diff <(pod_template 3) <(pod_template 5) || fail "scaling restarts the pods"
[[ $(render --set prometheusRule.enabled=true) == *"alert: QuorateNoLeader"* ]] || fail "no alerts"
[[ $(render --set restore.from=/backup) == *"replicas: 0"* ]] || fail "members run in a restore"
[[ $(render --set podMonitor.enabled=true) == *"honorLabels: true"* ]] ||
    fail "scrapes replace the label namespace"
refuses voters=4 voters
refuses bakup.to=/backups bakup
refuses tls.existingSecret=a,tls.certManager.issuerRef.name=b "only one of"
refuses existingSecret= "set existingSecret"
refuses tls.existingSecret= "set tls.existingSecret"
[ "$(render --set 'extraEnv[0].name=QUORATE_LOG_FORMAT,extraEnv[0].value=console' | variables |
    grep LOG_FORMAT)" = QUORATE_LOG_FORMAT=console ] || fail "extraEnv can't replace a variable"

# Enabling read replicas must do nothing but add objects, and none of the new objects may select a
# voter or take backups.
workloads() { # READ REPLICAS
    render --set "readReplicas.count=$1,podMonitor.enabled=true,backup.to=/backups" \
        --show-only=templates/{statefulset,services,poddisruptionbudget,podmonitor,configmap}.yaml
}
added=$(diff --minimal <(workloads 0) <(workloads 2) || true)
! grep '^<' <<<"$added" || fail "read replicas change the voters"
! grep -E 'component: voter|BACKUP_TO' <<<"$added" || fail "read replicas act as voters"
for line in 'replicas: 2' 'value: "false"' kind:\ {Service,PodDisruptionBudget,PodMonitor}; do
    [[ $added == *"$line"* ]] || fail "read replicas lack $line"
done
[[ $(render --set restore.from=/backup,readReplicas.count=2) != *"replicas: 2"* ]] ||
    fail "read replicas run in a restore"
refuses readReplicas.count=-1 count

# OpenShift assigns the IDs itself.
objects=$(render --set "$(printf 'podSecurityContext.%s=null,' runAsUser runAsGroup fsGroup)")
! grep -E '(runAsUser|runAsGroup|fsGroup):' <<<"$objects" || fail "keeps the fixed IDs"

# A parent chart passes its own `enabled` and `global` values down to this one.
parent=$(mktemp -d)
trap 'rm -rf "$parent"' EXIT
mkdir "$parent/charts"
cp -R deploy/chart "$parent/charts/quorate"
cat >"$parent/Chart.yaml" <<END
apiVersion: v2
name: parent
version: 1.0.0
dependencies: [{ name: quorate, version: "*", condition: quorate.enabled }]
END
cat >"$parent/values.yaml" <<END
global: { environment: test }
quorate: { existingSecret: own, tls: { existingSecret: own-tls } }
END
as_subchart() { # ENABLED
    helm template test "$parent" --set "quorate.enabled=$1" | sed '/^# Source: /d'
}
diff <(render | sed '/^# Source: /d') <(as_subchart true) || fail "renders differently as a subchart"
disabled=$(as_subchart false)
[ -z "$disabled" ] || fail "renders as a disabled subchart"
refuses enabled=false "condition: quorate.enabled"

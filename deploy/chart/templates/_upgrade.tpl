{{/*
Fails an upgrade that would cost the running cluster its quorum or switch it to different keys,
before Helm changes anything. Takes a list of the root context, the new pod template, and its
checksum.

These checks can see individual pods, so they're more precise than the ones in admissionpolicy.yaml.
If a disruptive change passes them, we return an annotation that exempts it from that policy. The
annotation names the StatefulSet's current generation, so a later rollback can't reuse it.
*/}}
{{- define "quorate.checkUpgrade" -}}
{{- $ := first . }}
{{- $template := index . 1 }}
{{- $checksum := last . }}
{{- with $live := lookup "apps/v1" "StatefulSet" $.Release.Namespace (include "quorate.fullname" $) }}
  {{- $generation := toString $live.metadata.generation }}
  {{- $restarts := ne $checksum (dig "metadata" "annotations" "checksum/pod-template" "" $live) }}
  {{- $shrinks := lt (int $.Values.voters) (int $live.spec.replicas) }}
  {{- if or $restarts $shrinks }}
    {{- $risk := include "quorate.keyRisk" (list $ $live $template) | default (include "quorate.quorumRisk" (list $ $live $restarts)) }}
    {{- if and $risk (ne $generation (dig "metadata" "annotations" "quorate/skip-checks" "" $live)) }}
      {{- fail (printf "%s. %s%s" $risk (include "quorate.skipHint" $) $generation) }}
    {{- end }}
    {{- $annotations := dict "quorate/checked-generation" $generation }}
    {{- if $shrinks }}
      {{- $_ := set $annotations "quorate/scaled-down-at" (dateInZone "2006-01-02T15:04:05Z" now "UTC") }}
    {{- end }}
    {{- toYaml $annotations }}
  {{- end }}
{{- end }}
{{- end }}

{{/* Explains how to skip the checks. The StatefulSet's current generation must follow. */}}
{{- define "quorate.skipHint" -}}
To accept the risk for one change, run: kubectl -n {{ .Release.Namespace }} annotate --overwrite statefulset/{{ include "quorate.fullname" . }} quorate/skip-checks=
{{- end }}

{{/*
Says how the upgrade could separate the members from their keys or data, or returns nothing. Takes a
list of the root context, the live StatefulSet, and the new pod template.
*/}}
{{- define "quorate.keyRisk" -}}
{{- $ := first . }}
{{- $live := index . 1 }}
{{- $mounted := dict }}
{{- range $live.spec.template.spec.volumes }}
  {{- $_ := set $mounted .name (dig "secret" "secretName" "" .) }}
{{- end }}
{{- $name := include "quorate.secretName" $ }}
{{- $old := (lookup "v1" "Secret" $.Release.Namespace $mounted.secrets).data | default dict }}
{{- $new := (lookup "v1" "Secret" $.Release.Namespace $name).data | default dict }}
{{- $keepsKeys := true }}
{{- range list "cluster-secret" "config-secret-key" }}
  {{- $keepsKeys = and $keepsKeys (contains (get $old . | b64dec | trim) (get $new . | b64dec)) }}
{{- end }}
{{- $generatesTls := not (or $.Values.tls.existingSecret $.Values.tls.certManager.issuerRef) }}
{{- $tlsName := include "quorate.tlsSecretName" $ }}
{{- $oldCa := lookup "v1" "Secret" $.Release.Namespace $mounted.tls | dig "data" "ca.crt" "" | b64dec }}
{{- $newCa := lookup "v1" "Secret" $.Release.Namespace $tlsName | dig "data" "ca.crt" "" | b64dec }}
{{- $oldPaths := include "quorate.criticalPaths" $live.spec.template }}
{{- $newPaths := include "quorate.criticalPaths" (last .) }}
{{- if and (not $old) (dig "status" "readyReplicas" 0 $live) -}}
  Secret {{ $mounted.secrets }} is missing, so the running members may have the only copy of their keys; recreate it from your copy first
{{- else if not $keepsKeys -}}
  Secret {{ $name }} doesn't contain the keys that the members are using; copy them from Secret {{ $mounted.secrets }}, or check existingSecret
{{- else if and (ne $mounted.tls $tlsName) (or $generatesTls (not (contains (trim $oldCa) $newCa))) -}}
  the members would switch from the certificate in Secret {{ $mounted.tls }} to one that clients may not trust; check tls.existingSecret
{{- else if ne $oldPaths $newPaths -}}
  the members would look for their keys or data in a different place, changing {{ $oldPaths }} to {{ $newPaths }}; check extraEnv
{{- end }}
{{- end }}

{{/* Lists the variables in a pod template that say where a member's keys and data are. */}}
{{- define "quorate.criticalPaths" -}}
{{- $paths := list }}
{{- range (first .spec.containers).env }}
  {{- if regexMatch "^(QUORATE|ETCD)_(DATA_DIR|WAL_DIR|CLUSTER_SECRET_FILE|CONFIG_SECRET_KEY_FILE)$" .name }}
    {{- $paths = append $paths (printf "%s=%v" .name .value) }}
  {{- end }}
{{- end }}
{{- sortAlpha $paths | join " " }}
{{- end }}

{{/*
Says how the upgrade would cost the quorum, or returns nothing. Takes a list of the root context,
the live StatefulSet, and whether the upgrade restarts the pods.
*/}}
{{- define "quorate.quorumRisk" -}}
{{- $ := first . }}
{{- $live := index . 1 }}
{{- $restarts := last . }}
{{- $before := int $live.spec.replicas }}
{{- $after := int $.Values.voters }}

{{- /*
A rollout starts at the highest ordinal and waits for each pod, but ignores the pods below it. A pod
that's down is therefore only a problem if a ready pod has a higher ordinal.
*/}}
{{- $down := list }}
{{- $overlooked := list }}
{{- $ready := 0 }}
{{- $readyAfter := 0 }}
{{- $stopsRunningPod := false }}
{{- range $ordinal := until $before }}
  {{- $podName := printf "%s-%d" $live.metadata.name $ordinal }}
  {{- $pod := lookup "v1" "Pod" $.Release.Namespace $podName }}
  {{- if and (ge $ordinal $after) (ne (dig "status" "phase" "Pending" $pod) "Pending") }}
    {{- $stopsRunningPod = true }}
  {{- end }}
  {{- $isReady := false }}
  {{- range dig "status" "conditions" list $pod }}
    {{- if and (eq .type "Ready") (eq .status "True") (not $pod.metadata.deletionTimestamp) }}
      {{- $isReady = true }}
    {{- end }}
  {{- end }}
  {{- if $isReady }}
    {{- $overlooked = $down }}
    {{- $ready = add1 $ready }}
    {{- if lt $ordinal $after }}
      {{- $readyAfter = add1 $readyAfter }}
    {{- end }}
  {{- else }}
    {{- $down = append $down $podName }}
  {{- end }}
{{- end }}

{{- $quorum := div $before 2 | add1 }}
{{- /* Readiness requires a quorum, so ready pods don't depend on the ones that haven't started. */}}
{{- $keepsQuorum := or (ge $readyAfter $quorum) (and (eq $readyAfter $after) (not $stopsRunningPod)) }}
{{- if and (lt $after $before) $restarts $ready -}}
  lowering voters from {{ $before }} to {{ $after }} while restarting the pods would lose quorum; keep voters at {{ $before }} for this upgrade, and scale down separately
{{- else if and (lt $after $before) (not $keepsQuorum) -}}
  lowering voters from {{ $before }} to {{ $after }} would lose quorum while these pods aren't ready: {{ join ", " $down }}; repair them first
{{- else if and $overlooked $restarts (le $ready $quorum) -}}
  restarting the pods would lose quorum while these pods aren't ready: {{ join ", " $overlooked }}; repair them first
{{- else if and $ready (include "quorate.hasJustScaledDown" $live) -}}
  the members stopped by the last scale-down may still count as voters, so stopping another could lose quorum; try again in two minutes
{{- end }}
{{- end }}

{{/*
Returns "true" for two minutes after a scale-down, which gives the leader time to demote the stopped
voters. A scale-down leaves the next member's volume behind and updates the ConfigMap, whether it
came from an upgrade or a rollback. Takes the live StatefulSet.
*/}}
{{- define "quorate.hasJustScaledDown" -}}
{{- $live := . }}
{{- $namespace := $live.metadata.namespace }}
{{- $volume := lookup "v1" "PersistentVolumeClaim" $namespace (printf "data-%s-%d" $live.metadata.name (int $live.spec.replicas)) }}
{{- if and (gt (int $live.spec.replicas) 1) (eq (dig "status" "phase" "" $volume) "Bound") }}
  {{- range lookup "v1" "ConfigMap" $namespace $live.metadata.name | dig "metadata" "managedFields" list }}
    {{- if (toDate "2006-01-02T15:04:05Z07:00" .time).After (now | dateModify "-2m") }}true{{ end }}
  {{- end }}
{{- end }}
{{- end }}

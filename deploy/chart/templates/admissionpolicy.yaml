{{- /*
A rollback reapplies an old manifest, and `helm template` can't see the cluster, so neither runs the
checks in _upgrade.tpl. These policies have the API server check such changes instead.
*/}}

{{- /*
Starts a policy and its binding, leaving the policy's spec open for the rules. Takes a list of the
root context, a name suffix, the action, and the API group and resource to match.
*/}}
{{- define "quorate.policy" -}}
{{- $ := first . }}
{{- $name := printf "%s.%s.%s" (include "quorate.fullname" $) $.Release.Namespace (index . 1) -}}
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}
  labels: {{- include "quorate.labels" $ | nindent 4 }}
spec:
  policyName: {{ $name }}
  validationActions: [{{ index . 2 }}]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}
  labels: {{- include "quorate.labels" $ | nindent 4 }}
spec:
  matchConstraints:
    namespaceSelector:
      matchLabels:
        kubernetes.io/metadata.name: {{ $.Release.Namespace | quote }}
    resourceRules:
      - operations: [UPDATE]
        apiGroups: [{{ index . 3 | quote }}]
        apiVersions: [v1]
        resources: [{{ index . 4 }}]
        resourceNames: [{{ include "quorate.fullname" $ }}]
{{- end }}

{{- if .Values.admissionPolicy.enabled }}
{{ include "quorate.policy" (list . "voters" "Deny" "apps" "statefulsets") }}
  matchConditions:
    - name: not-checked-by-helm
      expression: >-
        object.metadata.?annotations[?'quorate/checked-generation'].orValue('') !=
        string(oldObject.metadata.generation)
    - name: not-skipped
      expression: >-
        oldObject.metadata.?annotations[?'quorate/skip-checks'].orValue('') !=
        string(oldObject.metadata.generation)
  variables:
    - { name: before, expression: oldObject.spec.replicas }
    - { name: after, expression: object.spec.replicas }
    - { name: ready, expression: "oldObject.status.?readyReplicas.orValue(0)" }
    - { name: restarts, expression: object.spec.template != oldObject.spec.template }
    # If a rollout is stuck on its first pod, the next one starts by replacing that same pod.
    - name: isStuckOnFirstPod
      expression: >-
        oldObject.status.?updatedReplicas.orValue(0) == 1 && variables.ready == variables.before - 1
    # Policies can't read the clock, but the API server stamps each change in managedFields.
    - name: hasJustScaledDown
      expression: >-
        oldObject.metadata.?annotations[?'quorate/scaled-down-at'].hasValue() &&
        object.metadata.managedFields.all(change, timestamp(change.time) <
        timestamp(oldObject.metadata.annotations['quorate/scaled-down-at']) + duration('2m'))
    - name: hint
      expression: >-
        '. {{ include "quorate.skipHint" . }}' + string(oldObject.metadata.generation)
  validations:
    - expression: variables.after >= variables.before || variables.after * 2 > variables.before
      message: stopping half or more of the voters would lose quorum
    - expression: variables.after >= variables.before || !variables.restarts
      messageExpression: >-
        'lowering voters while restarting the pods would lose quorum; scale down first, and ' +
        'wait two minutes' + variables.hint
    - expression: variables.after >= variables.before || variables.ready >= variables.before
      messageExpression: >-
        'lowering voters while a pod is not ready could lose quorum; repair it first' +
        variables.hint
    - expression: >-
        !variables.restarts || variables.ready == 0 || variables.ready == variables.before ||
        variables.ready - 1 > variables.before / 2 || variables.isStuckOnFirstPod
      messageExpression: >-
        'restarting the pods while one is not ready could lose quorum; repair it first' +
        variables.hint
    - expression: >-
        (!variables.restarts && variables.after >= variables.before) || variables.ready == 0 ||
        !variables.hasJustScaledDown
      messageExpression: >-
        'the members stopped by the last scale-down may still count as voters; try again in two ' +
        'minutes' + variables.hint
    - expression: >-
        oldObject.spec.template.spec.volumes.all(old, !(old.name in ['secrets', 'tls']) ||
        object.spec.template.spec.volumes.exists(new, new.name == old.name &&
        new.secret.secretName == old.secret.secretName))
      messageExpression: >-
        'switching to another Secret could replace the keys that the members are using' +
        variables.hint
---
# `kubectl scale` and autoscalers use a subresource that doesn't show which pods are ready. Scaling
# to zero is allowed, since whoever does that means to stop the cluster.
{{ include "quorate.policy" (list . "scale" "Deny" "apps" "statefulsets/scale") }}
  validations:
    - expression: >-
        object.spec.?replicas.orValue(0) == 0 ||
        object.spec.replicas >= oldObject.spec.?replicas.orValue(0)
      message: scaling down directly could lose quorum; lower voters in the chart's values instead
---
# Helm updates the ConfigMap even if the StatefulSet is rejected. If the first member were the only
# one listed there, it would start a second cluster after losing its volume.
{{ include "quorate.policy" (list . "members" "Deny" "" "configmaps") }}
  matchConditions:
    - name: not-checked-by-helm
      expression: >-
        object.metadata.?annotations[?'quorate/checked-version'].orValue('') !=
        oldObject.metadata.resourceVersion
  validations:
    - expression: >-
        object.data['initial-cluster'].contains(',') ||
        !oldObject.data['initial-cluster'].contains(',')
      message: scaling down to one voter would lose quorum
---
{{ include "quorate.policy" (list . "outage" "Warn" "apps" "statefulsets") }}
  validations:
    - expression: >-
        object.spec.template == oldObject.spec.template || oldObject.spec.replicas <= 1 ||
        oldObject.status.?readyReplicas.orValue(0) > 0
      message: >-
        the cluster has no quorum, so this change will stall after the first pod. To apply it to
        every pod, run: {{ include "quorate.restartCommand" . }}
{{- end }}

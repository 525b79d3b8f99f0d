{{- $name := include "quorate.fullname" . }}
{{- $dnsNames := include "quorate.dnsNames" . | fromYamlArray }}
{{- if .Values.tls.certManager.issuerRef }}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "quorate.labels" . | nindent 4 }}
spec:
  secretName: {{ include "quorate.tlsSecretName" . }}
  issuerRef: {{- toYaml .Values.tls.certManager.issuerRef | nindent 4 }}
  dnsNames: {{- toYaml $dnsNames | nindent 4 }}
  privateKey: { algorithm: ECDSA }
  usages: [digital signature, server auth]
{{- else if not .Values.tls.existingSecret }}
{{- if not (include "quorate.canLookUp" .) }}
  {{- fail "set tls.existingSecret or tls.certManager.issuerRef, as well as existingSecret, when rendering without access to the cluster (as helm template and Argo CD do), because every render would generate different keys; see docs/operations/kubernetes.md#manage-secrets" }}
{{- end }}
{{- $tlsName := include "quorate.tlsSecretName" . }}
{{- $old := lookup "v1" "Secret" .Release.Namespace $tlsName }}
{{- $checksum := toJson $dnsNames | sha256sum }}
{{- /* We only issue a certificate if there isn't one yet or its DNS names have changed. */}}
{{- if ne $checksum (dig "metadata" "annotations" "checksum/dns-names" "" $old) }}
{{- $ca := dict }}
{{- with (lookup "v1" "Secret" .Release.Namespace (printf "%s-ca" $name)).data }}
  {{- $ca = buildCustomCert (get . "tls.crt") (get . "tls.key") }}
{{- else }}
  {{- if or (lookup "apps/v1" "StatefulSet" .Release.Namespace $name) (include "quorate.existingVolume" .) }}
    {{- fail (printf "cannot issue a certificate because Secret %s-ca is missing, and clients wouldn't trust a new CA; recreate it from your copy, or set tls.existingSecret or tls.certManager.issuerRef" $name) }}
  {{- end }}
  {{- $ca = genCAWithKey (printf "%s CA" $name) 3650 (genPrivateKey "ecdsa") }}
# The CA has its own Secret so that its private key is never mounted in a pod.
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}-ca
  {{- include "quorate.generatedMetadata" . | nindent 2 }}
type: kubernetes.io/tls
data:
  tls.crt: {{ $ca.Cert | b64enc }}
  tls.key: {{ $ca.Key | b64enc }}
{{- end }}
{{- if and $old (not (contains (trim $ca.Cert) (dig "data" "ca.crt" "" $old | b64dec))) }}
  {{- fail (printf "the certificate in Secret %s comes from another CA, so clients wouldn't trust the chart's replacement; set tls.existingSecret or tls.certManager.issuerRef, or delete that Secret to switch CAs" $tlsName) }}
{{- end }}
{{- $certificate := genSignedCertWithKey $name nil $dnsNames 825 $ca (genPrivateKey "ecdsa") }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $tlsName }}
  {{- include "quorate.generatedMetadata" . | nindent 2 }}
    checksum/dns-names: {{ $checksum | quote }}
type: kubernetes.io/tls
data:
  ca.crt: {{ $ca.Cert | b64enc }}
  tls.crt: {{ $certificate.Cert | b64enc }}
  tls.key: {{ $certificate.Key | b64enc }}
{{- end }}
{{- end }}

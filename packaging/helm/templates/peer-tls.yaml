{{- if and .Values.peerTls.enabled (not .Values.peerTls.secretName) -}}
{{- $name := include "corelog.peerSecret" . -}}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  {{- include "corelog.metadata" . | nindent 2 }}
type: kubernetes.io/tls
data:
  {{- with lookup "v1" "Secret" .Release.Namespace $name }}
  {{- toYaml .data | nindent 2 }}
  {{- else }}
  {{- /* The CA's key is not kept, so nothing can sign another certificate that joins the cluster. */}}
  {{- $ca := genCA "Corelog peer CA" 3650 }}
  {{- $certificate := genSignedCert "corelog-peer" nil (list (printf "*.%s" (include "corelog.domain" .))) 3650 $ca }}
  ca.crt: {{ b64enc $ca.Cert }}
  tls.crt: {{ b64enc $certificate.Cert }}
  tls.key: {{ b64enc $certificate.Key }}
  {{- end }}
{{- end }}

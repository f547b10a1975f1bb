{{- include "pollux.check" . }}
{{- with .Values.tls.certManager.issuerRef }}
{{- $name := include "pollux.name" $ }}
{{- $service := printf "%s.%s" $name $.Release.Namespace }}
{{- $names := list (print "*." (include "pollux.domain" $)) $name $service (print $service ".svc") }}
{{- $names = append $names (print $service ".svc." $.Values.tls.certManager.clusterDomain) }}
{{- $names = concat $names ($.Values.tls.certManager.extraNames | default list) }}
{{- if include "pollux.isExternal" $ }}
  {{- range until (int $.Values.nodes) }}{{ $names = append $names (include "pollux.externalHost" (list $ .)) }}{{ end }}
{{- end }}
{{- $addresses := list }}
{{- range $names }}
  {{- if regexMatch "^[0-9.]+$" . }}{{ $addresses = append $addresses . }}{{ $names = without $names . }}{{ end }}
{{- end -}}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}
  {{- include "pollux.metadata" $ | nindent 2 }}
spec:
  secretName: {{ include "pollux.tlsSecret" $ }}
  issuerRef: {{ toJson . }}
  commonName: {{ $name }}
  dnsNames:
    {{- uniq $names | toYaml | nindent 4 }}
  {{- with $addresses }}
  ipAddresses: {{ uniq . | toJson }}
  {{- end }}
  usages: [digital signature, server auth]
  privateKey: {algorithm: ECDSA, size: 256, encoding: PKCS8, rotationPolicy: Always}
  # The nodes take a renewed certificate from this file, without a restart.
  additionalOutputFormats: [{type: CombinedPEM}]
{{- end }}

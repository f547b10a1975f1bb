{{- if .Values.networkPolicy.enabled -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "pollux.name" . }}
  {{- include "pollux.metadata" . | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "pollux.nodeLabels" . | nindent 6 }}
  ingress:
    - ports: [{port: 9093}, {port: 9094}]
      from:
        - podSelector:
            matchLabels:
              {{- include "pollux.releaseLabels" . | nindent 14 }}
    - ports: [{port: 9092}]
      {{- with .Values.networkPolicy.clients }}
      from: {{ toJson . }}
      {{- end }}
    - ports: [{port: 9644}]
      {{- with .Values.networkPolicy.metrics }}
      from: {{ toJson . }}
      {{- end }}
    {{- if include "pollux.isExternal" . }}
    - ports: [{port: 9095}]
      {{- with .Values.networkPolicy.external }}
      from: {{ toJson . }}
      {{- end }}
    {{- end }}
{{- if include "pollux.backupStore" . }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "pollux.name" . }}-backup
  {{- include "pollux.metadata" . | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "pollux.backupLabels" . | nindent 6 }}
  ingress:
    - ports: [{port: 9681}]
      {{- with .Values.networkPolicy.metrics }}
      from: {{ toJson . }}
      {{- end }}
{{- end }}
{{- end }}

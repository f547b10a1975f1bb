{{- include "pollux.check" . -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "pollux.name" . }}
  {{- include "pollux.metadata" . | nindent 2 }}
data:
  commands.properties: |
    {{- include "pollux.commandProperties" . | trim | nindent 4 }}
  {{- if .Values.auth.nodeSecret }}
  users.json: |
    {{- include "pollux.usersFile" . | nindent 4 }}
  {{- end }}
  {{- range $id := until (int .Values.nodes) }}
  node-{{ $id }}.properties: |
    {{- include "pollux.serverProperties" (list $ $id) | trim | nindent 4 }}
  {{- end }}

{{- include "pollux.check" . -}}
apiVersion: v1
kind: Service
metadata:
  name: {{ include "pollux.name" . }}
  {{- include "pollux.metadata" . | nindent 2 }}
spec:
  selector:
    {{- include "pollux.nodeLabels" . | nindent 4 }}
  ports:
    - {name: kafka, port: 9092}
---
# Gives each pod its name in DNS.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "pollux.name" . }}-nodes
  {{- include "pollux.metadata" . | nindent 2 }}
spec:
  clusterIP: None
  # A node gets ready only after it has reached another one.
  publishNotReadyAddresses: true
  selector:
    {{- include "pollux.nodeLabels" . | nindent 4 }}
  ports:
    - {name: kafka, port: 9092}
    - {name: controller, port: 9093}
    - {name: nodes, port: 9094}
    - {name: metrics, port: 9644}
{{- if include "pollux.isExternal" . }}
{{- $external := .Values.external }}
{{- range $id := until (int .Values.nodes) }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "pollux.name" $ }}-{{ $id }}-external
  {{- include "pollux.metadata" $ | nindent 2 }}
  {{- with $external.annotations }}
  annotations:
    {{- range $name, $value := . }}
    {{ quote $name }}: {{ $value | replace "{id}" (toString $id) | replace "{host}" (include "pollux.externalHost" (list $ $id)) | quote }}
    {{- end }}
  {{- end }}
spec:
  type: {{ $external.type }}
  externalTrafficPolicy: {{ $external.trafficPolicy }}
  {{- with $external.loadBalancerClass }}
  loadBalancerClass: {{ quote . }}
  {{- end }}
  {{- with $external.sourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  # A node may lead partitions before its pod is ready, and while it waits to stop.
  publishNotReadyAddresses: true
  selector:
    {{- include "pollux.nodeLabels" $ | nindent 4 }}
    statefulset.kubernetes.io/pod-name: {{ include "pollux.name" $ }}-{{ $id }}
  ports:
    - name: external
      port: {{ int $external.port }}
      targetPort: 9095
      {{- if eq $external.type "NodePort" }}
      nodePort: {{ include "pollux.externalPort" (list $ $id) }}
      {{- end }}
{{- end }}
{{- end }}

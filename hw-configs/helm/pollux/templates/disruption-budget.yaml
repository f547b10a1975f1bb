apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "pollux.name" . }}
  {{- include "pollux.metadata" . | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "pollux.nodeLabels" . | nindent 6 }}

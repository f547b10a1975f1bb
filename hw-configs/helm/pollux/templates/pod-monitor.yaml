{{- if .Values.podMonitor.enabled }}
{{- $metadata := include "pollux.metadata" . | fromYaml }}
{{- $_ := mergeOverwrite $metadata (dict "name" (include "pollux.name" .) "labels" (.Values.podMonitor.labels | default dict)) -}}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  {{- toYaml $metadata | nindent 2 }}
spec:
  selector:
    matchLabels:
      {{- include "pollux.releaseLabels" . | nindent 6 }}
  podMetricsEndpoints:
    - port: metrics
      interval: {{ .Values.podMonitor.interval }}
      # The address of a pod changes with each restart, and its name does not.
      relabelings: [{action: replace, sourceLabels: [__meta_kubernetes_pod_name], targetLabel: instance}]
    {{- if include "pollux.backupStore" . }}
    - port: backup-metrics
      interval: {{ .Values.podMonitor.interval }}
      # The alert rules know a backup by its label `component`.
      relabelings:
        - {action: replace, targetLabel: component, replacement: backup}
        - {action: replace, targetLabel: instance, replacement: {{ include "pollux.name" . }}-backup}
    {{- end }}
{{- end }}

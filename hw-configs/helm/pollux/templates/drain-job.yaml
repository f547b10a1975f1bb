{{- with .Values.drainNodes }}
{{- $words := list "cluster" "drain" "--execute" }}
{{- range . }}{{ $words = append $words (int . | toString) }}{{ end -}}
# Moves all replicas away from the nodes that go. Unless it succeeds, the upgrade changes nothing.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "pollux.name" $ }}-drain
  {{- include "pollux.metadata" $ | nindent 2 }}
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 0
  template:
    {{- include "pollux.jobPod" (dict "root" $ "words" $words) | nindent 4 }}
{{- end }}

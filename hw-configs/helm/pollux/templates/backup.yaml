{{- include "pollux.check" . }}
{{- with $store := include "pollux.backupStore" . }}
{{- $backup := $.Values.backup }}
{{- $words := list "backup" "run" $store "--continuous" "--metrics=0.0.0.0:9681" }}
{{- range $option := list "interval" "keep" "rate" }}
  {{- with get $backup $option }}{{ $words = append $words (printf "--%s=%s" $option .) }}{{ end }}
{{- end }}
{{- range $backup.topics }}{{ $words = append $words (print "--topic=" .) }}{{ end }}
{{- range $backup.exclude }}{{ $words = append $words (print "--exclude=" .) }}{{ end }}
{{- $settings := dict }}
{{- $_ := include "pollux.addSettings" (list $settings "" $backup.settings) }}
{{- range $name, $value := $settings }}
  {{- $words = append $words (printf "--set=%s=%s" $name (ternary $value (toJson $value) (kindIs "string" $value))) }}
{{- end -}}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "pollux.name" $ }}-backup
  {{- include "pollux.metadata" $ | nindent 2 }}
spec:
  replicas: 1
  # Only one run may write to a store.
  strategy: {type: Recreate}
  selector:
    matchLabels:
      {{- include "pollux.backupLabels" $ | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "pollux.backupLabels" $ | nindent 8 }}
      annotations:
        pollux/settings: {{ include "pollux.commandProperties" $ | sha256sum | quote }}
    spec:
      {{- include "pollux.commandPod" $ | nindent 6 }}
      containers:
        - name: backup
          {{- include "pollux.container" $ | nindent 10 }}
          {{- include "pollux.arguments" $words | nindent 10 }}
          env:
            {{- include "pollux.commandVariable" $ | nindent 12 }}
          {{- with $backup.secret }}
          envFrom: [{secretRef: {name: {{ quote . }}}}]
          {{- end }}
          ports:
            - {name: backup-metrics, containerPort: 9681}
          resources:
            {{- toYaml $backup.resources | nindent 12 }}
          volumeMounts:
            {{- include "pollux.mounts" $ | nindent 12 }}
            {{- if $backup.claim }}
            - {name: store, mountPath: /var/lib/pollux}
            {{- end }}
      volumes:
        {{- include "pollux.volumes" $ | nindent 8 }}
        {{- with $backup.claim }}
        - name: store
          persistentVolumeClaim: {claimName: {{ quote . }}}
        {{- end }}
{{- end }}

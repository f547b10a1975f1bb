{{/* What the pods of the nodes, of the Jobs and of the backup have in common. */}}

{{- define "pollux.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext: {{ toJson .Values.podSecurityContext }}
{{- range $field, $value := pick .Values "nodeSelector" "tolerations" "priorityClassName" "serviceAccountName" }}
{{- if $value }}
{{ $field }}: {{ toJson $value }}
{{- end }}
{{- end }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- end }}

{{/* As process 1, a command without a handler would ignore SIGTERM. */}}
{{- define "pollux.commandPod" -}}
shareProcessNamespace: true
{{ include "pollux.pod" . }}
{{- end }}

{{- define "pollux.container" -}}
image: {{ printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{- define "pollux.commandVariable" -}}
- {name: POLLUX_COMMAND_CONFIG, value: /etc/pollux/commands.properties}
{{- end }}

{{- define "pollux.mounts" -}}
- {name: settings, mountPath: /etc/pollux/commands.properties, subPath: commands.properties, readOnly: true}
{{- if include "pollux.tlsSecret" . }}
- {name: tls, mountPath: /etc/kafka/secrets/tls, readOnly: true}
{{- end }}
{{- if .Values.auth.nodeSecret }}
- {name: node-password, mountPath: /etc/kafka/secrets/node, readOnly: true}
{{- end }}
{{- end }}

{{/* The mode 288 is 0440, so the pod's fsGroup may read the Secrets. */}}
{{- define "pollux.volumes" -}}
- name: settings
  configMap: {name: {{ include "pollux.name" . }}}
{{- with include "pollux.tlsSecret" . }}
- name: tls
  secret: {secretName: {{ quote . }}, defaultMode: 288}
{{- end }}
{{- with .Values.auth.nodeSecret }}
- name: node-password
  secret:
    secretName: {{ quote . }}
    defaultMode: 288
    items: [{key: password, path: password}]
{{- end }}
{{- end }}

{{/* It takes a list of words. Kubernetes would take $(NAME) for a variable. */}}
{{- define "pollux.arguments" -}}
args: {{ toJson . | replace "$" "$$" }}
{{- end }}

{{/* The template of a Job's pod. It takes a dictionary with the `root`, the command's `words`, and perhaps further `volumes` and `mounts`. */}}
{{- define "pollux.jobPod" -}}
metadata:
  labels:
    {{- include "pollux.releaseLabels" .root | nindent 4 }}
    app.kubernetes.io/component: job
spec:
  restartPolicy: Never
  {{- include "pollux.commandPod" .root | nindent 2 }}
  volumes:
    {{- include "pollux.volumes" .root | nindent 4 }}
    {{- with .volumes }}{{ toYaml . | nindent 4 }}{{ end }}
  containers:
    - name: command
      {{- include "pollux.container" .root | nindent 6 }}
      {{- include "pollux.arguments" .words | nindent 6 }}
      env:
        {{- include "pollux.commandVariable" .root | nindent 8 }}
      resources:
        requests: {cpu: 100m, memory: 64Mi}
        limits: {cpu: "1", memory: 512Mi}
      volumeMounts:
        {{- include "pollux.mounts" .root | nindent 8 }}
        {{- with .mounts }}{{ toYaml . | nindent 8 }}{{ end }}
{{- end }}

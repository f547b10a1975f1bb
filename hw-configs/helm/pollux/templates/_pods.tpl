{{/* What the pods of the nodes and of the Jobs have in common. */}}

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

{{/*
The template of a Job's pod. It takes the root and a list of commands, each with `words` and perhaps the `user` whose password it reads.
The image has no shell, so each command is a container. All but the last are init containers, which run in turn.
*/}}
{{- define "pollux.jobPod" -}}
{{- $root := index . 0 }}
{{- $commands := index . 1 -}}
metadata:
  labels:
    {{- include "pollux.releaseLabels" $root | nindent 4 }}
    app.kubernetes.io/component: job
spec:
  restartPolicy: Never
  {{- include "pollux.pod" $root | nindent 2 }}
  volumes:
    {{- include "pollux.volumes" $root | nindent 4 }}
    {{- range $number, $command := $commands }}
    {{- with .user }}
    - name: password-{{ add1 $number }}
      secret:
        secretName: {{ quote .secret }}
        defaultMode: 288
        items: [{key: {{ .entry | default "password" | quote }}, path: password}]
    {{- end }}
    {{- end }}
  {{- range $number, $command := $commands }}
  {{- if eq (add1 $number) (len $commands) }}
  containers:
  {{- else if not $number }}
  initContainers:
  {{- end }}
    - name: step-{{ add1 $number }}
      {{- include "pollux.container" $root | nindent 6 }}
      {{- /* Kubernetes would take $(NAME) for a variable. */}}
      args: {{ toJson .words | replace "$" "$$" }}
      env:
        {{- include "pollux.commandVariable" $root | nindent 8 }}
      resources:
        requests: {cpu: 100m, memory: 64Mi}
        limits: {cpu: "1", memory: 512Mi}
      volumeMounts:
        {{- include "pollux.mounts" $root | nindent 8 }}
        {{- if .user }}
        - {name: password-{{ add1 $number }}, mountPath: /etc/kafka/secrets/user, readOnly: true}
        {{- end }}
  {{- end }}
{{- end }}

{{- if .Values.auth.users }}
{{- $commands := list (dict "words" (list "cluster" "health" "--wait" "--timeout=24h")) }}
{{- range $user := .Values.auth.users }}
  {{- /* The ACLs come first, so that a new user never logs in before those that deny. */}}
  {{- range $acl := .acls }}
    {{- $words := list "acl" "create" (print "User:" $user.name) }}
    {{- range list "producer" "consumer" "cluster" "prefixed" "deny" }}
      {{- if get $acl . }}{{ $words = append $words (print "--" .) }}{{ end }}
    {{- end }}
    {{- range $field, $option := dict "operations" "operation" "topics" "topic" "groups" "group" "transactionalIds" "transactional-id" }}
      {{- range get $acl $field | default list }}{{ $words = append $words (printf "--%s=%s" $option .) }}{{ end }}
    {{- end }}
    {{- $commands = append $commands (dict "words" $words) }}
  {{- end }}
  {{- $file := "--new-password-file=/etc/kafka/secrets/user/password" }}
  {{- $commands = append $commands (dict "words" (list "user" "create" .name $file "--if-not-exists") "user" $user) }}
  {{- $commands = append $commands (dict "words" (list "user" "password" .name $file) "user" $user) }}
{{- end }}
{{- $pod := include "pollux.jobPod" (list . $commands) -}}
# Creates the users and their ACLs. It is no hook, because `helm install` would wait for it before the volumes are formatted.
apiVersion: batch/v1
kind: Job
metadata:
  # A Job cannot be changed, so each upgrade makes another one.
  name: {{ include "pollux.name" . }}-users-{{ print .Release.Revision $pod | sha256sum | trunc 8 }}
  {{- include "pollux.metadata" . | nindent 2 }}
spec:
  template:
    {{- $pod | nindent 4 }}
{{- end }}

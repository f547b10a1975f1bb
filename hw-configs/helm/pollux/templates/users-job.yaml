{{- if .Values.auth.nodeSecret }}
{{- $volumes := list }}
{{- $mounts := list (dict "name" "settings" "mountPath" "/etc/pollux/users.json" "subPath" "users.json" "readOnly" true) }}
{{- range $number, $user := .Values.auth.users }}
  {{- $name := print "user-" $number }}
  {{- $items := list (dict "key" (.entry | default "password") "path" "password") }}
  {{- $volumes = append $volumes (dict "name" $name "secret" (dict "secretName" .secret "defaultMode" 288 "items" $items)) }}
  {{- $mounts = append $mounts (dict "name" $name "mountPath" (print "/etc/kafka/secrets/" $name) "readOnly" true) }}
{{- end }}
{{- $words := list "user" "apply" "/etc/pollux/users.json" "--yes" "--wait" "--timeout=24h" }}
{{- $pod := include "pollux.jobPod" (dict "root" . "words" $words "volumes" $volumes "mounts" $mounts) -}}
# Creates the users and their ACLs, and deletes those that the values no longer have. So it also runs without users.
# It is no hook, because `helm install` would wait for it before the volumes are formatted.
apiVersion: batch/v1
kind: Job
metadata:
  # A Job cannot be changed, so each upgrade makes another one.
  name: {{ include "pollux.name" . }}-users-{{ print .Release.Revision $pod (include "pollux.usersFile" .) | sha256sum | trunc 8 }}
  {{- include "pollux.metadata" . | nindent 2 }}
spec:
  template:
    {{- $pod | nindent 4 }}
{{- end }}

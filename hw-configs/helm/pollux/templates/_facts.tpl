{{/* The names and numbers that follow from the values. */}}

{{/* The alert rules look for "pollux" in the name of a job of Prometheus. */}}
{{- define "pollux.name" -}}
{{ .Release.Name }}{{ if not (contains "pollux" .Release.Name) }}-pollux{{ end }}
{{- end }}

{{- define "pollux.domain" -}}
{{ include "pollux.name" . }}-nodes.{{ .Release.Namespace }}.svc
{{- end }}

{{/* Selects the pods of the nodes, of the Jobs and of the backup. */}}
{{- define "pollux.releaseLabels" -}}
app.kubernetes.io/name: pollux
app.kubernetes.io/instance: {{ quote .Release.Name }}
{{- end }}

{{- define "pollux.nodeLabels" -}}
{{ include "pollux.releaseLabels" . }}
app.kubernetes.io/component: node
{{- end }}

{{- define "pollux.backupLabels" -}}
{{ include "pollux.releaseLabels" . }}
app.kubernetes.io/component: backup
{{- end }}

{{/* The metadata of an object, but for its name. */}}
{{- define "pollux.metadata" -}}
namespace: {{ quote .Release.Namespace }}
labels:
  {{- include "pollux.releaseLabels" . | nindent 2 }}
  app.kubernetes.io/version: {{ quote .Chart.AppVersion }}
  app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{- define "pollux.voters" -}}
{{ if kindIs "string" .Values.voters }}{{ ternary 3 1 (ge (int .Values.nodes) 3) }}{{ else }}{{ int .Values.voters }}{{ end }}
{{- end }}

{{/* The addresses of the voters. It takes the root and a port. */}}
{{- define "pollux.voterAddresses" -}}
{{- $root := index . 0 }}
{{- $port := index . 1 }}
{{- range $id := until (include "pollux.voters" $root | int) }}
{{- if $id }},{{ end }}{{ include "pollux.name" $root }}-{{ $id }}.{{ include "pollux.domain" $root }}:{{ $port }}
{{- end }}
{{- end }}

{{/* Empty without TLS. */}}
{{- define "pollux.tlsSecret" -}}
{{ if .Values.tls.certManager.issuerRef }}{{ include "pollux.name" . }}-tls{{ else }}{{ .Values.tls.secret }}{{ end }}
{{- end }}

{{/* All listeners have this protocol. */}}
{{- define "pollux.protocol" -}}
{{ if .Values.auth.nodeSecret }}SASL_{{ end }}{{ if include "pollux.tlsSecret" . }}SSL{{ else }}PLAINTEXT{{ end }}
{{- end }}

{{/* Empty without a listener for the outside. */}}
{{- define "pollux.isExternal" -}}
{{ if ne .Values.external.type "none" }}true{{ end }}
{{- end }}

{{/* These two take the root and the id of a node. The host is empty if it is the address of the pod's host. */}}
{{- define "pollux.externalHost" -}}
{{- $external := (index . 0).Values.external }}
{{- $id := index . 1 }}
{{- if $external.hosts }}{{ index $external.hosts $id }}{{ else }}{{ $external.host | default "" | replace "{id}" (toString $id) }}{{ end }}
{{- end }}

{{- define "pollux.externalPort" -}}
{{- $external := (index . 0).Values.external }}
{{- if eq $external.type "NodePort" }}{{ add $external.firstNodePort (index . 1) }}{{ else }}{{ int $external.port }}{{ end }}
{{- end }}

{{/* Empty without a backup. */}}
{{- define "pollux.backupStore" -}}
{{ if .Values.backup.claim }}/var/lib/pollux/backup{{ else }}{{ .Values.backup.store | default "" }}{{ end }}
{{- end }}

{{/* The bytes of a quantity. Kubernetes respells one that it stores: 1.5Ti becomes 1536Gi. */}}
{{- define "pollux.bytes" -}}
{{- $factors := dict "" 1 "m" 0.001 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "P" 1e15 "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 "Pi" 1125899906842624 }}
{{- $number := regexFind "^[0-9.]+" . }}
{{- mulf $number (get $factors (trimPrefix $number .)) | ceil | printf "%.0f" }}
{{- end }}

{{/* The StatefulSet before this upgrade, as JSON. It is empty with `helm template`, which asks no cluster. */}}
{{- define "pollux.installed" -}}
{{ lookup "apps/v1" "StatefulSet" .Release.Namespace (include "pollux.name" .) | toJson }}
{{- end }}

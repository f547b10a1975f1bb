{{/* The files of settings. They name the files of Secrets, and hold no secret themselves. */}}

{{/* The server.properties of a node. It takes the root and the id. */}}
{{- define "pollux.serverProperties" -}}
{{- $root := index . 0 }}
{{- $id := index . 1 }}
{{- $settings := include "pollux.defaultSettings" $root | fromYaml }}
{{- $_ := include "pollux.addSettings" (list $settings "" $root.Values.settings) }}
{{- $_ := include "pollux.addSettings" (list $settings "" (dig (toString $id) dict ($root.Values.nodeSettings | default dict))) }}
{{- range $name, $value := include "pollux.fixedSettings" . | fromYaml }}
  {{- if hasKey $settings $name }}
    {{- fail (printf "the chart sets %s itself: remove it from settings and nodeSettings" $name) }}
  {{- end }}
  {{- $_ := set $settings $name $value }}
{{- end }}
{{- include "pollux.properties" $settings }}
{{- end }}

{{/* The pollux commands in a pod use these. They connect as a node does, so they may do everything. */}}
{{- define "pollux.commandProperties" -}}
{{- $settings := include "pollux.sharedSettings" . | fromYaml }}
{{- $_ := set $settings "bootstrap.servers" (include "pollux.voterAddresses" (list . 9094)) }}
{{- $_ := set $settings "security.protocol" (include "pollux.protocol" .) }}
{{- if .Values.auth.nodeSecret }}
  {{- $_ := set $settings "sasl.mechanism" "PLAIN" }}
  {{- $_ := set $settings "sasl.jaas.config" (printf "%s;" (include "pollux.nodeLogin" .)) }}
{{- end }}
{{- $_ := set $settings "config.providers" "secret" }}
{{- include "pollux.properties" $settings }}
{{- end }}

{{/* The file of `pollux user apply`. The Job has the password of the Nth user in the folder N. */}}
{{- define "pollux.usersFile" -}}
{{- $users := list }}
{{- range $number, $user := .Values.auth.users }}
  {{- $acls := list }}
  {{- range .acls }}
    {{- $acls = append $acls (set (omit . "transactionalIds") "transactional_ids" (.transactionalIds | default list)) }}
  {{- end }}
  {{- $file := printf "/etc/kafka/secrets/user-%d/password" $number }}
  {{- $users = append $users (dict "name" .name "password_file" $file "acls" $acls) }}
{{- end }}
{{- toPrettyJson $users }}
{{- end }}

{{/* What `settings` may override. */}}
{{- define "pollux.defaultSettings" -}}
{{- $replicas := min .Values.nodes 3 }}
{{- $inSync := max 1 (sub $replicas 1) }}
default.replication.factor: {{ $replicas }}
offsets.topic.replication.factor: {{ $replicas }}
transaction.state.log.replication.factor: {{ $replicas }}
share.coordinator.state.topic.replication.factor: {{ $replicas }}
min.insync.replicas: {{ $inSync }}
transaction.state.log.min.isr: {{ $inSync }}
share.coordinator.state.topic.min.isr: {{ $inSync }}
{{- if .Values.auth.nodeSecret }}
sasl.enabled.mechanisms: SCRAM-SHA-512,SCRAM-SHA-256
{{- end }}
{{- end }}

{{/* It takes the root and the id. */}}
{{- define "pollux.fixedSettings" -}}
{{- $root := index . 0 }}
{{- $id := index . 1 }}
{{- $host := printf "%s-%d.%s" (include "pollux.name" $root) $id (include "pollux.domain" $root) }}
{{- $isVoter := lt $id (include "pollux.voters" $root | int) }}
{{- $protocol := include "pollux.protocol" $root }}
{{- $bound := list "CLIENTS://:9092" "NODES://:9094" }}
{{- $advertised := list (printf "CLIENTS://%s:9092" $host) (printf "NODES://%s:9094" $host) }}
{{- $protocols := list (print "CLIENTS:" $protocol) (print "NODES:" $protocol) (print "CONTROLLER:" $protocol) }}
{{- if $isVoter }}
  {{- $bound = append $bound "CONTROLLER://:9093" }}
  {{- $advertised = append $advertised (printf "CONTROLLER://%s:9093" $host) }}
{{- end }}
{{- if include "pollux.isExternal" $root }}
  {{- $outside := include "pollux.externalHost" . | default "${pod:HOST_IP}" }}
  {{- $bound = append $bound "EXTERNAL://:9095" }}
  {{- $advertised = append $advertised (printf "EXTERNAL://%s:%s" $outside (include "pollux.externalPort" .)) }}
  {{- $protocols = append $protocols (print "EXTERNAL:" $protocol) }}
{{- end }}
node.id: {{ $id }}
process.roles: broker{{ if $isVoter }},controller{{ end }}
listeners: {{ join "," $bound | quote }}
advertised.listeners: {{ join "," $advertised | quote }}
listener.security.protocol.map: {{ join "," $protocols | quote }}
inter.broker.listener.name: NODES
controller.listener.names: CONTROLLER
controller.quorum.bootstrap.servers: {{ include "pollux.voterAddresses" (list $root 9093) | quote }}
# Node 0 founds the cluster alone. The other voters add themselves, also after they have lost a volume.
controller.quorum.auto.join.enable: {{ and $isVoter (ne (include "pollux.voters" $root) "1") }}
config.providers: secret,pod
config.providers.pod.class: org.apache.kafka.common.config.provider.EnvVarConfigProvider
config.providers.pod.param.allowlist.pattern: HOST_IP
{{ include "pollux.sharedSettings" $root }}
{{- if include "pollux.tlsSecret" $root }}
{{ include "pollux.keyStoreSettings" $root }}
{{- end }}
{{- if $root.Values.auth.nodeSecret }}
{{ include "pollux.loginSettings" $root }}
{{- end }}
{{- end }}

{{/* For both the nodes and the commands. */}}
{{- define "pollux.sharedSettings" -}}
config.providers.secret.class: org.apache.kafka.common.config.provider.DirectoryConfigProvider
config.providers.secret.param.allowed.paths: /etc/kafka/secrets
{{- if include "pollux.tlsSecret" . }}
ssl.truststore.type: PEM
ssl.truststore.location: /etc/kafka/secrets/tls/ca.crt
{{- end }}
{{- end }}

{{/* A node notices a change of a key store's file. It reads a placeholder only when it starts. */}}
{{- define "pollux.keyStoreSettings" -}}
{{- $combined := ternary "tls-combined.pem" .Values.tls.combinedEntry (not (empty .Values.tls.certManager.issuerRef)) -}}
ssl.keystore.type: PEM
{{- if $combined }}
ssl.keystore.location: /etc/kafka/secrets/tls/{{ $combined }}
{{- else }}
ssl.keystore.key: ${secret:/etc/kafka/secrets/tls:tls.key}
ssl.keystore.certificate.chain: ${secret:/etc/kafka/secrets/tls:tls.crt}
{{- end }}
{{- end }}

{{/* The nodes use PLAIN, because the users of SCRAM are in the metadata, which a new node has yet to fetch. */}}
{{- define "pollux.loginSettings" -}}
{{- $superUsers := list "User:pollux-node" }}
{{- range .Values.auth.users }}
  {{- if .superUser }}{{ $superUsers = append $superUsers (print "User:" .name) }}{{ end }}
{{- end -}}
authorizer.class.name: org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users: {{ join ";" $superUsers | quote }}
sasl.mechanism.inter.broker.protocol: PLAIN
sasl.mechanism.controller.protocol: PLAIN
{{- range list "nodes" "controller" }}
listener.name.{{ . }}.sasl.enabled.mechanisms: PLAIN
listener.name.{{ . }}.plain.sasl.jaas.config: >-
  {{ include "pollux.nodeLogin" $ }} user_pollux-node="{{ include "pollux.nodePassword" $ }}";
{{- end }}
{{- range $listener := ternary (list "clients" "external") (list "clients") (not (empty (include "pollux.isExternal" .))) }}
{{- range list "scram-sha-256" "scram-sha-512" }}
listener.name.{{ $listener }}.{{ . }}.sasl.jaas.config: org.apache.kafka.common.security.scram.ScramLoginModule required;
{{- end }}
{{- end }}
{{- end }}

{{- define "pollux.nodeLogin" -}}
org.apache.kafka.common.security.plain.PlainLoginModule required username="pollux-node" password="{{ include "pollux.nodePassword" . }}"
{{- end }}

{{- define "pollux.nodePassword" -}}
${secret:/etc/kafka/secrets/node:password}
{{- end }}

{{/*
Adds a user's settings to a dictionary. It takes that, a prefix and the settings.
They may be nested, because `--set settings.num.partitions=6` splits the name at its dots.
*/}}
{{- define "pollux.addSettings" -}}
{{- $settings := index . 0 }}
{{- $prefix := index . 1 }}
{{- range $part, $value := index . 2 }}
  {{- $name := print $prefix $part }}
  {{- if kindIs "map" $value }}
    {{- include "pollux.addSettings" (list $settings (print $name ".") $value) }}
  {{- else if not (kindIs "invalid" $value) }}
    {{- include "pollux.checkSetting" (list $name $value) }}
    {{- $_ := set $settings $name $value }}
  {{- end }}
{{- end }}
{{- end }}

{{/* Writes a dictionary in the syntax of Java's properties. */}}
{{- define "pollux.properties" -}}
{{- range $name, $value := . }}
  {{- $texts := list }}
  {{- range ternary $value (list $value) (kindIs "slice" $value) }}
    {{- /* Without toJson, a large number would get an exponent. */}}
    {{- $texts = append $texts (ternary . (toJson .) (kindIs "string" .)) }}
  {{- end }}
  {{- printf "%s=%s\n" $name (join "," $texts | replace "\\" "\\\\" | replace "\n" "\\n" | replace "\r" "\\r") }}
{{- end }}
{{- end }}

{{/* The checks that values.schema.json cannot make, or whose errors it cannot explain. */}}

{{- define "pollux.check" -}}
{{- if eq (toString .Values.enabled) "false" }}
  {{- fail "enabled=false works only in a dependency: give that `condition: pollux.enabled` in the Chart.yaml of your chart" }}
{{- end }}
{{- include "pollux.checkNodes" . }}
{{- include "pollux.checkSecurity" . }}
{{- include "pollux.checkBackup" . }}
{{- if include "pollux.isExternal" . }}{{ include "pollux.checkExternal" . }}{{ end }}
{{- with include "pollux.installed" . | fromJson }}{{ include "pollux.checkUpgrade" (list $ .) }}{{ end }}
{{- end }}

{{- define "pollux.checkNodes" -}}
{{- $nodes := int .Values.nodes }}
{{- $voters := include "pollux.voters" . | int }}
{{- $name := include "pollux.name" . }}
{{- if not (regexMatch "^[a-z][a-z0-9-]{0,47}$" $name) }}
  {{- fail (printf "%s cannot name Services and pods: choose a name for the release that begins with a letter, has no dot, and has at most 41 characters" $name) }}
{{- end }}
{{- if gt $voters $nodes }}
  {{- fail (printf "voters is %d, but nodes is only %d: each voter is one of the nodes" $voters $nodes) }}
{{- end }}
{{- range .Values.drainNodes }}
  {{- if lt (int .) $nodes }}
    {{- fail (printf "drainNodes has node %d, which stays with nodes=%d: only the highest ids can go. Lower nodes, or empty drainNodes" (int .) $nodes) }}
  {{- end }}
{{- end }}
{{- range $id, $_ := .Values.nodeSettings }}
  {{- if ge (int $id) $nodes }}
    {{- fail (printf "nodeSettings has node %s, but the ids are 0 to %d" $id (sub $nodes 1)) }}
  {{- end }}
{{- end }}
{{- if and .Values.rackFromZone (semverCompare "<1.35.0-0" .Capabilities.KubeVersion.Version) }}
  {{- fail "rackFromZone needs Kubernetes 1.35, which tells a pod its zone: set broker.rack in nodeSettings instead" }}
{{- end }}
{{- range $label, $_ := include "pollux.nodeLabels" . | fromYaml }}
  {{- if hasKey ($.Values.podLabels | default dict) $label }}
    {{- fail (printf "the chart finds its pods by the label %s: remove it from podLabels" $label) }}
  {{- end }}
{{- end }}
{{- end }}

{{- define "pollux.checkSecurity" -}}
{{- if and .Values.tls.secret .Values.tls.certManager.issuerRef }}
  {{- fail "tls.secret and tls.certManager.issuerRef both give the certificate: set only one" }}
{{- end }}
{{- if and .Values.tls.combinedEntry (not .Values.tls.secret) }}
  {{- fail "tls.combinedEntry is an entry of tls.secret: set that too, or remove the entry" }}
{{- end }}
{{- if and .Values.auth.users (not .Values.auth.nodeSecret) }}
  {{- fail "auth.users has no effect without logins: set auth.nodeSecret to a Secret with the password of the nodes" }}
{{- end }}
{{- $names := list "pollux-node" }}
{{- range $user := .Values.auth.users }}
  {{- if has .name $names }}
    {{- fail (printf "auth.users cannot have %s: an earlier user or the nodes have this name" .name) }}
  {{- end }}
  {{- $names = append $names .name }}
  {{- range .acls }}
    {{- if not (and (or .producer .consumer .operations) (or .topics .groups .transactionalIds .cluster)) }}
      {{- fail (printf "each ACL of %s needs producer, consumer or operations, and also topics, groups, transactionalIds or cluster" $user.name) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- end }}

{{- define "pollux.checkBackup" -}}
{{- $backup := .Values.backup }}
{{- if and $backup.store $backup.claim }}
  {{- fail "backup.store and backup.claim both name the place of the backup: set only one" }}
{{- end }}
{{- if and $backup.store (not (regexMatch "^(s3|gs|az)://[^@?]+$" $backup.store)) }}
  {{- fail "backup.store has to be s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX: for a directory, set backup.claim" }}
{{- end }}
{{- if and (not (include "pollux.backupStore" .)) (or $backup.secret $backup.settings $backup.keep $backup.rate $backup.topics $backup.exclude) }}
  {{- fail "no backup would run: set backup.store or backup.claim" }}
{{- end }}
{{- end }}

{{- define "pollux.checkExternal" -}}
{{- $external := .Values.external }}
{{- $nodes := int .Values.nodes }}
{{- if not (or .Values.auth.nodeSecret $external.withoutLogins) }}
  {{- fail "external would let everybody who reaches it do everything: set auth.nodeSecret, or external.withoutLogins=true" }}
{{- end }}
{{- if and .Values.auth.nodeSecret (not (or (include "pollux.tlsSecret" .) $external.withoutTls)) }}
  {{- fail "external would send logins and records over the network in the clear: set tls, or external.withoutTls=true" }}
{{- end }}
{{- if and $external.host $external.hosts }}
  {{- fail "external.host and external.hosts both name the nodes: set only one" }}
{{- end }}
{{- if and $external.hosts (lt (len $external.hosts) $nodes) }}
  {{- fail (printf "external.hosts names %d of the %d nodes: add the others" (len $external.hosts) $nodes) }}
{{- end }}
{{- if eq $external.type "LoadBalancer" }}
  {{- $hosts := list }}
  {{- range until $nodes }}{{ $hosts = append $hosts (include "pollux.externalHost" (list $ .)) }}{{ end }}
  {{- if ne (compact $hosts | uniq | len) $nodes }}
    {{- fail "each load balancer needs a name of its own: set external.host to a name such as pollux-{id}.example.com, or list them in external.hosts" }}
  {{- end }}
{{- else }}
  {{- if gt (add $external.firstNodePort $nodes) 65536 }}
    {{- fail "the last node would get a port above 65535: lower external.firstNodePort" }}
  {{- end }}
  {{- if or $external.sourceRanges $external.loadBalancerClass }}
    {{- fail "external.sourceRanges and external.loadBalancerClass have no effect with NodePort: remove them" }}
  {{- end }}
  {{- if and .Values.tls.certManager.issuerRef (not (or $external.host $external.hosts)) }}
    {{- fail "the certificate needs the names under which clients reach the nodes: set external.host or external.hosts" }}
  {{- end }}
{{- end }}
{{- end }}

{{/* It takes the root and the installed StatefulSet. */}}
{{- define "pollux.checkUpgrade" -}}
{{- $root := index . 0 }}
{{- $installed := index . 1 }}
{{- $voters := dig "metadata" "annotations" "pollux/voters" "0" $installed | int }}
{{- if lt (include "pollux.voters" $root | int) $voters }}
  {{- fail (printf "the cluster has %d voters, and the chart cannot take a vote away: keep voters and nodes at %d or above" $voters $voters) }}
{{- end }}
{{- $leaving := untilStep (int $root.Values.nodes) (int $installed.spec.replicas) 1 }}
{{- $drained := list }}
{{- range $root.Values.drainNodes }}{{ $drained = append $drained (int .) }}{{ end }}
{{- range $leaving }}
  {{- if not (has . $drained) }}
    {{- fail (printf "node %d may have the only copy of some records: add --set 'drainNodes={%s}', which first moves the replicas away" . (join "," $leaving)) }}
  {{- end }}
{{- end }}
{{- $claim := (first $installed.spec.volumeClaimTemplates).spec }}
{{- $size := toString $claim.resources.requests.storage }}
{{- if ne (include "pollux.bytes" $size) (include "pollux.bytes" $root.Values.storage.size) }}
  {{- fail (printf "Kubernetes cannot change storage.size in a StatefulSet: keep it at %s. kubernetes.md has the steps that enlarge the volumes" $size) }}
{{- end }}
{{- $class := $claim.storageClassName | default "" }}
{{- if ne $class ($root.Values.storage.className | default "") }}
  {{- fail (printf "Kubernetes cannot change storage.className in a StatefulSet: keep it at %q" $class) }}
{{- end }}
{{- $protocol := include "pollux.protocol" $root }}
{{- $before := dig "metadata" "annotations" "pollux/protocol" $protocol $installed }}
{{- if ne $before $protocol }}
  {{- fail (printf "the nodes talk %s, so a node with %s could not join them. Uninstall the release, which keeps the volumes, and install it with the new values" $before $protocol) }}
{{- end }}
{{- end }}

{{/* It takes the name and the value of one of the user's settings. No error shows the value. */}}
{{- define "pollux.checkSetting" -}}
{{- $name := index . 0 }}
{{- $value := index . 1 }}
{{- $text := toString $value }}
{{- $places := "^((node\\.)?(id|metrics)|broker\\.id|(network\\.)?listen|(data\\.)?directory|(metadata\\.)?log\\.dirs?|controller\\.quorum\\.voters)$" }}
{{- if regexMatch $places $name }}
  {{- fail (printf "the chart decides on %s itself: remove it from settings and nodeSettings" $name) }}
{{- end }}
{{- $isSecret := regexMatch "(password|secret|secret\\.key|secret_access_key|session_token|keystore\\.key)$" $name }}
{{- $hasSecret := regexMatch "(?i)(password|secret|user_\\S+)\\s*=\\s*\"?[^\"$\\s]" $text }}
{{- $hasLogin := regexMatch "://[^/@:\\s]*:[^/@$\\s][^/@\\s]*@" $text }}
{{- if or $hasLogin (and $isSecret (not (hasPrefix "${" $text))) (and (hasSuffix "jaas.config" $name) $hasSecret) }}
  {{- fail (printf "%s would put a secret into a ConfigMap or an argument: give it through a variable in extraEnv or backup.secret, or through a placeholder" $name) }}
{{- end }}
{{- if and (kindIs "float64" $value) (or (ge $value 9007199254740992.0) (le $value -9007199254740992.0)) }}
  {{- fail (printf "Helm would round the large number of %s: put it in quotes" $name) }}
{{- end }}
{{- end }}

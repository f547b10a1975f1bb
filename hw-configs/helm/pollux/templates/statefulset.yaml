{{- include "pollux.check" . }}
{{- $stopWait := int .Values.stopWaitSeconds }}
{{- /* This changes with the settings of any node, but not with the number of nodes. So a new broker restarts no other. */}}
{{- $settings := list (include "pollux.serverProperties" (list . 0)) (.Values.nodeSettings | default dict) (pick .Values.external "host" "hosts") -}}
# Voters and other brokers share one StatefulSet, because two of them would each restart a pod at the same time.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "pollux.name" . }}
  {{- include "pollux.metadata" . | nindent 2 }}
  # The next upgrade compares its values with these.
  annotations:
    pollux/voters: {{ include "pollux.voters" . | quote }}
    pollux/protocol: {{ include "pollux.protocol" . }}
spec:
  replicas: {{ int .Values.nodes }}
  serviceName: {{ include "pollux.name" . }}-nodes
  # After a stop of all nodes, one pod alone never gets ready.
  podManagementPolicy: Parallel
  # In a rolling update, the clients get this time to settle before the next pod stops.
  minReadySeconds: 10
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Retain, whenScaled: Retain}
  selector:
    matchLabels:
      {{- include "pollux.nodeLabels" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "pollux.nodeLabels" . | nindent 8 }}
        {{- with .Values.podLabels }}{{ toYaml . | nindent 8 }}{{ end }}
      annotations:
        pollux/settings: {{ toJson $settings | sha256sum | quote }}
        {{- with .Values.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      {{- include "pollux.pod" . | nindent 6 }}
      # After the hook, the node needs up to 18 s to hand over its partitions.
      terminationGracePeriodSeconds: {{ add $stopWait 30 }}
      affinity:
        podAntiAffinity:
          {{- $term := dict "topologyKey" "kubernetes.io/hostname" }}
          {{- $_ := set $term "labelSelector" (dict "matchLabels" (include "pollux.nodeLabels" . | fromYaml)) }}
          {{- if eq .Values.hostSpread "required" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            {{- list $term | toYaml | nindent 12 }}
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution:
            {{- list (dict "weight" 100 "podAffinityTerm" $term) | toYaml | nindent 12 }}
          {{- end }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: {{ ternary "DoNotSchedule" "ScheduleAnyway" .Values.rackFromZone }}
          labelSelector:
            matchLabels:
              {{- include "pollux.nodeLabels" . | nindent 14 }}
      containers:
        - name: pollux
          {{- include "pollux.container" . | nindent 10 }}
          # No start formats a volume, because it cannot tell a new one from one that has lost its data.
          args: [start, --wait-for-format]
          env:
            - name: KAFKA_NODE_ID
              valueFrom:
                fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}
            - name: HOST_IP
              valueFrom:
                fieldRef: {fieldPath: status.hostIP}
            {{- if .Values.rackFromZone }}
            - name: KAFKA_BROKER_RACK
              valueFrom:
                fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}
            {{- end }}
            {{- include "pollux.commandVariable" . | nindent 12 }}
            {{- with .Values.extraEnv }}{{ toYaml . | nindent 12 }}{{ end }}
          ports:
            - {name: kafka, containerPort: 9092}
            - {name: controller, containerPort: 9093}
            - {name: nodes, containerPort: 9094}
            {{- if include "pollux.isExternal" . }}
            - {name: external, containerPort: 9095}
            {{- end }}
            - {name: metrics, containerPort: 9644}
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
          # A new pod is ready when its replicas are in sync. So a rolling update and the disruption budget wait for that.
          readinessProbe:
            httpGet: {path: /caught-up, port: metrics}
            periodSeconds: 5
            timeoutSeconds: 5
            # This gives the pause on those releases of Kubernetes whose rolling update ignores minReadySeconds.
            successThreshold: 3
          # The supervisor answers this also during a recovery and without a quorum, when a restart would not help.
          livenessProbe:
            httpGet: {path: "/metrics?series=node", port: metrics}
            periodSeconds: 30
            timeoutSeconds: 10
          {{- if $stopWait }}
          lifecycle:
            preStop:
              # A rolling update does not wait for a pod with a lower number that is down, so this node serves on meanwhile.
              # Kubernetes replaces no variables in a hook. The command reads KAFKA_NODE_ID itself.
              exec:
                command: [pollux, cluster, may-stop, --accept-unavoidable, --wait={{ $stopWait }}s, --max-silence=30s, --timeout=5s]
          {{- end }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/pollux}
            - name: settings
              mountPath: /mnt/shared/config/server.properties
              subPathExpr: node-$(KAFKA_NODE_ID).properties
              readOnly: true
            {{- include "pollux.mounts" . | nindent 12 }}
            {{- with .Values.extraVolumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
      volumes:
        {{- include "pollux.volumes" . | nindent 8 }}
        {{- with .Values.extraVolumes }}{{ toYaml . | nindent 8 }}{{ end }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.storage.size }}}

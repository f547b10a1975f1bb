# Three nodes on three hosts, for Kubernetes 1.28 or later. controlplane/pollux/docs/kubernetes.md explains this file.
# Set `image` to the name in your registry. Then:
#
#   kubectl apply --filename pollux.yaml
#
# No start formats a volume. For a new cluster, do that once, when the three pods run:
#
#   ID=$(kubectl exec pollux-0 -- pollux random-uuid)
#   for n in 0 1 2; do kubectl exec pollux-$n -- pollux format --cluster-id "$ID"; done
#
# Clients connect to pollux:9092. The chart in hw-configs/helm has other numbers of nodes, TLS and logins.
apiVersion: v1
kind: Service
metadata:
  name: pollux
spec:
  selector: {app.kubernetes.io/name: pollux}
  ports:
    - {name: kafka, port: 9092}
---
# Gives each pod its name in DNS.
apiVersion: v1
kind: Service
metadata:
  name: pollux-nodes
spec:
  clusterIP: None
  # A node gets ready only after it has reached another one.
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: pollux}
  ports:
    - {name: kafka, port: 9092}
    - {name: controller, port: 9093}
    - {name: metrics, port: 9644}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: pollux
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: pollux}
---
# Only the nodes may reach the controllers. Add `from` to the second rule to limit the clients too.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: pollux
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: pollux}
  ingress:
    - ports: [{port: 9093}]
      from:
        - podSelector:
            matchLabels: {app.kubernetes.io/name: pollux}
    - ports: [{port: 9092}, {port: 9644}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: pollux
spec:
  # POLLUX_INITIAL_CONTROLLERS below names exactly these pods.
  replicas: 3
  serviceName: pollux-nodes
  # One pod alone never gets ready.
  podManagementPolicy: Parallel
  # In a rolling update, the clients get this time to settle before the next pod stops.
  minReadySeconds: 10
  selector:
    matchLabels: {app.kubernetes.io/name: pollux}
  template:
    metadata:
      labels: {app.kubernetes.io/name: pollux}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      # A day for the hook, and then up to 18 s for the node to hand over its partitions.
      terminationGracePeriodSeconds: 86430
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        # This profile usually forbids io_uring. The node then uses threads for its disk.
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app.kubernetes.io/name: pollux}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app.kubernetes.io/name: pollux}
      containers:
        - name: pollux
          image: localhost/pollux:0.4.0
          args: [start, --wait-for-format]
          env:
            - name: NAMESPACE
              valueFrom:
                fieldRef: {fieldPath: metadata.namespace}
            - name: DOMAIN
              value: pollux-nodes.$(NAMESPACE).svc
            - name: KAFKA_NODE_ID
              valueFrom:
                fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}
            - name: KAFKA_LISTENERS
              value: PLAINTEXT://:9092,CONTROLLER://:9093
            - name: KAFKA_ADVERTISED_LISTENERS
              value: "\
                PLAINTEXT://pollux-$(KAFKA_NODE_ID).$(DOMAIN):9092,\
                CONTROLLER://pollux-$(KAFKA_NODE_ID).$(DOMAIN):9093"
            - name: KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS
              value: pollux-0.$(DOMAIN):9093,pollux-1.$(DOMAIN):9093,pollux-2.$(DOMAIN):9093
            - name: KAFKA_DEFAULT_REPLICATION_FACTOR
              value: "3"
            - name: KAFKA_MIN_INSYNC_REPLICAS
              value: "2"
            # For the commands in a pod. These names go with the Service, which ends the wait of the hook.
            - name: POLLUX_BOOTSTRAP_SERVER
              value: pollux-0.$(DOMAIN):9092,pollux-1.$(DOMAIN):9092,pollux-2.$(DOMAIN):9092
            # Only `pollux format` reads this. Several clusters may use the same directory ids.
            - name: POLLUX_INITIAL_CONTROLLERS
              value: "\
                0@pollux-0.$(DOMAIN):9093:T03kcpxNT4S0R7xiCwaM6w,\
                1@pollux-1.$(DOMAIN):9093:czRIxRnYSOqyNvw6XkwQ5w,\
                2@pollux-2.$(DOMAIN):9093:mn-LvJ5IRXaTquLNYBQicA"
          ports:
            - {name: kafka, containerPort: 9092}
            - {name: controller, containerPort: 9093}
            - {name: metrics, containerPort: 9644}
          # The node runs one data core for each CPU of the limit but one. Its caches follow the limit on memory.
          resources:
            requests: {cpu: "2", memory: 2Gi}
            limits: {cpu: "2", memory: 2Gi}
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
          lifecycle:
            # A rolling update does not wait for a pod with a lower number that is down, so this node serves on meanwhile.
            preStop:
              exec:
                command: [pollux, cluster, may-stop, --accept-unavoidable, --wait=86400s, --max-silence=30s, --timeout=5s]
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/pollux}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 20Gi}

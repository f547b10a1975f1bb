# controlplane/pollux/docs/kubernetes.md explains these values.

# For a chart that has this one as a dependency, with `condition: pollux.enabled`.
enabled: true

# Each node is a broker. Its id is the number of its pod, from 0 on.
nodes: 3
# The first so many nodes are also controllers: 1, 3, 5, 7 or 9. auto is 3, or 1 with fewer than three nodes.
voters: auto
# To lower `nodes`, list the nodes that go. The upgrade first moves their replicas to the others.
drainNodes: []

image:
  repository: localhost/pollux
  # The default is the version of the chart.
  tag: ""
  pullPolicy: IfNotPresent
  # Names of Secrets.
  pullSecrets: []

# Settings of Kafka and of Pollux, as in server.properties: {num.partitions: 6, data.durability: cache}.
settings: {}
# Settings of single nodes, by their ids: {"0": {broker.rack: east}}.
nodeSettings: {}
# Each node takes the zone of its host as broker.rack. This needs Kubernetes 1.35.
rackFromZone: false

# Kubernetes cannot change these after the installation.
storage:
  size: 20Gi
  # The default is the default class of the cluster.
  className: ""

# A node runs one data core for each CPU of the limit but one. Its caches follow the limit on memory.
resources:
  requests: {cpu: "2", memory: 2Gi}
  limits: {cpu: "2", memory: 2Gi}

# Either `secret` or `certManager.issuerRef` gives all listeners TLS.
tls:
  # An existing Secret with tls.crt, tls.key and ca.crt.
  secret: ""
  # An entry of that Secret with both the key and the certificate. With it, a renewal needs no restart.
  combinedEntry: ""
  certManager:
    # Such as {name: my-authority, kind: ClusterIssuer}. The issuer has to fill ca.crt.
    issuerRef: {}
    # Names beside those of the Services and of `external`.
    extraNames: []
    clusterDomain: cluster.local

auth:
  # An existing Secret with the entry `password`, with which the nodes log in to each other.
  # It switches on logins on all listeners, and ACLs.
  nodeSecret: ""
  # SCRAM users. Each has an existing Secret with the entry `password`, or with the one that `entry` names.
  # A user or an ACL that you take out of this list is deleted.
  users: []
  # - {name: admin, secret: pollux-admin, superUser: true}
  # - name: shop
  #   secret: pollux-shop
  #   acls:
  #     - {producer: true, topics: [orders]}
  #     - {consumer: true, topics: [shop.], groups: [shop.], prefixed: true}

# A listener for clients outside of Kubernetes, with one Service for each node.
external:
  # none, LoadBalancer or NodePort.
  type: none
  # The name under which clients reach a node, such as "pollux-{id}.example.com".
  # With NodePort, the default is the address of the pod's host.
  host: ""
  # In place of `host`: one name or address for each node.
  hosts: []
  # The port of each load balancer.
  port: 9092
  # With NodePort, node 0 has this port, and the others have the next ones.
  firstNodePort: 30092
  # For each Service. A value may have {id} and {host}.
  annotations: {}
  loadBalancerClass: ""
  # The networks that a load balancer admits. The default is all.
  sourceRanges: []
  trafficPolicy: Cluster
  # Allows this listener although `auth` is off. Whoever reaches it may then do everything.
  withoutLogins: false
  # Allows this listener with `auth` although `tls` is off. The network then sees all logins and records.
  withoutTls: false

# A pod that is told to stop first waits so long for the cluster to be able to spare it. 0 switches that off.
stopWaitSeconds: 86400

# A continuous backup. Either `store` or `claim` switches it on.
backup:
  # Such as s3://BUCKET/PREFIX.
  store: ""
  # An existing PersistentVolumeClaim, on storage that is not lost with that of the nodes.
  claim: ""
  # An existing Secret whose entries become variables, such as AWS_ACCESS_KEY_ID.
  secret: ""
  # The settings of the store: {tier.endpoint: "https://s3.example.com"}.
  settings: {}
  interval: 10s
  # Older restore points are deleted, such as with 7d. The default deletes nothing.
  keep: ""
  # The most bytes in a second, such as 50MiB.
  rate: ""
  # Patterns of topics. The default is all.
  topics: []
  exclude: []
  resources:
    requests: {cpu: 100m, memory: 256Mi}
    limits: {cpu: "1", memory: 1Gi}

networkPolicy:
  enabled: true
  # The peers that may reach port 9092, port 9095 and the metrics. The default is all.
  clients: []
  external: []
  metrics: []

# For the Prometheus Operator. With `auth`, alerts on lag need the setting metrics_names=true. Restrict networkPolicy.metrics first.
podMonitor:
  enabled: false
  interval: 15s
  labels: {}

# required: no two nodes share a host. preferred allows it, for development.
hostSpread: required
nodeSelector: {}
tolerations: []
priorityClassName: ""
serviceAccountName: ""
podLabels: {}
podAnnotations: {}
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 1000
  runAsGroup: 1000
  fsGroup: 1000
  fsGroupChangePolicy: OnRootMismatch
  # This profile usually forbids io_uring. The node then uses threads for its disk.
  seccompProfile: {type: RuntimeDefault}

# For the container of each node, in the forms of Kubernetes.
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

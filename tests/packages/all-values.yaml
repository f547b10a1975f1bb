# A large cluster with nearly every option. test_chart.py only renders it.
nodes: 12
voters: 5
drainNodes: [12, 13]
image: {repository: "registry.example.com:5000/pollux", tag: latest, pullSecrets: [registry]}
settings:
  num: {partitions: 6}
  log.retention.ms: 2592000000
  log.cleanup.policy: [compact, delete]
  auto.create.topics.enable: false
  ssl.principal.mapping.rules: "RULE:^CN=(\\w+)$/$1/,\nDEFAULT"
nodeSettings:
  11: {num.partitions: 7}
rackFromZone: true
storage: {size: 1.5Ti, className: local}
tls:
  certManager:
    issuerRef: {name: authority, kind: ClusterIssuer}
    extraNames: [pollux.example.com, 198.51.100.7]
auth:
  nodeSecret: node-login
  users:
    - name: shop
      secret: logins
      acls:
        - {deny: true, operations: [delete, describe], groups: ["-$(HOME) #"]}
external:
  type: LoadBalancer
  host: pollux-{id}.example.com
  port: 443
  annotations: {external-dns.alpha.kubernetes.io/hostname: "{host}"}
  loadBalancerClass: example.com/balancer
  sourceRanges: [198.51.100.0/24]
  trafficPolicy: Local
backup:
  store: s3://backups/prod
  secret: bucket
  settings: {tier: {endpoint: "https://s3.example.com"}, tier.request_timeout_ms: 3600000}
  keep: 30d
  topics: ["shop.*"]
  exclude: [shop.$(HOME)]
networkPolicy:
  clients: [{namespaceSelector: {matchLabels: {team: shop}}}]
  external: [{ipBlock: {cidr: 198.51.100.0/24}}]
  metrics: [{namespaceSelector: {matchLabels: {team: monitoring}}}]
podMonitor: {enabled: true, labels: {release: prometheus}}
hostSpread: preferred
nodeSelector: {pool: brokers}
tolerations: [{key: brokers, operator: Exists}]
priorityClassName: high
serviceAccountName: tier
podLabels: {team: streaming}
podAnnotations: {example.com/owner: streaming}
extraEnv:
  - {name: KAFKA_DELEGATION_TOKEN_SECRET_KEY, valueFrom: {secretKeyRef: {name: tokens, key: key}}}
extraVolumes: [{name: tier, emptyDir: {}}]
extraVolumeMounts: [{name: tier, mountPath: /mnt/tier}]

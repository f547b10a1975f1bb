# The values with which test_chart_nodes.py runs a cluster.
tls:
  secret: certificate
auth:
  nodeSecret: node-login
  users:
    - {name: admin, secret: logins, entry: admin, superUser: true}
    - name: shop
      secret: logins
      acls:
        - {producer: true, consumer: true, topics: [shop.], groups: [shop.], prefixed: true}
external:
  type: NodePort
rackFromZone: true
settings:
  data.size: 256MiB
  log.retention.ms: 2592000000
backup:
  claim: backups
  interval: 1s

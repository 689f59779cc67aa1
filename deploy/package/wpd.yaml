# Settings of "wpd serve". "man wpd-serve" describes all of them: the flag --flush-interval
# is the key flush_interval here. To check this file and apply it:
#
#   wpd config show --config /etc/wpd/wpd.yaml
#   systemctl restart wpd
#
# Everyone can read this file. Put secrets into /etc/wpd/environment.

# Where the entries are stored. Choose it before the first start, which binds the data
# directory to the bucket. A directory is only as durable as its disk, and serves one machine.
# Others: s3://NAME?region=REGION, gs://NAME, azblob://NAME. "wpd doctor --bucket URL" tests one.
bucket: file:///var/lib/wpd/objects

# The node's identity, the cluster's metadata and the journals. Never restore it from a copy.
# The service may write only below /var/lib/wpd and /var/cache/wpd. To allow another
# directory, add ReadWritePaths= with "systemctl edit wpd".
data_dir: /var/lib/wpd/node

# The node's name, unique in its cluster. The first start fixes it.
#node_id: n1

# gRPC, and HTTP for metrics and health checks. Addresses other than the loopback require TLS.
listen: 127.0.0.1:7070
http_listen: 127.0.0.1:7073

# Serve the logs at the HTTP port too, below /v1/, and the web console at /ui/.
#http_api: true

# Serve Kafka clients. They connect to the advertised address after their first request.
#kafka_listen: 127.0.0.1:9092
#advertise_kafka_listen: 127.0.0.1:9092

# On cloud storage, choose between latency and cost. By default a node writes to the bucket as
# soon as it can, and a steady trickle of appends then costs hundreds of dollars a month in
# requests. "wpd doctor --bucket URL" ends with the latency and the cost of three budgets on
# your bucket: 0 (no limit), 200 and 50 dollars a month for this node.
#request_budget: 50

# Or set a minimum interval between two writes, which adds up to that much latency.
#flush_interval: 250ms

# TLS and tokens. "wpd cert" makes the certificates. The user wpd must be able to read the files.
#tls_cert: /etc/wpd/n1.crt
#tls_key: /etc/wpd/n1.key
#tls_ca: /etc/wpd/ca.crt
#gossip_key_file: /etc/wpd/gossip.key
#root_token_file: /etc/wpd/root.token
#audit_log: /var/lib/wpd/audit.log
#oidc_issuer: https://login.example.com/realms/shop
#oidc_audience: wpd

# Encrypted logs. "wpd key generate" makes the master key, which the user wpd must be able to read.
# All nodes need the same key store, outside the bucket. Losing either loses those logs.
#key_store: file:///var/lib/wpd/keys
#master_key_file: /etc/wpd/master.key
#encrypt_new_logs: true

# A cluster of three nodes on one bucket. Set "listen" to this node's address too.
#bootstrap_expect: 3
#join: [10.0.0.1:7072, 10.0.0.2:7072, 10.0.0.3:7072]
#raft_listen: 10.0.0.1:7071
#gossip_listen: 10.0.0.1:7072
#zone: a

# A disk cache, for old entries that are read more than once.
#cache_dir: /var/cache/wpd
#cache_dir_size: 10GiB

# The log goes to stderr: "journalctl -u wpd".
#log_level: info
#log_format: json

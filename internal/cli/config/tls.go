package config

import "github.com/wpd-io/wpd/node"

func (s *Settings) tlsGroup() group {
	t := &s.Node.TLS
	t.Mode = node.TLSRequire
	t.MinVersion = "1.3"
	return group{"TLS", "TLS 1.3 for gRPC, HTTP and Raft, and encrypted gossip: see [security.md](../operations/security.md). The node reads the files again when they change.", []*setting{
		{key: "tls_cert", value: text(&t.CertFile, "file", "a PEM file"), unset: "no TLS", help: "The node's certificate, which turns on TLS. Intermediate certificates follow it in the same file."},
		{key: "tls_key", value: text(&t.KeyFile, "file", "a PEM file"), unset: "none", help: "Private key of the node's certificate."},
		{key: "tls_ca", value: text(&t.CAFile, "file", "a PEM file"), unset: "none", help: "Authorities that issue the certificates of nodes and clients. Required with TLS in a cluster."},
		{key: "tls_client_ca", value: text(&t.ClientCAFile, "file", "a PEM file"), unset: "none", help: "Further authorities of clients' certificates, such as a company's. They cannot issue a node's certificate."},
		{key: "tls_mode", value: choice(&t.Mode, node.TLSAccept, node.TLSPrefer, node.TLSRequire), help: "Step in the move of a running cluster to TLS: accept, prefer, then require. Only `require` refuses plain connections and plain gossip. With `accept` the node itself still connects without TLS."},
		{key: "tls_min_version", value: choice(&t.MinVersion, "1.2", "1.3"), help: "Oldest TLS version that clients may use, at the gRPC, HTTP and Kafka listeners. With 1.2, only cipher suites with ECDHE and AES-GCM or ChaCha20 are accepted. Nodes always use 1.3 with each other."},
		{key: "gossip_key_file", value: text(&s.Node.Cluster.GossipKeyFile, "file", "a file with one base64 key on each line"), unset: "none", help: "Keys that encrypt gossip, required with TLS in a cluster. The first key encrypts, and all decrypt."},
	}}
}

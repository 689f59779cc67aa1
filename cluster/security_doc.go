// MERGED Package securitytest holds the tests of whole clusters with TLS and gossip keys.
// It is below package cluster so that the tests can import the Raft and gossip protocols.

package cluster

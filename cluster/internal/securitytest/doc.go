// Package securitytest holds the tests of whole clusters with TLS and gossip keys.
// It lies here so that they can speak Raft's and gossip's protocols.
package securitytest

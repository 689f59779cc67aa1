// Package gossip discovers other nodes with hashicorp/memberlist. Each node publishes a
// Meta with its cluster and its addresses; meta.go has the byte format.
//
// Gossip is not authenticated and decides nothing. Raft decides which nodes are members
// and which are healthy.
package gossip

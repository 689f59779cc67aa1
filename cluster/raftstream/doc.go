// Package raftstream is the raft.StreamLayer of a cluster member. Raft trusts every
// message it receives, so each connection begins with a handshake in which both ends send
// a Hello. A connection reaches raft only if both ends are of the same cluster and each
// end's Verifier accepts the other. hello.go has the byte format.
//
// The handshake keeps out other clusters and stale nodes. It encrypts nothing.
package raftstream

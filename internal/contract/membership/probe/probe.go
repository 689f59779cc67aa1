// Package probe is what nodes ask each other about a third node: whether its ports refuse
// connections, and whether it answers calls. Package cluster decides by the findings, and
// package rpc/peer carries them.
package probe

import (
	"context"
	"errors"
)

// Request asks a node to try another one, at the addresses that its own metadata name.
type Request struct {
	Identity string
	Boot     uint64 // a node that knows another boot finds nothing
	Ping     bool   // make a call instead of dialing the ports
}

// Finding is the answer to a Request.
type Finding struct {
	Refused   bool   // the Raft and gRPC ports both refused a connection; a timeout does not count
	Reached   bool   // the ping was answered
	LastIndex uint64 // of the answering node's Raft log
}

// Client sends a Request to the node that serves gRPC at addr. Released versions answer with an error.
type Client interface {
	Probe(ctx context.Context, addr string, r Request) (Finding, error)
}

// ErrCutOff is why a node takes no logs although it renews its lease.
var ErrCutOff = errors.New("a majority of the voters cannot reach its gRPC port")

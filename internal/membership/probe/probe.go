// Package probe is what nodes ask each other about a third node: whether its ports refuse
// connections, and whether it answers calls. A node can also be asked to check itself. Package
// cluster decides by the findings, and package rpc/peer carries them.
package probe

import (
	"context"
	"errors"
	"time"

	"github.com/wpd-io/wpd/internal/membership/health"
)

// Request asks a node to try another one, at the addresses that its own metadata name.
type Request struct {
	Identity string
	Boot     uint64 // a node that knows another boot finds nothing
	Ping     bool   // make a call instead of dialing the ports
	Silence  bool   // find out whether the node is silent, instead of either

	// Check has the answering node check itself instead, as health.Run does with BucketLimit.
	Check       bool
	BucketLimit time.Duration
}

// Finding is the answer to a Request.
type Finding struct {
	Refused   bool   // the Raft and gRPC ports both refused a connection; a timeout does not count
	Reached   bool   // the ping was answered
	LastIndex uint64 // of the answering node's Raft log
	Silent    bool   // the node sent nothing by Raft and answered no ping, for health.Limits.Ping
	Stalled   bool   // the answering node's Raft log or state machine hangs
	Check     health.Check
}

// Client sends a Request to the node that serves gRPC at addr. Released versions answer with an error.
type Client interface {
	Probe(ctx context.Context, addr string, r Request) (Finding, error)
}

// ErrCutOff is why a node takes no logs although it renews its lease.
var ErrCutOff = errors.New("a majority of the voters cannot reach its gRPC port")

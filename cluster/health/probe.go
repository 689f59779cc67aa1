package health

import (
	"context"
	"errors"
	"time"
)

// ProbeRequest asks a node to try another one, at the addresses that its own metadata name.
type ProbeRequest struct {
	Identity string
	Boot     uint64 // a node that knows another boot finds nothing
	Ping     bool   // make a call instead of dialing the ports
	Silence  bool   // find out whether the node is silent, instead of either

	// Check has the answering node check itself instead, as Run does with BucketLimit.
	Check       bool
	BucketLimit time.Duration
}

// Finding is the answer to a ProbeRequest.
type Finding struct {
	Refused   bool   // the Raft and gRPC ports both refused a connection; a timeout does not count
	Reached   bool   // the ping was answered
	LastIndex uint64 // of the answering node's Raft log
	Silent    bool   // the node sent nothing by Raft and answered no ping, for Limits.Ping
	Stalled   bool   // the answering node's Raft log or state machine hangs
	Check     Check
}

// ProbeClient sends a ProbeRequest to a node.
type ProbeClient interface {
	Probe(ctx context.Context, to Callee, r ProbeRequest) (Finding, error)
}

// ErrCutOff is why a node takes no logs although it renews its lease.
var ErrCutOff = errors.New("a majority of the voters cannot reach its gRPC port")

package cluster

import (
	"context"
	"time"

	"github.com/wpd-io/wpd/cluster/health"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/limits/logbudget"
)

// Peers makes calls to other members. Package node implements it with rpc/peer. Addresses are
// the nodes' advertised gRPC addresses. Every method returns when its ctx ends.
//
// An error that matches ErrNotLeader, ErrBusy, ErrClosed, ErrRefused or ErrUncertain comes
// from the other member. ErrUnreachable means that the call was certainly not sent. After any
// other error it may or may not have arrived.
type Peers interface {
	// Introduce says who makes the calls. Open calls it before any other method.
	Introduce(cluster fragment.ClusterID, identity string)
	// Propose has the leader commit an encoded command. It returns the Raft index at which the
	// state machine applied or refused it.
	Propose(ctx context.Context, to health.Callee, command []byte) (index uint64, err error)
	// Confirm returns a Raft index that covers every command committed before the call.
	Confirm(ctx context.Context, to health.Callee) (index uint64, err error)
	// Renew asks the leader to renew a node's lease.
	Renew(ctx context.Context, to health.Callee, r Renewal) (Renewed, error)
	// Place asks the leader which node should write a log that has no writer.
	Place(ctx context.Context, to health.Callee, log fragment.LogID) (identity string, err error)
	// Join asks the leader to add a node to the group, or to update its address. A refusal is
	// returned in Joined, not as an error.
	Join(ctx context.Context, to health.Callee, r JoinRequest) (Joined, error)
}

// Renewal is a node's request to renew its lease.
type Renewal struct {
	Identity    string
	Boot        uint64
	Incarnation uint64    // the cluster's incarnation in the node's metadata
	Applied     uint64    // raft index that it has applied
	Clock       time.Time // its wall clock when it sent this
	Report      Report
}

// Report is the state and load that a node reports with each renewal.
type Report struct {
	Chains      []ChainReport // the chains that it writes
	Logs        uint64        // the logs attached to them; among very many, only those in use
	BytesPerSec uint64        // the append rate of the last few seconds

	// SteadyBytesPerSec is the traffic of the logs whose rate has been steady. Busiest lists
	// the top 32 of them, in descending order. Only those are moved to balance traffic.
	SteadyBytesPerSec uint64
	Busiest           []LogRate

	// The member fills in the remaining fields.

	Draining  bool          // it must get no logs: it is draining, short of disk space or cut off
	ClockSkew time.Duration // how far its wall clock is ahead of the leader's; 0 if within ClockSkewMax
	// Unready says that it should get logs only if no other node can. It has not called SetReport
	// yet, or has not heard that it is well again.
	Unready bool
	// Suspicion is the cause for which the leader should check it, or 0.
	Suspicion health.Cause
	// BucketFails says that the bucket has answered none of its creates, or reads, for so long that this counts as an outage.
	BucketFails bool
	// LogLimit is the memory that it has for logs.
	LogLimit logbudget.Limit
}

// LogRate is the traffic of one log.
type LogRate struct {
	Log         fragment.LogID
	BytesPerSec uint64
}

// ChainReport says how far a chain is durable.
type ChainReport struct {
	Epoch   fragment.Epoch
	Durable uint64 // objects 0 to Durable are durable
}

// Renewed is the leader's response to a Renewal. A chain that Epochs omits is not renewed,
// because it is being sealed or is about to be.
type Renewed struct {
	Epochs []fragment.Epoch
	Clock  time.Time // the leader's wall clock when it answered
	// Lease is the leader's lease duration; 0 if its version does not send it.
	Lease time.Duration
	// Nodes has, for each node, how long before Clock the leader answered its last renewal.
	Nodes []NodeAge
	// Applied is the leader's applied Raft index; 0 if its version does not send it.
	Applied uint64
	// CutOff says that a majority of the voters cannot reach the node's gRPC port.
	CutOff bool
	// Sick has the leader's verdicts.
	Sick []health.Sick
}

// NodeAge says how long ago the leader answered a node's last renewal.
type NodeAge struct {
	Identity string
	Age      time.Duration
	Takes    bool // the leader may place logs on it; false if the leader's version does not send it
	// LogLimit is that of its Report; zero if the leader's version does not send it.
	LogLimit logbudget.Limit
}

// JoinRequest is a node's request to become a member. Boot and Nonce identify its boot object,
// which the leader reads from the bucket before it adds the node. That detects a bucket that
// is not shared, and an invented identity.
type JoinRequest struct {
	Identity string
	Name     string
	Raft     string // address that it advertises for raft
	Boot     uint64
	Nonce    fragment.Nonce
	// FeatureLevelMax is the highest feature level that it knows.
	FeatureLevelMax uint64
}

// Joined is the leader's response to a JoinRequest.
type Joined struct {
	Refusal Refusal
	Holder  string // RefusalName: the identity that has the name
}

// Refusal says why a node may not join. The numbers are sent on the wire.
type Refusal uint8

// The refusals; 0 means that the node is a member.
const (
	RefusalNone    Refusal = 0
	RefusalRemoved Refusal = 1 // the identity was permanently removed
	RefusalName    Refusal = 2 // another identity has the name
	RefusalBucket  Refusal = 3 // the leader's bucket does not hold the node's boot object
	RefusalLevel   Refusal = 4 // the node does not know the cluster's feature level
)

package metadata

import (
	"context"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/internal/limits/logbudget"
)

// Source is the replicated metadata as this package needs it. Safe for concurrent
// use.
type Source interface {
	// Propose applies a command, or returns the refusal of package fsm. View then shows its result or a later state. An
	// error whose Uncertain method returns true (ErrUncertain of package cluster) means that the command was or may
	// still be applied. Any other error, including the context's, means that nothing was done.
	Propose(ctx context.Context, c *fsmpb.Command) (fsm.Result, error)
	// View calls f with the state that this node has applied, which never goes backwards. f must not keep or change the
	// state.
	View(f func(*fsm.State))
	// FreezeApplied returns the state that View shows, in a form that the caller may keep.
	FreezeApplied() (*fsm.Frozen, error)
	// Changed returns a channel that is closed at the next change of what View
	// shows.
	Changed() <-chan struct{}
	// Applied is the raft index that this node has applied.
	Applied() uint64
	// Confirm returns once View shows everything committed before the call. Concurrent callers share the work.
	Confirm(ctx context.Context) error
	// Grant requests a chain epoch for this boot of this node.
	Grant(ctx context.Context, g fsm.Grant) (fragment.Epoch, error)
	// Renews reports whether another node is renewing its lease, and has an open chain.
	Renews(identity string) bool
	// LeaseHeld says whether this node may start fragments of a chain that was
	// granted to it.
	LeaseHeld(e fragment.Epoch) bool
	// LeaseChanged returns a channel that is closed once the result of LeaseHeld differs from its result at the time of
	// the call.
	LeaseChanged(e fragment.Epoch) <-chan struct{}
	// Ages returns an upper bound of the time since the leader answered a node's last lease renewal, or false if that
	// is unknown. From the call on, View shows everything that was committed at least that long ago.
	Ages(identity string) (time.Duration, bool)
	// MayAttach says why this node must not take logs now, because of its disk or its
	// clock; nil if it may.
	MayAttach() error
	// LogLimit returns the lowest limit for logs among the nodes. It must not be called within View.
	LogLimit() logbudget.NodeLimit
	// CheckRaftIndex returns an error if the object at where was written with
	// metadata that this node's history does not hold.
	CheckRaftIndex(ctx context.Context, where string, boot fragment.Nonce, incarnation, applied uint64) error
	// CheckIncarnation returns an error that matches fs.ErrExist if the metadata was restored or recovered, and the
	// cluster continues without this node. It reads the bucket.
	CheckIncarnation(ctx context.Context) error
}

// Identity says who this node is.
type Identity struct {
	Cluster     fragment.ClusterID
	Incarnation uint64
	Node        string
	Boot        uint64
	Nonce       fragment.Nonce
}

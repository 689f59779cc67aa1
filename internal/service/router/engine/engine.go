// Package engine has the complete interfaces through which the router and the node call a wal.Service. The methods
// of that type return released interfaces, which cannot gain a method. These may change freely.
package engine

import (
	"context"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/contract/importing"
	"github.com/wpd-io/wpd/internal/contract/logservice"
	"github.com/wpd-io/wpd/internal/contract/prefixread"
	"github.com/wpd-io/wpd/internal/contract/topics"
	"github.com/wpd-io/wpd/internal/contract/txn"
	"github.com/wpd-io/wpd/internal/maintenance/gc/timegap"
	"github.com/wpd-io/wpd/internal/maintenance/trash"
	"github.com/wpd-io/wpd/internal/service/streams"
	"github.com/wpd-io/wpd/wal/api"
)

// Calls is one node's logs, by subject.
type Calls struct {
	Imports   importing.Local
	Snapshots logservice.Snapshots
	Streams   Streams
	Topics    topics.Extended
	Trash     Trash
	Checker   txn.Checker
	// ReadPrefix is prefixread.Reader's. incarnation is the router's, which positions must have. routed reads a
	// journal log at its writer node, which has a transaction's marker long before the bucket does.
	ReadPrefix func(ctx context.Context, r prefixread.Request, incarnation uint64, routed txn.ReadFunc) (prefixread.Stream, error)
	// ListCurrent is api.Service.List by metadata that the leader has confirmed. Without the leader it sets TailUnconfirmed
	// on all logs, and fails for an empty page. final says that no writer is to be asked.
	ListCurrent func(ctx context.Context, prefix, after string, limit int) (page []api.LogInfo, final bool, _ error)
	// ListWritten is that of logservice.Reads.
	ListWritten func(ctx context.Context, r logservice.Written) ([]api.LogInfo, error)
	// SetTransactionIDs lets a read name the open transactions that end it.
	SetTransactionIDs func(txn.OpenIDs)
	// UploadChain serves prefixread.Uploader for a chain of this node.
	UploadChain func(ctx context.Context, e fragment.Epoch) error
	// CachedSlice is segment.Cache.Peek of the node's cache.
	CachedSlice func(e fragment.Epoch, n uint64, log fragment.LogID) []fragment.Batch
	// WatchGrowth returns a new agenda.Grown, for one caller.
	WatchGrowth func() func() (logs []fragment.LogID, complete bool)
}

// Streams is the calls of the HTTP API and of conditional appends.
type Streams interface {
	streams.Local

	// CreateAttached is api.Service.Create for a log whose first append follows at once.
	CreateAttached(ctx context.Context, name string, c api.LogConfig) (fragment.LogID, error)
	// Digest returns what streams.Attributes.Content is if the log was created with that digest.
	Digest(ctx context.Context, log fragment.LogID, digest string) (string, error)
}

// Trash is the calls on the trash.
type Trash interface {
	logservice.Trash
	trash.Finisher

	// Gaps and TrimExpired are those of retention.Trash.
	Gaps() *timegap.Watch
	TrimExpired(ctx context.Context, x fsm.Expiry) error
}

// Handle is embedded in wal.Service under an unexported name, for the reason that logservice.Handle gives.
type Handle struct{ calls *Calls }

// NewHandle returns the Handle of c.
func NewHandle(c Calls) Handle { return Handle{&c} }

func (h Handle) held() *Calls { return h.calls }

// Of returns the Calls of a *wal.Service.
func Of(logs interface{ held() *Calls }) *Calls { return logs.held() }

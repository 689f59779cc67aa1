package reading

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/chains"
)

// Writer is what reading needs of this node's writing of one log.
type Writer interface {
	// Load looks up the tail of a log that no other node writes. It returns false if the log's location has
	// changed.
	Load(ctx context.Context, at chains.Location) (done bool, err error)
	// Knows reports whether the tail is known as of the end of an attachment.
	Knows(fragment.Attachment) bool
	// Current updates the tail to what it was at the call, or later. Errors: *api.ElsewhereError.
	Current(ctx context.Context) error
	// Assigned is the next LSN to give out.
	Assigned() fragment.LSN
	// Upload starts the upload of the entries that rest on journals, if some lie before lsn.
	Upload(lsn fragment.LSN)
	// Forget drops the log, which was deleted.
	Forget()
}

// Log is what readers know of one log. The writer publishes to it, and may hold its own lock meanwhile.
type Log struct {
	id     fragment.LogID
	name   string
	key    fragment.KeyID // zero unless it is encrypted
	writer Writer
	asks   rounds[fragment.LSN]
	base   atomic.Pointer[keptBase]          // the last one that was read
	txns   atomic.Pointer[fragment.TxnState] // changed under mu
	holds  atomic.Int32
	walk   atomic.Pointer[rowWalk] // nil unless a caller of Rows is between two extents

	transient bool    // see transient.go
	fetched   []fetch // the slices that a transient log was made with, in order

	mu      sync.Mutex
	chain   *chains.Chain // of this node, which the log is attached to; nil: none
	deleted bool
	evicted bool
	durable fragment.LSN     // durable tail
	end     fragment.LSN     // the tail at which the log was closed; 0: no close is known
	recent  []fragment.Batch // committed and not uploaded; they end at durable
	moved   chan struct{}    // closed and replaced whenever a follower may go on
	wakers  map[Waker]struct{}
	source  tailSource // where durable comes from while chain is nil
	current time.Time  // the latest time at which durable was certainly the true tail

	uploadedTxns *fragment.TxnState
	orphans      *orphanCheck // the last one; nil: none
	pages        *recentPages // nil until a read has a bound
}

// NewLog returns a log whose tail is not known yet.
func NewLog(m *fsm.Log, w Writer) *Log {
	return &Log{id: m.ID, name: m.Name, key: m.Config.Key, writer: w, moved: make(chan struct{})}
}

// SetChain says which chain of this node the log is attached to; nil: none. The entries that were
// not uploaded are then in the bucket, or lost.
func (l *Log) SetChain(c *chains.Chain) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.chain, l.recent = c, nil
}

func (l *Log) home() *chains.Chain {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.chain
}

// SetDeleted ends all reads of the log.
func (l *Log) SetDeleted() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.deleted, l.chain, l.recent = true, nil, nil
	l.wakeLocked()
}

// Deleted reports whether SetDeleted was called.
func (l *Log) Deleted() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.deleted
}

// PublishCommitted shows readers batches that rest on journals, and end at a tail.
func (l *Log) PublishCommitted(batches []fragment.Batch, tail fragment.LSN) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.recent, l.durable = append(l.recent, batches...), tail
	l.wakeLocked()
}

// PublishUploaded tells readers that the bucket has the entries before end.
func (l *Log) PublishUploaded(end fragment.LSN) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.durable = max(l.durable, end)
	if l.recent = slices.Delete(l.recent, 0, l.recentAt(end)); len(l.recent) == 0 {
		l.recent = nil
	}
	l.wakeLocked()
}

// Watch returns the durable tail as this node knows it, and a channel that is closed when that may
// have changed.
func (l *Log) Watch() (fragment.LSN, <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.durable, l.moved
}

// Durable is Tail for a caller to whom a deletion does not matter.
func (l *Log) Durable() fragment.LSN {
	tail, _ := l.Watch()
	return tail
}

// Tail returns the durable tail as this node knows it.
func (l *Log) Tail() (fragment.LSN, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.deleted {
		return 0, fmt.Errorf("log %d: %w", l.id, api.ErrDeleted)
	}
	return l.durable, nil
}

// tailBy returns the durable tail, raised to the trim point in the metadata. Trimmed entries were durable,
// and this node may learn of the trim first.
func (l *Log) tailBy(m *fsm.Log) fragment.LSN {
	l.mu.Lock()
	defer l.mu.Unlock()
	return max(l.durable, m.OwnFirst())
}

// Wake makes all readers that wait for the log check it again.
func (l *Log) Wake() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.wakeLocked()
}

func (l *Log) wakeLocked() {
	l.notifyLocked()
	close(l.moved)
	l.moved = make(chan struct{})
}

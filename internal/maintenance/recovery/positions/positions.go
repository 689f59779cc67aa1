// Package positions keeps stored positions, such as cursors, within what a recovery kept.
//
// A backup may hold a position that is newer than its copy of the log. The recovered log gives
// the missing LSNs to new entries, and a consumer that resumed there would skip them.
//
// A recovery runs offline and cannot append, so a kind of position that is stored in an internal
// log takes part in two places:
//
//   - It gives the recovery a [Lister]. The report then names the positions beyond their log's end.
//   - Before it serves what it has loaded, it asks [Find] whether a recovery came after its last
//     entry. If so, it lowers each position to [Recovery.Limit], in the next entry that it appends.
//
// The metadata tell where each recovery left a log (fsm.State.EndAfter), so the result is
// the same however much was appended to the logs since, and after further recoveries.
package positions

import (
	"context"
	"fmt"
	"iter"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/txn"
)

// Position is an LSN that is stored about a log.
type Position struct {
	Kind, Name string // for example "cursor" and "billing"
	Log        fragment.LogID
	LSN        fragment.LSN
	Committed  fragment.Micros  // when a consumer stored it; 0 for a hold
	Pending    fragment.OpenTxn // the open transaction that has stored it; LSN is then 0
}

// TransactionalID is what a recovery's report needs to know of one.
type TransactionalID struct {
	Name     string
	Producer int64
	Last     txn.Decision
	// Participants include the logs of the open transaction, and those that may lack the marker of Last.
	// It is a pointer because released code may compare the struct. nil: there are none.
	Participants *[]fragment.LogID
}

// TransactionLister returns all stored transactional ids.
type TransactionLister func(context.Context, Offline) ([]TransactionalID, error)

// Entry is an entry of an internal log.
type Entry struct {
	LSN  fragment.LSN
	Data []byte
}

// Offline is the logs as a recovery leaves them.
type Offline interface {
	LogByName(name string) (*fsm.Log, bool)
	// End returns the LSN that the log's next entry gets, or 0 if damage hides it.
	End(ctx context.Context, l *fsm.Log) (fragment.LSN, error)
	// Read yields the entries from an LSN on that are neither trimmed nor lost.
	Read(ctx context.Context, l *fsm.Log, from fragment.LSN) iter.Seq2[Entry, error]
}

// Lister returns all stored positions of one kind.
type Lister func(context.Context, Offline) ([]Position, error)

// Cluster is what a running node knows.
type Cluster struct {
	View    func(func(*fsm.State))
	Confirm func(context.Context) error // makes View show all that was committed before the call
	Tail    func(context.Context, fragment.LogID, api.Level) (fragment.LSN, time.Duration, error)
}

// Recovery is the first recovery after some positions were stored. Not safe for concurrent use.
type Recovery struct {
	cluster Cluster
	before  uint64                          // the incarnation that it ended
	ends    map[fragment.LogID]fragment.LSN // so a caller that runs out of time still makes progress
}

// Find returns the first recovery after a durable entry of an internal log was appended, or nil
// if there was none. It passes over the conversions in h.
func Find(ctx context.Context, c Cluster, h History, log fragment.LogID, lsn fragment.LSN) (*Recovery, error) {
	for confirmed := false; ; confirmed = true {
		var wrote, now uint64
		c.View(func(s *fsm.State) {
			now = s.Cluster().Incarnation
			if l, ok := s.Log(log); ok {
				if x, ok := l.ExtentAt(lsn); ok {
					wrote = incarnationOf(s, x.Epoch)
				}
			}
		})
		ended := h.lastBeforeRecovery(wrote)
		neverRecovered := h.lastBeforeRecovery(1) == now
		switch {
		case neverRecovered || ended == now:
			return nil, nil
		case !confirmed: // this node may not know the entry's extent yet
			if err := c.Confirm(ctx); err != nil {
				return nil, err
			}
		case wrote == 0: // the entry is trimmed, so a newer one has replaced it
			return nil, nil
		default:
			return After(c, ended), nil
		}
	}
}

// After returns the recovery that ended an earlier incarnation.
func After(c Cluster, incarnation uint64) *Recovery {
	return &Recovery{cluster: c, before: incarnation, ends: map[fragment.LogID]fragment.LSN{}}
}

func incarnationOf(s *fsm.State, e fragment.Epoch) uint64 {
	if c, ok := s.Chain(e); ok {
		return c.Incarnation
	}
	return 0
}

// Limit returns lsn, or the end that the recovery left the log with if that is lower.
func (r *Recovery) Limit(ctx context.Context, log fragment.LogID, lsn fragment.LSN) (fragment.LSN, error) {
	if end, ok := r.ends[log]; ok {
		return min(lsn, end), nil
	}
	end, exists := r.continuedAt(log)
	if !exists {
		return lsn, nil
	}
	if end == 0 {
		tail, _, err := r.cluster.Tail(ctx, log, api.Level{Linearizable: true})
		if err == nil {
			err = r.cluster.Confirm(ctx)
		}
		// The tail counts only if the log still has no new extent after it was read.
		switch end, exists = r.continuedAt(log); {
		case !exists:
			return lsn, nil
		case err != nil:
			return lsn, fmt.Errorf("find the end of log %d after the recovery: %w", log, err)
		case end == 0:
			end = tail
		}
	}
	r.ends[log] = end
	return min(lsn, end), nil
}

// ErrTooOld means that a position is from before a recovery, and that the metadata no longer tell
// whether that recovery kept the entries before it. It is api.ErrInvalid too.
var ErrTooOld = fmt.Errorf("%w: the position is from before a recovery of the cluster, and can no longer be checked: read the log from its start", api.ErrInvalid)

// Check refuses a client's position unless the recovery kept all entries before it.
// Errors: *api.BeyondTailError; ErrTooOld; those of the cluster.
func (r *Recovery) Check(ctx context.Context, log fragment.LogID, next fragment.LSN) error {
	kept, err := r.Limit(ctx, log, next)
	if err != nil {
		return err
	}
	uncertain := false
	r.cluster.View(func(s *fsm.State) {
		if l, ok := s.Log(log); ok {
			_, exact := s.EndAfter(l, r.before)
			uncertain = !exact && next > l.Start() // a read from the start skips nothing
		}
	})
	switch {
	case uncertain:
		return ErrTooOld
	case kept < next:
		return &api.BeyondTailError{LSN: next, Tail: kept, Restored: true}
	}
	return nil
}

// continuedAt returns where a log went on after the recovery, or an upper bound of that. It is 0 if
// the log has not gone on.
func (r *Recovery) continuedAt(log fragment.LogID) (first fragment.LSN, exists bool) {
	r.cluster.View(func(s *fsm.State) {
		var l *fsm.Log
		if l, exists = s.Log(log); exists {
			first, _ = s.EndAfter(l, r.before)
		}
	})
	return first, exists
}

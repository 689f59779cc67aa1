package shardlog

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/topics"
)

// TermTable is a table that stores the number of its coordinator's term in each entry.
//
// Its Lost method must set the number to 0. The running coordinator is then fenced, and cannot go on
// answering from changes that the table has lost.
type TermTable interface {
	Table
	// Term returns the number of the stored term; 0: none.
	Term() uint64
	// SetTerm must count as a change even if the number stays the same, so that the round writes an entry.
	SetTerm(uint64)
}

// Numbering is how terms get their numbers. It is part of a table's stored format: nodes with different
// numberings cannot share a table.
type Numbering int

const (
	// RandomTerms gives each term a random number. Such numbers have no order, so a node that was paused
	// while it began a term may store it over its successor's. The successor is then fenced, and loads
	// the table again. That is safe only for a coordinator that stores what it promises before it answers.
	RandomTerms Numbering = iota
	// AttachmentTerms numbers a term by the attachment under which its node writes the log, and never
	// stores a lower number over a higher one. So once a term is stored, only its node changes the table
	// for as long as the attachment lasts, and the coordinator may answer from memory after Term.Confirm.
	//
	// A recovery may give out lower attachments again, so the table's SetBack must set the number to 0.
	AttachmentTerms
)

// Term is the time for which one Coordinator serves a shard. It lies within one attachment of the shard's
// log, because another node may have been the coordinator between two of them. It ends when:
//
//   - the attachment ends, or the node's lease expires;
//   - Fence finds another number in the table;
//   - the term cannot be stored, or the set is closed;
//   - the coordinator calls End, for example after a write whose outcome it does not know.
//
// A node may then begin another term under the same attachment. Safe for concurrent use.
type Term struct {
	shard          *Shard
	attachment     fragment.Attachment
	numbering      Numbering
	number         uint64
	notCoordinator error

	ctx    context.Context
	end    context.CancelCauseFunc
	loaded chan struct{}
}

func newTerm(sh *Shard, a fragment.Attachment, numbering Numbering, notCoordinator error) *Term {
	t := &Term{shard: sh, attachment: a, numbering: numbering, notCoordinator: notCoordinator, loaded: make(chan struct{})}
	t.ctx, t.end = context.WithCancelCause(sh.set.ctx)
	switch numbering {
	case RandomTerms:
		t.number = rand.Uint64() | 1 // never 0
	case AttachmentTerms:
		t.number = uint64(a)
	}
	return t
}

// Shard returns the shard that the term's coordinator serves.
func (t *Term) Shard() *Shard { return t.shard }

// Context ends with the term. Its cause is the error that has ended the term.
func (t *Term) Context() context.Context { return t.ctx }

// Loaded is closed when the term is durable and the coordinator has loaded the table. It stays open if that fails.
func (t *Term) Loaded() <-chan struct{} { return t.loaded }

// End ends the term, unless it has ended.
func (t *Term) End(cause error) { t.end(cause) }

// Err returns nil while the term lasts. Afterwards it returns CoordinatorConfig.NotCoordinator, with the text of the cause.
func (t *Term) Err() error {
	cause := context.Cause(t.ctx)
	if cause == nil || errors.Is(cause, t.notCoordinator) {
		return cause
	}
	return fmt.Errorf("%w: %v", t.notCoordinator, cause)
}

// Fence must be the first step of each call that the coordinator makes on its shard. Unless the table
// belongs to this term, it ends the term and returns CoordinatorConfig.NotCoordinator.
func (t *Term) Fence(table TermTable) error {
	replaced := table.Term() != t.number
	if t.numbering == AttachmentTerms && t.ctx.Err() != nil {
		replaced = true // the number in the table may be that of this node's next term
	}
	if replaced {
		t.End(t.notCoordinator)
		return t.notCoordinator
	}
	return nil
}

// Confirm updates this node's metadata from the cluster's leader, and returns nil if the term still lasted
// when Confirm was called. It stores nothing.
// Errors: that of Err; api.ErrUnavailable.
func (t *Term) Confirm(ctx context.Context) error {
	if err := t.shard.set.Confirm(ctx); err != nil {
		return err
	}
	if !t.attached() {
		t.End(t.notCoordinator)
	}
	return t.Err()
}

// attached reports whether this node still writes the log under the term's attachment, as far as it knows.
func (t *Term) attached() bool { return t.shard.writtenUnder(t.attachment) }

// run takes a coordinator through its term.
func (t *Term) run(c Coordinator, watchers Watchers) {
	err := t.begin(c)
	if err == nil {
		close(t.loaded)
		err = t.watch(watchers.Watch())
	}
	t.End(err)
	c.Stop()
}

// begin stores the term, and lets the coordinator load the table as of that entry. A write of an earlier term
// may still be on its way. The entry takes the LSN that this write expects, so the write fails.
func (t *Term) begin(c Coordinator) error {
	// A node with old metadata must not take a former attachment for its own.
	if err := t.shard.set.Confirm(t.ctx); err != nil {
		return err
	}
	t.shard.configureDurability(t.ctx, t.attachment)
	start, err := Do(t.ctx, t.shard, true, func(_ context.Context, table TermTable) (func(), error) {
		superseded := t.numbering == AttachmentTerms && table.Term() > t.number
		if superseded || !t.attached() {
			return nil, t.notCoordinator
		}
		table.SetTerm(t.number)
		return c.Load(table), nil
	})
	if err != nil {
		return err
	}
	start()
	return nil
}

// watch returns when the attachment ends or the node's lease expires, and run then ends the term. Without the
// check of the lease, a node that is cut off from the cluster would stay coordinator for ever. It closes w.
func (t *Term) watch(w topics.Watcher) error {
	defer w.Close()
	for {
		if _, err := w.Bounds(t.ctx, t.shard.Log); err != nil {
			return fmt.Errorf("%w: %v", t.notCoordinator, err)
		}
		if !t.attached() {
			return t.notCoordinator
		}
		select {
		case <-w.Changed():
		case <-t.ctx.Done():
			return api.ErrClosed
		}
	}
}

package metalog

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/wpd-io/wpd/blobstore/requestbudget"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/internal/base/errs"
)

// ErrSuperseded means that another instance has taken the bucket over, or is about to.
var ErrSuperseded = errors.New("a newer instance has taken over the bucket")

// recordBytes is where an owner ends a record, although more commands wait.
const recordBytes = 1 << 20

// Machine holds the metadata that a log leads to.
type Machine interface {
	// Apply applies the commands of a record in one step, so that no checkpoint ends inside a record.
	Apply(r *Record) []Outcome
	// Replace sets newer metadata. Only a Follower calls it.
	Replace(s *fsm.State)
	// Copy returns the metadata as they are now, as fsm.Frozen.Copy does.
	Copy() *fsm.State
}

// Outcome is what became of a command.
type Outcome struct {
	Index  uint64
	Result fsm.Result
	// Err means that the command was not applied here, although it may be committed.
	Err error
}

// Owner appends to the log. Safe for concurrent use.
type Owner struct {
	store   checkpoint.Store
	machine Machine
	nonce   fragment.Nonce
	cluster fragment.ClusterID
	stopKey string
	budget  *requestbudget.Budget // may be nil

	records atomic.Uint64 // that it has created
	due     atomic.Uint64 // see CheckpointDue

	// turn is held from the start of a create until its record is applied. It is a channel, so
	// that a wait can be given up.
	turn chan struct{}
	next checkpoint.ID // guarded by turn
	// recordsAtDue is what records was when due was last set. Guarded by turn.
	recordsAtDue uint64
	reservation  requestbudget.Reservation // of the next record; guarded by turn

	mu    sync.Mutex
	queue []*proposal
	err   error // why it commits nothing more
}

type proposal struct {
	command []byte
	paced   bool // see isPaced
	outcome chan Outcome
}

// NewOwner continues the log after Fence has returned s for that nonce. The machine must hold s. budget may be nil.
func NewOwner(store checkpoint.Store, m Machine, nonce fragment.Nonce, s *fsm.State, budget *requestbudget.Budget) *Owner {
	o := &Owner{
		store: store, machine: m, nonce: nonce, cluster: s.Cluster().ID, next: after(s), budget: budget,
		stopKey: stopKey(s.Cluster().Incarnation, NodeOf(s).Boot),
		turn:    make(chan struct{}, 1),
	}
	o.due.Store(s.AppliedIndex())
	return o
}

// Propose commits and applies a command. Commands that wait at the same time share a record.
// A paced command waits for the budget, unless another command's record takes it along.
//
// ctx must be the same for all calls, and last as long as the owner: a create that is given up
// leaves the next key unknown. After that, and after ErrSuperseded, every call fails.
func (o *Owner) Propose(ctx context.Context, command []byte) Outcome {
	p := &proposal{command: command, outcome: make(chan Outcome, 1)}
	p.paced = o.budget != nil && isPaced(command)
	o.mu.Lock()
	o.queue = append(o.queue, p)
	o.mu.Unlock()
	for {
		select {
		case outcome := <-p.outcome:
			return outcome
		case o.turn <- struct{}{}:
		}
		wait := o.commitIfDue(ctx, p)
		<-o.turn
		if wait <= 0 {
			continue
		}
		select { // without the turn, which Confirm and other commands need
		case outcome := <-p.outcome:
			return outcome
		case <-time.After(wait):
		case <-ctx.Done():
		}
	}
}

// commitIfDue commits the next record, unless p is answered or has to wait for the budget. It returns how long that
// wait is. The caller holds the turn.
func (o *Owner) commitIfDue(ctx context.Context, p *proposal) (wait time.Duration) {
	if len(p.outcome) > 0 {
		return 0
	}
	if p.paced && ctx.Err() == nil {
		wait = o.budget.RecordWait(&o.reservation)
	}
	if wait > 0 {
		return wait
	}
	proposals := o.dequeue()
	if slices.ContainsFunc(proposals, func(p *proposal) bool { return p.paced }) {
		o.budget.SpendOnRecord(&o.reservation)
	}
	o.commit(ctx, proposals)
	return 0
}

// dequeue takes the proposals for the next record.
func (o *Owner) dequeue() []*proposal {
	o.mu.Lock()
	defer o.mu.Unlock()
	n, bytes := 0, 0
	for n < len(o.queue) && bytes < recordBytes {
		bytes += len(o.queue[n].command)
		n++
	}
	taken := o.queue[:n]
	o.queue = o.queue[n:]
	return taken
}

// commit answers some proposals. The caller holds the turn.
func (o *Owner) commit(ctx context.Context, proposals []*proposal) {
	r := &Record{Head: Head{ID: o.next, Nonce: o.nonce, Cluster: o.cluster}}
	for _, p := range proposals {
		r.Commands = append(r.Commands, p.command)
	}
	if err := o.create(ctx, r); err != nil {
		for _, p := range proposals {
			p.outcome <- Outcome{Err: err}
		}
		return
	}
	o.next = r.next()
	outcomes := o.machine.Apply(r)
	if err := outcomes[len(outcomes)-1].Err; err != nil { // the machine has stopped, so nothing may be confirmed
		_ = o.end(err) // the proposals get it as their outcome
	}
	o.countRecord()
	for i, p := range proposals {
		p.outcome <- outcomes[i]
	}
}

// countRecord asks for a checkpoint once the replay of the records would be a notable part of a start. The caller holds the turn.
func (o *Owner) countRecord() {
	records := o.records.Add(1)
	if records%CheckpointEvery != 0 {
		return
	}
	logs := uint64(o.machine.Copy().LogCount())
	applied := o.next.Index - 1
	manyRecords := records-o.recordsAtDue >= logs/logsPerRecord
	manyCommands := applied-o.due.Load() >= logs/logsPerCommand
	if manyRecords || manyCommands {
		o.recordsAtDue = records
		o.due.Store(applied)
	}
}

// create stores a record. Even another object at its key leaves the outcome unknown: an attempt
// may have succeeded, and the record may since have been collected and replaced by a stray fence.
func (o *Owner) create(ctx context.Context, r *Record) error {
	if err := o.Err(); err != nil {
		return err
	}
	err := o.store.Create(ctx, Key(r.ID), r.Encode())
	if errors.Is(err, fs.ErrExist) {
		return o.end(fmt.Errorf("%w (%s)", ErrSuperseded, Key(r.ID)))
	}
	if err != nil {
		return o.end(fmt.Errorf("create %s: %w", Key(r.ID), err))
	}
	return nil
}

// Confirm returns nil if this instance was the owner at some moment during the call. The machine
// then has all that was committed before the call. It reads one object. Errors: those of Err, the
// store's.
func (o *Owner) Confirm(ctx context.Context) error {
	// The key of a create in flight proves nothing: it may be free because the record was stored,
	// read by a successor, and collected.
	select {
	case o.turn <- struct{}{}:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	next := o.next
	<-o.turn
	if err := o.Err(); err != nil {
		return err
	}
	b, _, err := o.store.ReadRange(ctx, Key(next), 0, HeadLen)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return errs.Object("read", Key(next), err)
	}
	head, err := DecodeHead(Key(next), b)
	if err != nil {
		return err // a proxy may have answered in place of the store
	}
	if head.Fence || head.Nonce != o.nonce {
		return o.end(fmt.Errorf("%w (%s)", ErrSuperseded, Key(next)))
	}
	return nil // this owner has created that record during the call
}

// CheckStopRequest ends the owner with ErrSuperseded if a starting instance has asked for that.
// Call it a few times a second while Records rises.
func (o *Owner) CheckStopRequest(ctx context.Context) error {
	b, _, err := o.store.ReadRange(ctx, o.stopKey, 0, int64(len(stopRequest)))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return errs.Object("read", o.stopKey, err)
	case string(b) != stopRequest:
		return corrupt(o.stopKey, "it is not a stop request")
	}
	return o.end(fmt.Errorf("%w (%s)", ErrSuperseded, o.stopKey))
}

// Records returns how many records the owner has created.
func (o *Owner) Records() uint64 { return o.records.Load() }

// CheckpointDue returns an applied index that a checkpoint should soon reach, so that the next
// start has few records to read. It is that of the fence at first.
func (o *Owner) CheckpointDue() uint64 { return o.due.Load() }

// Err says why the owner commits nothing more; nil while it does.
func (o *Owner) Err() error {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.err
}

// end stops the owner, and returns the first cause.
func (o *Owner) end(cause error) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.err == nil {
		o.err = cause
	}
	return o.err
}

package wal

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/catalog"
	"github.com/wpd-io/wpd/wal/chains"
	"github.com/wpd-io/wpd/wal/producers"
	"github.com/wpd-io/wpd/wal/reading"
	"github.com/wpd-io/wpd/wal/txn"
)

// log is one log as this node writes and reads it.
type log struct {
	id     fragment.LogID
	name   string
	deep   bool           // it was atDepthLimit when this node loaded it
	keyID  fragment.KeyID // zero unless it is encrypted
	forkAt fragment.LSN   // 1 unless it is a fork
	read   *reading.Log   // has the durable tail; while chain is set, that changes only under mu
	used   atomic.Bool    // it was acquired since the last sweep

	// gate is held for every change of the log's state other than an append: loading, attaching, detaching, and opening an
	// exclusive writer. Appends wait for it only when they must; see blocked.
	gate gate

	mu           sync.Mutex
	limits       fragment.Limits
	version      uint64 // of the configuration that limits come from
	wantsJournal bool   // the configuration asks for journal durability
	deleted      bool
	loaded       bool                // the fields below hold the log's current or last known state
	seen         fragment.Attachment // of the last extent when it was loaded
	empty        bool                // the chain of that extent holds nothing of the log
	// chain is the chain of this node that the log is attached to, even while it is being sealed. If it is nil, assigned ==
	// durable.
	chain      *chains.Chain
	attachment fragment.Attachment
	generation fragment.Generation // 0: it never was exclusive
	term64     uint64              // as in fsm.Log
	recorded   uint64              // the term in the attach record of the current attachment
	released   bool                // ordinary writers share the generation
	assigned   fragment.LSN        // the next LSN to give out; durable <= assigned
	time       fragment.Micros     // of the last batch
	last       uint64              // the last fragment of chain that holds a batch or state of the log
	// entering holds appends back until the bucket has the log's attach record. A recovery
	// from the bucket alone then knows every log that may have lost entries.
	entering    bool
	producers   producers.Table
	protocols   producers.ProtocolState // of streams, Kafka producers and transactions
	tickets     txn.Tickets
	recordTimes fragment.TimeSteps // the next attachment begins with them
	ttl         ttlState
	imports     importState
	cipher      logCipher
	blocked     chan struct{} // while not nil, appends wait until it is closed
	handovers   uint64        // counts how often the log was handed over to another node
	tended      time.Time     // when upkeep last started a task for the log
	load        meter
	accepted    struct{ entries, bytes uint64 }

	producerExpiry fragment.Micros // from the configuration; 0: never
	codec          fragment.Codec  // from the configuration, for the batches that have no codec of their own
	lastFence      uint64          // the last fragment of chain that raises a producer's epoch or deletes a producer
}

func newLog(s *Service, m *fsm.Log) *log {
	l := &log{
		id: m.ID, name: m.Name, limits: limitsOf(m.Config), version: m.ConfigVersion, wantsJournal: m.Journaled(),
		producerExpiry: m.Config.ProducerExpiry, keyID: m.Config.Key, gate: newGate(), deep: atDepthLimit(m),
		codec: catalog.EntryCodec(m), forkAt: m.Fork.Start(),
	}
	l.imports.apply(m)
	l.read = reading.NewLog(m, logWriter{s, l})
	if m.Fork != nil {
		l.time = m.Fork.Time // times never decrease, across the fork point too
	}
	return l
}

// release ends the use of a log that logTable.acquire has returned.
func (l *log) release() { l.read.Release() }

// gate is a mutex whose lock can be cancelled, because its holder may wait for the store. Any goroutine may unlock it.
// The channel has a token while it is unlocked.
type gate chan struct{}

func newGate() gate {
	g := make(gate, 1)
	g.unlock()
	return g
}

func (g gate) lock(ctx context.Context) error {
	select {
	case _, open := <-g:
		if !open {
			return reading.ErrEvicted
		}
		return nil
	case <-ctx.Done():
		return fmt.Errorf("%w: the log is being attached, handed over, or opened for an exclusive writer: %w", api.ErrUnavailable, ctx.Err())
	}
}

func (g gate) tryLock() bool {
	select {
	case _, open := <-g:
		return open
	default:
		return false
	}
}

func (g gate) unlock() { g <- struct{}{} }

// close makes every later lock fail, so that an evicted log is never loaded or attached. The caller holds the gate.
func (g gate) close() { close(g) }

func limitsOf(c fsm.LogConfig) fragment.Limits {
	return fragment.Limits{EntryBytesMax: int(c.EntryBytesMax)}
}

// configureLocked applies a log's configuration, unless a later version is already applied.
func (l *log) configureLocked(m *fsm.Log) {
	if m.ConfigVersion < l.version {
		return
	}
	l.imports.apply(m)
	if l.wantsJournal != m.Journaled() {
		l.tended = time.Time{} // let upkeep move it at once
	}
	if m.ConfigVersion != l.version {
		l.codec = catalog.EntryCodec(m)
	}
	l.version, l.limits, l.wantsJournal = m.ConfigVersion, limitsOf(m.Config), m.Journaled()
	l.producerExpiry = m.Config.ProducerExpiry
}

// currentChain returns the chain of this node that the log is attached to, or nil.
func (l *log) currentChain() *chains.Chain {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.chain
}

// latest returns the last fragment that holds a batch or state of the log.
func (l *log) latest() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.last
}

// handoverCount returns how often the log was handed over. A call notes it at its start and passes it to checkNoHandover,
// so that it does not attach the log here again after a handover.
func (l *log) handoverCount() (handovers uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.handovers
}

// checkNoHandover returns an error if the log was handed over since handoverCount returned the given value.
func (l *log) checkNoHandover(handovers uint64) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.handovers != handovers {
		return fmt.Errorf("log %q was handed over to another node: %w", l.name, api.ErrMoved)
	}
	return nil
}

// blockAppends makes appends wait until unblockAppends.
func (l *log) blockAppends() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.blocked = make(chan struct{})
}

func (l *log) isBlocked() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.blocked != nil
}

func (l *log) unblockAppends() {
	l.mu.Lock()
	defer l.mu.Unlock()
	close(l.blocked)
	l.blocked = nil
}

// detached records that the log's attachment has ended with all its batches durable. The loaded state stays valid until
// another node attaches the log.
func (l *log) detached() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.chain == nil {
		return // deleted
	}
	l.chain.Logs.Add(-1)
	l.loaded, l.seen, l.empty = true, l.attachment, false
	l.chain, l.attachment = nil, 0
	l.read.SetChain(nil)
}

// Limits returns the limits for a log's batches, from this node's metadata alone. An unknown log gets the largest limits,
// because another node may have created it; Append checks again. Errors: ErrDeleted, ErrClosed.
func (s *Service) Limits(id fragment.LogID) (fragment.Limits, error) {
	m, err := s.logs.metadataHere(id)
	if notKnownYet(err) {
		return fragment.Limits{EntryBytesMax: fragment.EntryBytesMax}, nil
	}
	if err != nil {
		return fragment.Limits{}, err
	}
	return limitsOf(m.Config), nil
}

package shardlog

import (
	"context"
	"encoding/binary"
	"errors"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/topics"
)

var errNotCoordinator = errors.New("not the coordinator")

// termText is a text whose entries end in the number of a term.
type termText struct {
	text
	term, storedTerm uint64
	termChanges      int
}

func (t *termText) Term() uint64 { return t.term }
func (t *termText) Changes() int { return t.text.Changes() + t.termChanges }
func (t *termText) Lost(uint64)  { t.term, t.storedTerm = 0, 0 }

func (t *termText) SetTerm(term uint64) {
	t.term = term
	t.termChanges++
}

func (t *termText) Pending() ([]byte, fragment.LSN) {
	entry, base := t.text.Pending()
	return binary.BigEndian.AppendUint64(entry, t.term), base
}

func (t *termText) Replay(lsn fragment.LSN, entry []byte) (fragment.LSN, error) {
	end := len(entry) - 8
	t.term = binary.BigEndian.Uint64(entry[end:])
	t.storedTerm = t.term
	return t.text.Replay(lsn, entry[:end])
}

func (t *termText) Settle(stored bool) {
	if stored {
		t.storedTerm = t.term
	}
	t.term = t.storedTerm
	t.termChanges = 0
	t.text.Settle(stored)
}

// recorder is a coordinator that records what it is told.
type recorder struct {
	*Term
	started []string // the text of each start
	stops   int
}

func (s *recorder) Load(t TermTable) func() {
	loaded := t.(*termText).stored
	return func() { s.started = append(s.started, loaded) }
}

func (s *recorder) Stop() { s.stops++ }

// startAdding is not bound to the term's context, so only Fence can stop it.
func (s *recorder) startAdding(more string) (wait func() (uint64, error)) {
	defer synctest.Wait()
	return Start(context.Background(), s.Shard(), true, func(_ context.Context, t *termText) (term uint64, _ error) {
		if err := s.Fence(t); err != nil {
			return 0, err
		}
		t.added += more
		return t.Term(), nil
	})
}

func (s *recorder) add(more string) error {
	_, err := s.startAdding(more)()
	return err
}

// peer is a node with its own copy of the metadata, which follows the world's only in Confirm and notice.
type peer struct {
	Meta
	topics.Watcher
	w       *world
	name    string
	all     *Coordinators[*recorder]
	changed chan struct{}

	paused   bool  // Confirm was answered before the world's last changes
	noLeader error // of Confirm
	noLease  error // of Bounds

	mu      sync.Mutex
	state   *fsm.State
	applied int
}

func (w *world) peer(name string, numbering Numbering) *peer {
	p := &peer{w: w, name: name, state: fsm.New(), changed: make(chan struct{}, 1)}
	p.catchUp()
	set := New(w.t.Context(), Config{
		Noun: "text", Meta: p, Logs: w, NewTable: func() Table { return &termText{} }, Logger: slog.New(slog.DiscardHandler),
	})
	w.t.Cleanup(set.Close)
	p.all = NewCoordinators(set, CoordinatorConfig[*recorder]{
		Numbering: numbering, NotCoordinator: errNotCoordinator, Watchers: p,
		New: func(_ int, term *Term) *recorder { return &recorder{Term: term} },
	})
	return p
}

func (p *peer) catchUp() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, c := range p.w.commands[p.applied:] {
		p.applied++
		_, err := p.state.Apply(uint64(p.applied), c)
		require.NoError(p.w.t, err)
	}
}

// notice brings the metadata up to date, and wakes the watcher.
func (p *peer) notice() {
	p.catchUp()
	p.changed <- struct{}{}
	synctest.Wait()
}

// coordinator returns the node's coordinator once that has done all that it can.
func (p *peer) coordinator() *recorder {
	p.w.t.Helper()
	s, err := p.all.Get(p.w.t.Context(), 0, shardID)
	require.NoError(p.w.t, err)
	synctest.Wait()
	return s
}

func (p *peer) View(f func(*fsm.State)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	f(p.state)
}

func (p *peer) Confirm(context.Context) error {
	if p.noLeader == nil && !p.paused {
		p.catchUp()
	}
	return p.noLeader
}

func (p *peer) Identity() string         { return p.name }
func (p *peer) Watch() topics.Watcher    { return p }
func (p *peer) Changed() <-chan struct{} { return p.changed }
func (p *peer) Close()                   {}

func (p *peer) Bounds(context.Context, fragment.LogID) (topics.Bounds, error) {
	return topics.Bounds{}, p.noLease
}

// inBothNumberings runs a test in a world in which the node "a" writes the shard's log.
func inBothNumberings(t *testing.T, test func(t *testing.T, w *world, numbering Numbering)) {
	for name, numbering := range map[string]Numbering{"random": RandomTerms, "attachment": AttachmentTerms} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				w.move("a")
				test(t, w, numbering)
			})
		})
	}
}

func isLoaded(s *recorder) bool {
	select {
	case <-s.Loaded():
		return true
	default:
		return false
	}
}

// requireServing checks that a coordinator has started once, with a text, and that its term lasts.
func requireServing(t *testing.T, s *recorder, loaded string) {
	t.Helper()
	require.NoError(t, s.Err())
	require.True(t, isLoaded(s))
	require.Equal(t, []string{loaded}, s.started)
	require.Zero(t, s.stops)
}

func requireEnded(t *testing.T, s *recorder) {
	t.Helper()
	synctest.Wait()
	require.ErrorIs(t, s.Err(), errNotCoordinator)
	require.Error(t, s.Context().Err())
	require.Equal(t, 1, s.stops)
}

func TestOnlyTheWriterCoordinates(t *testing.T) {
	inBothNumberings(t, func(t *testing.T, w *world, numbering Numbering) {
		a, b := w.peer("a", numbering), w.peer("b", numbering)
		_, err := b.all.Get(t.Context(), 0, shardID)
		require.Equal(t, errNotCoordinator, err)
		_, err = a.all.Get(t.Context(), 1, 0)
		require.Equal(t, errNotCoordinator, err, "a shard without a log")
		_, running := a.all.Running(0)
		require.False(t, running)

		release := w.holdAppend()
		s := a.coordinator()
		require.False(t, isLoaded(s), "the term is not durable")
		require.Empty(t, s.started)
		release()
		require.Same(t, s, a.coordinator())
		requireServing(t, s, "")
		require.Len(t, w.batches, 1)
		same, running := a.all.Running(0)
		require.True(t, running)
		require.Same(t, s, same)
	})
}

// The numbers are stored, and nodes of other releases compare them.
func TestNumbersOfTerms(t *testing.T) {
	inBothNumberings(t, func(t *testing.T, w *world, numbering Numbering) {
		a := w.peer("a", numbering)
		var numbers []uint64
		for i := range 3 {
			if i == 2 {
				w.move("a")
				a.catchUp()
			}
			s := a.coordinator()
			number, err := s.startAdding("x")()
			require.NoError(t, err)
			numbers = append(numbers, number)
			s.End(errRefused)
		}
		if numbering == AttachmentTerms {
			require.Equal(t, []uint64{1, 1, 2}, numbers)
		} else {
			require.NotEqual(t, numbers[0], numbers[1])
			require.NotContains(t, numbers, uint64(0))
		}
	})
}

func TestReplacedCoordinatorWritesNothing(t *testing.T) {
	inBothNumberings(t, func(t *testing.T, w *world, numbering Numbering) {
		old := w.peer("a", numbering).coordinator()
		require.NoError(t, old.add("1"))
		w.move("b")
		next := w.peer("b", numbering).coordinator()
		requireServing(t, old, "") // it has not heard of the move

		require.Equal(t, errNotCoordinator, old.add("fenced"))
		requireEnded(t, old)
		requireServing(t, next, "1")
		require.NoError(t, next.add("2"))
		require.Len(t, w.batches, 4)
	})
}

// The old coordinator's write wins the race for the tail, so the new one loads twice.
func TestNewCoordinatorHasAllThatTheOldOneStored(t *testing.T) {
	inBothNumberings(t, func(t *testing.T, w *world, numbering Numbering) {
		old := w.peer("a", numbering).coordinator()
		w.move("b")
		release := w.holdAppend()
		next := w.peer("b", numbering).coordinator()
		require.NoError(t, old.add("late"))
		release()
		synctest.Wait()
		requireServing(t, next, "late")
	})
}

func TestTermEnds(t *testing.T) {
	for name, end := range map[string]func(*world, *peer){
		"the log moves":               func(w *world, a *peer) { w.move("b"); a.notice() },
		"the log moves away and back": func(w *world, a *peer) { w.move("b"); w.move("a"); a.notice() },
		"the log has no writer":       func(w *world, a *peer) { w.detach(); a.notice() },
		"the lease expires":           func(_ *world, a *peer) { a.noLease = api.ErrUnavailable; a.notice() },
		"the set is closed":           func(_ *world, a *peer) { a.all.set.Close() },
	} {
		t.Run(name, func(t *testing.T) {
			inBothNumberings(t, func(t *testing.T, w *world, numbering Numbering) {
				a := w.peer("a", numbering)
				s := a.coordinator()
				a.notice()
				requireServing(t, s, "")
				end(w, a)
				requireEnded(t, s)
				_, running := a.all.Running(0)
				require.False(t, running)
			})
		})
	}
}

// The watcher has not woken up yet when a call arrives.
func TestNewAttachmentGetsANewTerm(t *testing.T) {
	inBothNumberings(t, func(t *testing.T, w *world, numbering Numbering) {
		a := w.peer("a", numbering)
		first := a.coordinator()
		w.move("b")
		require.NoError(t, w.peer("b", numbering).coordinator().add("from b"))
		w.move("a")
		a.catchUp()
		requireServing(t, a.coordinator(), "from b")
		requireEnded(t, first)
	})
}

func TestConfirmAsksTheLeader(t *testing.T) {
	inBothNumberings(t, func(t *testing.T, w *world, numbering Numbering) {
		a := w.peer("a", numbering)
		s := a.coordinator()
		require.NoError(t, s.Confirm(t.Context()))
		a.noLeader = errRefused
		require.ErrorIs(t, s.Confirm(t.Context()), api.ErrUnavailable)
		requireServing(t, s, "")

		a.noLeader = nil
		w.move("b")
		require.Equal(t, errNotCoordinator, s.Confirm(t.Context()))
		requireEnded(t, s)
		require.Len(t, w.batches, 1)
	})
}

func TestOutdatedNodeBeginsNoTerm(t *testing.T) {
	inBothNumberings(t, func(t *testing.T, w *world, numbering Numbering) {
		a := w.peer("a", numbering)
		w.move("b")
		s := a.coordinator()
		requireEnded(t, s)
		require.False(t, isLoaded(s))
		require.Empty(t, s.started)
		require.Empty(t, w.batches)
	})
}

// A node has its confirmation from the leader, and is paused before it stores its term.
func TestPausedNodeAndItsSuccessorNeverBothWrite(t *testing.T) {
	inBothNumberings(t, func(t *testing.T, w *world, numbering Numbering) {
		a := w.peer("a", numbering)
		a.paused = true
		w.move("b")
		b := w.peer("b", numbering)
		successor := b.coordinator()
		late := a.coordinator()
		if numbering == AttachmentTerms {
			requireEnded(t, late)
			require.Empty(t, late.started)
			require.NoError(t, successor.add("b"))
			return
		}
		require.NoError(t, late.add("a"))
		require.Equal(t, errNotCoordinator, successor.add("without a"))
		requireServing(t, b.coordinator(), "a")
		require.Equal(t, errNotCoordinator, late.add("fenced"))
	})
}

func TestSecondTermUnderOneAttachmentFencesTheFirst(t *testing.T) {
	inBothNumberings(t, func(t *testing.T, w *world, numbering Numbering) {
		a := w.peer("a", numbering)
		first := a.coordinator()
		var delayed func() error
		w.onAppend = func(store func() error, _ func(error)) { delayed = store }
		err := first.add("uncertain")
		require.ErrorIs(t, err, api.ErrUncertain)
		w.onAppend = nil
		first.End(err)
		requireEnded(t, first)
		require.Equal(t, err, context.Cause(first.Context()))
		require.NotErrorIs(t, first.Err(), api.ErrUncertain, "other calls must not take the cause for their own outcome")

		second := a.coordinator()
		requireServing(t, second, "")
		require.Error(t, delayed(), "the second term has taken its place in the log")
		require.Equal(t, errNotCoordinator, first.add("fenced"))
		require.NoError(t, second.add("2"))
	})
}

func TestTermThatIsNotStoredStartsNothing(t *testing.T) {
	inBothNumberings(t, func(t *testing.T, w *world, numbering Numbering) {
		a := w.peer("a", numbering)
		w.refused = w.tail()
		s := a.coordinator()
		requireEnded(t, s)
		require.ErrorIs(t, context.Cause(s.Context()), api.ErrUnavailable)
		require.False(t, isLoaded(s))
		require.Empty(t, s.started)
		w.refused = 0
		requireServing(t, a.coordinator(), "")
	})
}

// The lost entry has the term of a successor, so the last number that can be read is the old coordinator's own.
func TestLossFencesTheCoordinator(t *testing.T) {
	inBothNumberings(t, func(t *testing.T, w *world, numbering Numbering) {
		a := w.peer("a", numbering)
		old := a.coordinator()
		w.move("b")
		w.peer("b", numbering).coordinator()
		w.lose(w.tail() - 1)
		a.catchUp() // its watcher has not heard of the move yet
		require.Equal(t, errNotCoordinator, old.add("fenced"))
		requireEnded(t, old)
	})
}

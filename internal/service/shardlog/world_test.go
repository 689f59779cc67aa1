package shardlog

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"iter"
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/positions"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

// text is a table that only grows. An entry is its base in 8 bytes, and the whole text or what was added.
type text struct {
	Progress
	stored, added string
	drops         int
	lost          uint64
}

func newText() *text { return &text{} }

func (t *text) Replay(lsn fragment.LSN, entry []byte) (fragment.LSN, error) {
	base := fragment.LSN(binary.BigEndian.Uint64(entry))
	if base == lsn {
		t.stored = ""
	}
	t.stored += string(entry[8:])
	return base, nil
}

func (t *text) Pending() ([]byte, fragment.LSN) {
	base, content := t.Base(), t.added
	if t.SnapshotDue() {
		base, content = t.Tail(), t.stored+t.added
	}
	return append(binary.BigEndian.AppendUint64(nil, uint64(base)), content...), base
}

func (t *text) Settle(stored bool) {
	if stored {
		t.stored += t.added
	}
	t.added = ""
}

func (t *text) Changes() int                   { return len(t.added) }
func (t *text) Lost(entries uint64)            { t.lost += entries }
func (t *text) Drop(func(fragment.LogID) bool) { t.drops++ }

func (t *text) SetBack(Limit) error {
	t.added += "(set back)"
	return nil
}

const shardID fragment.LogID = 1

var errRefused = errors.New("the test refuses the append")

// world is the metadata and the log of one shard. A test lets one goroutine use it at a time.
type world struct {
	Meta
	logservice.Router
	t       *testing.T
	state   *fsm.State
	batches []fragment.Batch // from LSN 1 on
	epoch   fragment.Epoch   // of the newest chain
	first   fragment.LSN
	lost    fragment.LSN // 0: none is
	refused fragment.LSN // appends at it fail
	// onAppend, unless nil, gets each append that meets its condition, and decides whether to store and to answer it.
	onAppend func(store func() error, answer func(error))
	commands []*fsmpb.Command // that state has
	trims    int
	readFrom fragment.LSN // where the last read began
}

func newWorld(t *testing.T, partBytes int) *world {
	old := PartBytes
	PartBytes = partBytes
	t.Cleanup(func() { PartBytes = old })
	w := &world{t: t, state: fsm.New(), first: 1}
	w.apply(fsm.NewInitCluster(fragment.ClusterID{1}, fsm.FeatureLevel))
	return w
}

func (w *world) apply(c *fsmpb.Command) {
	r, err := w.state.Apply(w.state.AppliedIndex()+1, c)
	require.NoError(w.t, errors.Join(err, r.Err))
	w.commands = append(w.commands, c)
}

// inWorld runs a test in fake time. The shard's log exists, and has no writer. The nodes "a" and "b" are registered.
func inWorld(t *testing.T, test func(t *testing.T, w *world)) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t, PartBytes)
		for _, name := range []string{"a", "b"} {
			w.apply(fsm.NewRegisterBoot(fsm.Node{Identity: name, Name: name, Boot: 1, Feature: fsm.FeatureLevel}))
		}
		w.apply(fsm.NewCreateInternalLog(logName("text", 0), fsm.LogConfig{EntryBytesMax: fragment.EntryBytesMax}, 1))
		test(t, w)
	})
}

// detach leaves the shard's log without a writer.
func (w *world) detach() (last fragment.Attachment) {
	l, _ := w.state.Log(shardID)
	extent, _ := l.Last()
	if _, attached := w.state.Owner(shardID); attached {
		w.apply(fsm.NewDetach(shardID, extent.Attachment, w.tail()))
	}
	return extent.Attachment
}

// move gives the shard's log to a new chain of a node.
func (w *world) move(node string) {
	previous := w.detach()
	w.apply(fsm.NewGrantChain(node, 1, fsm.Grant{Window: 8}))
	w.epoch++
	w.apply(fsm.NewAttach(shardID, w.epoch, w.tail(), previous, false))
}

// lose loses an entry, and accepts that.
func (w *world) lose(lsn fragment.LSN) {
	w.lost = lsn
	l, _ := w.state.Log(shardID)
	x, ok := l.ExtentAt(lsn)
	require.True(w.t, ok, "the log has had no writer")
	w.apply(fsm.NewAcceptLoss(x.Epoch, nil, []fsm.LostEntries{{Attachment: x.Attachment, From: lsn, To: lsn + 1}}))
}

// node returns the shard at a node that has not read it yet.
func (w *world) node() *Shard {
	s := New(w.t.Context(), Config{Noun: "text", Meta: w, Logs: w, NewTable: func() Table { return newText() }, Logger: slog.New(slog.DiscardHandler)})
	w.t.Cleanup(s.Close)
	return s.Shard(0, shardID)
}

func (w *world) add(sh *Shard, more string) error {
	_, err := Do(w.t.Context(), sh, true, func(_ context.Context, t *text) (none struct{}, _ error) {
		t.added += more
		return none, nil
	})
	return err
}

func (w *world) load(sh *Shard) text {
	got, err := Do(w.t.Context(), sh, false, func(_ context.Context, t *text) (text, error) { return *t, nil })
	require.NoError(w.t, err)
	return got
}

// requireText checks what the given nodes, a new one and a recovery read.
func (w *world) requireText(want string, nodes ...*Shard) {
	w.t.Helper()
	for i, sh := range append(nodes, w.node()) {
		require.True(w.t, w.load(sh).stored == want, "node %d has %.100q, want %.100q", i, w.load(sh).stored, want)
	}
	recovered, err := loadOffline(w.t.Context(), offline{w}, nil, newText)
	require.NoError(w.t, err)
	require.True(w.t, recovered.stored == want, "a recovery has %.100q, want %.100q", recovered.stored, want)
}

func (w *world) tail() fragment.LSN { return fragment.LSN(len(w.batches)) + 1 }

func (w *world) View(f func(*fsm.State)) { f(w.state) }

func (w *world) Confirm(context.Context) error { return nil }

func (w *world) Trim(_ context.Context, r logservice.Trim) error {
	w.apply(fsm.NewTrim(r.Log, r.Before, w.tail()))
	w.first = r.Before
	w.trims++
	return nil
}

func (w *world) Tail(context.Context, fragment.LogID, api.Level) (fragment.LSN, time.Duration, error) {
	return w.tail(), 0, nil
}

func (w *world) OpenProducer(context.Context, api.OpenRequest) (api.Opened, error) {
	return api.Opened{ID: 1, Epoch: 1, EntryBytesMax: fragment.EntryBytesMax}, nil
}

func (w *world) Append(_ context.Context, r api.AppendRequest, done func(api.Ack, error)) error {
	if r.IfTail != w.tail() {
		return &api.TailError{Want: r.IfTail, Tail: w.tail()}
	} else if r.IfTail == w.refused {
		return errRefused
	}
	store := func() error {
		if r.IfTail != w.tail() {
			return &api.TailError{Want: r.IfTail, Tail: w.tail()}
		}
		r.Batch.Stamp(fragment.Stamp{Log: shardID, Attachment: 1, Epoch: 1, From: r.IfTail, Time: 1})
		w.batches = append(w.batches, r.Batch)
		return nil
	}
	answer := func(err error) { done(api.Ack{From: r.IfTail, To: r.IfTail + 1}, err) }
	if w.onAppend != nil {
		w.onAppend(store, answer)
	} else {
		answer(store())
	}
	return nil
}

func (w *world) Read(_ context.Context, r api.ReadRequest) (api.Stream, error) {
	from := fragment.LSN(r.Value)
	if r.From == api.FromEarliest {
		from = w.first
	} else if from < w.first {
		return nil, &api.TrimmedError{LSN: from, First: w.first}
	}
	w.readFrom = from
	return &stream{w, from, r.To}, nil
}

// holdAppend makes the next append wait. release stores it, if its condition still holds, and answers it.
func (w *world) holdAppend() (release func()) {
	var held func()
	w.onAppend = func(store func() error, answer func(error)) {
		w.onAppend = nil
		held = func() { answer(store()) }
	}
	return func() { held() }
}

type stream struct {
	w        *world
	next, to fragment.LSN
}

func (s *stream) Position() fragment.LSN { return s.next }
func (s *stream) Close() error           { return nil }

func (s *stream) Next(context.Context) (api.Chunk, error) {
	lsn := s.next
	if lsn >= s.to {
		return api.Chunk{}, io.EOF
	}
	s.next++
	if lsn == s.w.lost {
		return api.Chunk{}, &api.DataLossError{Log: shardID, From: lsn, To: lsn + 1}
	}
	return api.Chunk{Batches: s.w.batches[lsn-1 : lsn], From: lsn, To: lsn + 1}, nil
}

// offline implements positions.Offline.
type offline struct{ w *world }

func (o offline) LogByName(string) (*fsm.Log, bool)                   { return nil, false }
func (o offline) End(context.Context, *fsm.Log) (fragment.LSN, error) { return o.w.tail(), nil }

func (o offline) Read(_ context.Context, _ *fsm.Log, from fragment.LSN) iter.Seq2[positions.Entry, error] {
	return func(yield func(positions.Entry, error) bool) {
		for lsn := max(from, o.w.first); lsn < o.w.tail(); lsn++ {
			entries, err := o.w.batches[lsn-1].Entries()
			require.NoError(o.w.t, err)
			e, _ := entries.Next()
			if lsn != o.w.lost && !yield(positions.Entry{LSN: lsn, Data: e.Data}, nil) {
				return
			}
		}
	}
}

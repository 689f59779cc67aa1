package chaintest

import (
	"bytes"
	"fmt"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/limits/fairqueue"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal/chainmeta"
)

// Log creates a log and attaches it to the chain. Its attachment equals its id.
func (w *World) Log(c fsm.LogConfig) fragment.LogID {
	c.EntryBytesMax = fsm.EntryBytesMaxDefault
	id := w.prepare(fsm.NewCreateLog(fmt.Sprint("log", len(w.batches)+1), c, 1)).Log.ID
	w.prepare(fsm.NewAttach(id, Epoch, 1, 0, false))
	w.batches[id] = nil
	return id
}

// BaseLog is Log for the internal log that is to hold a base of another.
func (w *World) BaseLog(of fragment.LogID) fragment.LogID {
	c := fsm.LogConfig{EntryBytesMax: fsm.EntryBytesMaxDefault}
	id := w.prepare(fsm.NewCreateInternalLog(fsm.BaseName(of, uint64(len(w.batches))), c, 1)).Log.ID
	w.prepare(fsm.NewAttach(id, Epoch, 1, 0, false))
	w.batches[id] = nil
	return id
}

// Logs is Log for n logs without settings. It leaves the check of the state to the next other command.
func (w *World) Logs(n int) (logs []fragment.LogID) {
	c := fsm.LogConfig{EntryBytesMax: fsm.EntryBytesMaxDefault}
	for range n {
		r, err := w.apply(w.t.Context(), fsm.NewCreateLog(fmt.Sprint("log", len(w.batches)+1), c, 1), false)
		require.NoError(w.t, err)
		_, err = w.apply(w.t.Context(), fsm.NewAttach(r.Log.ID, Epoch, 1, 0, false), false)
		require.NoError(w.t, err)
		w.batches[r.Log.ID] = nil
		logs = append(logs, r.Log.ID)
	}
	return logs
}

// Tail returns the LSN after a log's last entry.
func (w *World) Tail(id fragment.LogID) fragment.LSN {
	if all := w.batches[id]; len(all) > 0 {
		return all[len(all)-1].To()
	}
	return 1
}

// Append adds a batch of so many entries of size bytes each to the open fragment.
func (w *World) Append(id fragment.LogID, entries, size int) {
	from := w.Tail(id)
	var b fragment.BatchBuilder
	for i := range entries {
		data := make([]byte, size)
		copy(data, fmt.Sprint(id, "/", int(from)+i))
		require.NoError(w.t, b.Add(nil, data))
	}
	batch := b.Finish(fragment.BatchMeta{Producer: 1, ProducerEpoch: 1, FirstSeq: uint64(from), LowestSeq: uint64(from)})
	batch.Stamp(fragment.Stamp{Log: id, Attachment: fragment.Attachment(id), Epoch: Epoch, From: from, Time: fragment.Micros(time.Now().UnixMicro())})
	w.batches[id] = append(w.batches[id], batch)
	require.NoError(w.t, w.writer.Reserve(w.t.Context(), fairqueue.Flow{}, batch.Len()))
	_, err := w.writer.Append(segment.Write{State: fragment.LogState{Log: id, Attachment: batch.Attachment()}, Batches: []fragment.Batch{batch}, Done: unwatched{}})
	require.NoError(w.t, err)
}

// unwatched is the waiter of a batch whose outcome Flush reports.
type unwatched struct{}

func (unwatched) Settled(error) {}

// Flush makes what was appended one durable fragment.
func (w *World) Flush() {
	w.flowing.Store(true)
	defer w.flowing.Store(false)
	w.writer.Wake()
	require.NoError(w.t, w.writer.Flush(w.t.Context()))
}

// Fragments writes n fragments, each with one entry of size bytes of each of the logs.
func (w *World) Fragments(n, size int, logs ...fragment.LogID) {
	for range n {
		for _, id := range logs {
			w.Append(id, 1, size)
		}
		w.Flush()
	}
}

// Cut cuts what is durable.
func (w *World) Cut() { require.NoError(w.t, w.writer.CutNow(w.t.Context())) }

// Trim trims a log.
func (w *World) Trim(id fragment.LogID, before fragment.LSN) {
	w.prepare(fsm.NewTrim(id, before, w.Tail(id)))
}

// Seal ends the chain.
func (w *World) Seal() {
	require.NoError(w.t, w.writer.Close(w.t.Context()))
	w.Must(fsm.NewBeginSeal(Epoch, 0, node))
	sealed, err := segment.Seal(w.t.Context(), w.Store, segment.SealRequest{Chain: w.chain, Cuts: w.view().Cuts, Sealer: w.chain})
	require.NoError(w.t, err)
	w.Must(fsm.NewSeal(Epoch, fsm.Seal{At: sealed.At, Index: sealed.Index}))
}

func (w *World) view() segment.View {
	c := w.Chain()
	return segment.View{Chain: w.chain, Cuts: c.Cuts, Sealed: chainmeta.Sealed(c)}
}

// Read returns the batches of a log from its trim point on, the ranges that are lost, and
// how many slices it took. All that was appended must be cut or sealed.
func (w *World) Read(id fragment.LogID) (batches []fragment.Batch, lost []segment.Damage, slices int) {
	w.t.Helper()
	r := segment.NewReader(w.Store, segment.NewCache(64<<20), nil)
	defer r.Close()
	stay, first := segment.Stay{Log: id, Attachment: fragment.Attachment(id), First: 1}, w.first(id)
	for lsn := first; lsn < w.Tail(id); slices++ {
		rows, err := r.Rows(w.t.Context(), w.view(), stay, lsn, 1)
		require.NoError(w.t, err)
		require.NotEmpty(w.t, rows, "LSN %d of log %d", lsn, id)
		s, err := r.Slice(w.t.Context(), Epoch, stay, rows[0])
		require.NoError(w.t, err)
		for _, b := range s.Batches {
			if b.To() > first {
				batches = append(batches, b)
			}
		}
		lost, lsn = append(lost, s.Damage...), rows[0].End()
	}
	return batches, lost, slices
}

// first returns a log's trim point, and 0 if the log was deleted.
func (w *World) first(id fragment.LogID) (first fragment.LSN) {
	w.View(func(s *fsm.State) {
		if l, ok := s.Log(id); ok {
			first = l.First
		}
	})
	return first
}

// RequireWhole checks that each log reads back byte for byte as it was appended.
func (w *World) RequireWhole() {
	w.t.Helper()
	for id, want := range w.batches {
		first := w.first(id)
		if first == 0 {
			continue
		}
		for len(want) > 0 && want[0].To() <= first {
			want = want[1:]
		}
		got, lost, _ := w.Read(id)
		require.Empty(w.t, lost, "log %d", id)
		require.Equal(w.t, len(want), len(got), "batches of log %d", id)
		for i := range want {
			require.True(w.t, bytes.Equal(want[i].Bytes(), got[i].Bytes()), "the batch at LSN %d of log %d has changed", want[i].From(), id)
		}
	}
}

// Bytes returns the size of the objects under a prefix.
func (w *World) Bytes(prefix string) (n int) {
	for _, key := range w.Mem.Keys(prefix) {
		b, _ := w.Mem.Object(key)
		n += len(b)
	}
	return n
}

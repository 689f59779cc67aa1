package e2e

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/txn"
)

func (w *world) exclusive(name string, opts ...wpd.WriterOption) *wpd.Writer {
	return must(w.log(name).Writer(w.Context(), append(opts, wpd.Exclusive())...))
}

// byWriters is an atomic append of one value for each writer, with the id "x".
func byWriters(sequence uint64, value string, writers ...*wpd.Writer) wpd.Atomic {
	a := wpd.Atomic{ID: "x", Sequence: sequence}
	for _, writer := range writers {
		a.Parts = append(a.Parts, wpd.Part{Writer: writer, Entries: []wpd.Entry{{Data: []byte(value)}}})
	}
	return a
}

func (w *world) refusal(a wpd.Atomic) error {
	w.Helper()
	_, err := w.Client().AppendAtomic(w.Context(), a)
	require.Error(w, err)
	require.NotErrorIs(w, err, wpd.ErrUncertain)
	return err
}

func (w *world) both() []string { return []string{w.committed("t~0"), w.committed("t~1")} }

// holdCommit begins an append that the coordinator does not commit for ten seconds, and waits until both logs have their parts.
func (w *world) holdCommit(ctx context.Context, a wpd.Atomic) <-chan error {
	tail := func(name string) wpd.LSN { return must(w.log(name).Tail(w.Context(), wpd.Linearizable())) }
	first, second := tail("t~0"), tail("t~1")
	must(w.Node(0).Node().PauseCommits(w.Context(), 1, false))
	done := make(chan error, 1)
	go func() {
		_, err := w.Client().AppendAtomic(ctx, a)
		done <- err
	}()
	w.Await("the parts", func() bool { return tail("t~0") > first && tail("t~1") > second })
	require.Empty(w, done)
	return done
}

func TestFencedWriterCommitsNoPart(t *testing.T) {
	inWorld(t, 1, nil, func(w *world) {
		ctx, c := w.Context(), w.Client()
		ordinary := must(w.log("t~0").Writer(ctx))
		require.ErrorContains(w, w.refusal(byWriters(1, "no", ordinary)), "is not exclusive")
		a, b := w.exclusive("t~0"), w.exclusive("t~1")
		require.ErrorContains(w, w.refusal(w.transfer(c, "no")), "Part.Writer")
		crossed := byWriters(1, "no", a)
		crossed.Parts[0].Log = w.log("t~1")
		require.ErrorContains(w, w.refusal(crossed), "a Writer of another log")
		acks := must(c.AppendAtomic(ctx, byWriters(1, "1", a, b)))

		successor := w.exclusive("t~1")
		late := byWriters(2, "no", a, b)
		late.Parts[0].IfTail = 1
		late.Parts[1].IfTail = 1
		require.ErrorAs(w, w.refusal(late), new(*wpd.FencedError), "it outranks a wrong tail")
		require.ErrorAs(w, b.Err(), new(*wpd.FencedError))
		require.ErrorAs(w, w.refusal(byWriters(2, "no", a, b)), new(*wpd.FencedError))
		require.Equal(w, acks, must(c.AppendAtomic(ctx, byWriters(1, "1", a, b))), "the fenced writer repeats")
		require.Equal(w, acks, must(c.AppendAtomic(ctx, byWriters(1, "1", a, successor))), "its successor repeats")
		must(c.AppendAtomic(ctx, byWriters(2, "2", a, successor))) // the other writer has gone on

		w.ok(w.log("t~0").ReleaseExclusive(ctx))
		require.ErrorAs(w, w.refusal(byWriters(3, "no", a)), new(*wpd.FencedError))
		mixed := w.transfer(c, "3")
		mixed.Parts[1].Writer = successor
		must(c.AppendAtomic(ctx, mixed))
		w.ok(successor.Close())
		require.ErrorIs(w, w.refusal(mixed), wpd.ErrClosed)

		must(c.Create(ctx, "again", wpd.LogConfig{}))
		outlived := w.exclusive("again")
		w.ok(c.Delete(ctx, "again"))
		must(c.Create(ctx, "again", wpd.LogConfig{}))
		w.exclusive("again") // it has the same generation
		require.ErrorIs(w, w.refusal(byWriters(3, "no", outlived)), wpd.ErrDeleted)
		require.Equal(w, []string{"1 2 3", "1 2 3"}, w.both())
	})
}

// The test is the coordinator.
func TestPartIsFencedWhileItJoins(t *testing.T) {
	inWorld(t, 1, nil, func(w *world) {
		log, logs := w.log("t~0"), w.Node(0).Node().Logs()
		old := must(logs.OpenProducer(w.Context(), api.OpenRequest{Log: log.ID(), Exclusive: true}))
		join := func(context.Context, fragment.LogID) (txn.Grant, error) {
			w.exclusive("t~0")
			require.Empty(w, w.committed("t~0"))
			return txn.Grant{Serial: 1}, nil
		}
		part := api.AtomicPart{Log: log.ID(), Entries: []fragment.Entry{{}}, Generation: old.Generation}
		_, err := logs.Transactions().Stage(w.Context(), txn.Producer{ID: 16}, join, part)
		require.ErrorAs(w, err, new(*api.FencedError))
	})
}

// The successor opens one log after both have their parts. Node 0 is the coordinator, and node 1 has that log.
func TestSuccessorReplaysAllThatItsPredecessorCommits(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		victim int
		want   string
	}{
		"the log's writer dies": {1, "1 2"},
		"the coordinator dies":  {0, "1"},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, 3, nil, func(w *world) {
				a, b := w.exclusive("t~0"), w.exclusive("t~1")
				must(w.Client().AppendAtomic(w.Context(), byWriters(1, "1", a, b)))
				w.move(0, shardOf("x"))
				w.move(1, "t~0")
				w.move(2, "t~1")
				done := w.holdCommit(w.Context(), byWriters(2, "2", a, b))
				w.exclusive("t~0")
				w.Kill(c.victim)
				replay := w.committed("t~0")
				if err := <-done; c.want == "1" {
					require.ErrorAs(w, err, new(*wpd.FencedError))
					require.ErrorAs(w, a.Err(), new(*wpd.FencedError))
				} else {
					w.ok(err)
				}
				require.Equal(w, c.want, replay)
				require.Equal(w, []string{c.want, c.want}, w.both())
			})
		})
	}
}

func TestAtomicAppendKeepsItsPlaceAtItsWriters(t *testing.T) {
	inWorld(t, 1, nil, func(w *world) {
		ctx, c := w.Context(), w.Client()
		a, b := w.exclusive("t~0", wpd.Linger(time.Hour), wpd.ProducerID("p")), w.exclusive("t~1")
		for _, value := range []string{"1", "2", "3"} {
			a.AppendAsync(ctx, wpd.Entry{Data: []byte(value)})
		}
		first := byWriters(1, "4", a, b)
		first.Parts[0].IfTail = 4
		require.EqualValues(w, 4, must(c.AppendAtomic(ctx, first))[0].From)

		// The caller gives up and reuses its entry. The restart aborts the attempt, so the append is sent again.
		leaving, leave := context.WithCancel(ctx)
		second := byWriters(2, "5", a, b)
		done := w.holdCommit(leaving, second)
		leave()
		require.ErrorIs(w, <-done, wpd.ErrUncertain)
		second.Parts[0].Entries[0].Data[0] = '!'
		impatient, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		_, err := c.AppendAtomic(impatient, byWriters(3, "never sent", a, b))
		require.Equal(w, context.DeadlineExceeded, err)
		a.AppendAsync(ctx, wpd.Entry{Data: []byte("6")})
		w.kill(0)
		w.ok(a.Flush(ctx))

		var g errgroup.Group
		for _, both := range []wpd.Atomic{byWriters(0, "7", a, b), byWriters(0, "7", b, a)} {
			both.ID = ""
			g.Go(func() error {
				_, err := c.AppendAtomic(ctx, both)
				return err
			})
		}
		w.ok(g.Wait(), a.Close())
		require.Equal(w, []string{"1 2 3 4 5 6 7 7", "4 5 7 7"}, w.both())
		require.EqualValues(w, 4, w.exclusive("t~0", wpd.ProducerID("p")).Stored())
	})
}

func TestRefusedAtomicAppendCountsForStopOnError(t *testing.T) {
	inWorld(t, 1, nil, func(w *world) {
		ctx := w.Context()
		for _, change := range []func(*wpd.Part){
			func(p *wpd.Part) { p.IfTail = 99 },
			func(p *wpd.Part) { p.Entries = nil },
		} {
			stops, goesOn := w.exclusive("t~0", wpd.StopOnError()), w.exclusive("t~1")
			a := byWriters(1, "no", stops, goesOn)
			change(&a.Parts[1])
			require.NotErrorIs(w, w.refusal(a), wpd.ErrStopped)
			_, err := stops.Append(ctx, []byte("no"))
			require.ErrorIs(w, err, wpd.ErrStopped)
			must(goesOn.Append(ctx, []byte("yes")))
		}
		stops := w.exclusive("t~0", wpd.StopOnError())
		stops.AppendAsync(ctx, wpd.Entry{Data: make([]byte, fragment.EntryBytesDefault+1)})
		require.ErrorIs(w, w.refusal(byWriters(1, "no", stops)), wpd.ErrStopped)
		require.Equal(w, []string{"", "yes yes"}, w.both())
	})
}

func TestConditionalPartDependsOnEarlierConditionalBatches(t *testing.T) {
	inWorld(t, 1, nil, func(w *world) {
		writer := w.exclusive("t~0")
		writer.AppendBatchAsync(w.Context(), []wpd.Entry{{}}, wpd.IfTail(9))
		a := byWriters(1, "1", writer)
		a.Parts[0].IfTail = 1
		require.ErrorIs(w, w.refusal(a), wpd.ErrStopped, "while the batch is in flight")
		require.ErrorIs(w, w.refusal(a), wpd.ErrStopped, "after it has failed")
		require.ErrorAs(w, writer.Flush(w.Context()), new(*wpd.TailError))
		must(w.Client().AppendAtomic(w.Context(), a))
	})
}

func TestWriterStopsIfTheOutcomeStaysUnknown(t *testing.T) {
	inWorld(t, 1, nil, func(w *world) {
		ctx, writer := w.Context(), w.exclusive("t~0")
		third := must(w.Client().Create(ctx, "third", wpd.LogConfig{}))
		a := w.transfer(w.Client(), "1")
		a.Parts[0].Writer = writer
		a.Parts = append(a.Parts, wpd.Part{Log: third, Entries: []wpd.Entry{{}}})
		must(w.Client().AppendAtomic(ctx, a))
		done := w.holdCommit(ctx, a)
		w.Await("the third part", func() bool { return must(third.Tail(ctx)) == 4 })
		later := writer.AppendAsync(ctx, wpd.Entry{})
		w.ok(w.Client().Delete(ctx, "third"))
		w.kill(0)
		require.ErrorIs(w, <-done, wpd.ErrUncertain)
		_, err := later.Wait(ctx)
		require.ErrorIs(w, err, wpd.ErrStopped)
	})
}

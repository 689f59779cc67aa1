package e2e

import (
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/testcluster"
)

// replay is what a reader has returned, and the LSN that OnCaughtUp has given it.
type replay struct {
	entries []string
	next    wpd.LSN
}

// beginReplay opens a linearizable reader, and reads until it has caught up.
func (w *world) beginReplay(log *wpd.Log, from wpd.Position, follow bool, opts ...wpd.ReadOption) <-chan replay {
	var got replay
	done := make(chan replay, 1)
	opts = append(opts, wpd.Linearizable(), wpd.Strict())
	if follow {
		opts = append(opts, wpd.Follow(), wpd.OnCaughtUp(func(next wpd.LSN) { done <- replay{got.entries, next} }))
	}
	go func() {
		r := must(log.Reader(w.Context(), from, opts...))
		defer r.Close()
		for {
			e, err := r.Next(w.Context())
			if err == io.EOF {
				done <- replay{got.entries, r.Position()}
			}
			if err != nil {
				return
			}
			got.entries = append(got.entries, string(e.Data))
		}
	}()
	return done
}

// holdAt runs an atomic append that the coordinator does not commit for ten seconds, and waits for its entry at an LSN.
func (w *world) holdAt(log *wpd.Log, lsn wpd.LSN, run func() error) <-chan error {
	must(w.Node(0).Node().PauseCommits(w.Context(), 1, false))
	done := make(chan error, 1)
	go func() { done <- run() }()
	w.Await("the part", func() bool { return must(log.Tail(w.Context(), wpd.Linearizable())) > lsn })
	return done
}

// The reads begin while the predecessor's part at LSN 3 has no marker. Node 0 is the coordinator, and node 1 has the log.
func TestSuccessorsPositionIsPastTheMarker(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		durability wpd.Durability
		aborted    bool
	}{
		"committed":      {},
		"aborted":        {aborted: true},
		"with a journal": {durability: wpd.DurabilityJournal},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, 3, nil, func(w *world) {
				ctx := w.Context()
				log := must(w.Client().Create(ctx, "db", wpd.LogConfig{Durability: c.durability}))
				primary := w.exclusive("db")
				must(w.Client().AppendAtomic(ctx, byWriters(1, "1", primary)))
				w.move(0, shardOf("x"))
				w.move(1, "db")
				done := w.holdAt(log, 3, func() error {
					_, err := w.Client().AppendAtomic(ctx, byWriters(2, "2", primary))
					return err
				})
				successor := w.exclusive("db", wpd.StopOnError())

				var whole, fromTail []<-chan replay
				for _, client := range []*wpd.Client{w.Dial("successor", 2), w.Node(1).Client(), w.Node(2).Client()} {
					log := must(client.Log(ctx, "db"))
					for _, follow := range []bool{false, true} {
						whole = append(whole, w.beginReplay(log, wpd.Earliest, follow), w.beginReplay(log, wpd.Earliest, follow, wpd.Where("true")))
						fromTail = append(fromTail, w.beginReplay(log, wpd.From(4), follow))
					}
				}
				time.Sleep(3 * time.Second)
				require.EqualValues(w, 4, must(log.Tail(ctx, wpd.Linearizable())), "there is no marker yet")
				want := replay{[]string{"1", "2"}, 5}
				if c.aborted {
					w.Kill(0)
					want.entries = want.entries[:1]
				}
				require.Equal(w, c.aborted, <-done != nil)
				for i, got := range whole {
					require.Equal(w, want, <-got, "reader %d", i)
				}
				for i, got := range fromTail {
					require.Equal(w, replay{next: 5}, <-got, "reader %d", i)
				}
				must(successor.Append(ctx, nil, wpd.IfTail(5)))
			})
		})
	}
}

func TestLinearizableReadSkipsNoEntryToPassAMarker(t *testing.T) {
	inWorld(t, 1, nil, func(w *world) {
		ctx, log := w.Context(), w.log("t~0")
		p := w.producer("x", 2)
		w.ok(p.send(0, "open"))
		var caughtUp wpd.LSN
		r := must(log.Reader(ctx, wpd.Earliest, wpd.Linearizable(), wpd.OnCaughtUp(func(next wpd.LSN) { caughtUp = next })))
		defer r.Close()
		writer := must(log.Writer(ctx))
		later := must(writer.Append(ctx, []byte("later")))
		w.ok(writer.Close())
		require.Equal(w, "later", w.read(log, wpd.From(later), wpd.Linearizable()), "it does not meet the transaction")
		w.ok(p.end(true))

		require.Equal(w, "open", string(must(r.Next(ctx)).Data))
		_, err := r.Next(ctx)
		require.Equal(w, io.EOF, err)
		require.Equal(w, later, r.Position())
		require.Equal(w, later, caughtUp)
	})
}

func TestWritersNextAppendFollowsTheMarker(t *testing.T) {
	inWorld(t, 3, nil, func(w *world) {
		ctx, leader := w.Context(), w.Leader()
		coordinator, participant := (leader+1)%3, (leader+2)%3
		c := w.Node(leader).Client()
		log := must(c.Log(ctx, "t~0"))
		writer := must(log.Writer(ctx, wpd.Exclusive(), wpd.StopOnError()))
		ack := must(c.AppendAtomic(ctx, byWriters(1, "1", writer)))[0]
		writer.AppendBatchAsync(ctx, []wpd.Entry{{Data: []byte("2")}}, wpd.IfTail(ack.To+1))
		writer.AppendBatchAsync(ctx, []wpd.Entry{{Data: []byte("3")}}, wpd.IfTail(ack.To+2))
		w.ok(writer.Flush(ctx))

		// The coordinator commits, and cannot deliver the marker for a long time.
		w.move(coordinator, shardOf("x"))
		w.move(participant, "t~0")
		done := w.holdAt(log, 5, func() error {
			acks, err := c.AppendAtomic(ctx, byWriters(2, "4", writer))
			if err == nil {
				_, err = writer.Append(ctx, []byte("5"), wpd.IfTail(acks[0].To+1))
			}
			return err
		})
		w.Cut(testcluster.Broken, w.Node(coordinator).Name, w.Node(participant).Name)
		time.Sleep(20 * time.Second)
		require.EqualValues(w, 6, must(log.Tail(ctx, wpd.Linearizable())), "there is no marker yet")
		w.Heal()
		w.ok(<-done)
		require.Equal(w, "1 2 3 4 5", w.committed("t~0"))
	})
}

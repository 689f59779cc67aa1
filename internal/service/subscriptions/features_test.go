package subscriptions_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/wal/api"
)

func TestTrimmedEntriesWaitForAnOperator(t *testing.T) {
	for _, wasRead := range []bool{false, true} {
		t.Run(fmt.Sprint("read ", wasRead), func(t *testing.T) {
			inSources(t, func(w *worker, log string) {
				w.put(log, "k=1")
				w.drain()
				w.put(log, "k=2", "j=3", "k=4")
				if wasRead {
					for _, d := range w.pull() {
						w.answer(d, api.Answer{Outcome: api.OutcomeRelease})
					}
				}
				require.NoError(w, w.log(log).Trim(w.Context(), 4))
				w.restart()
				got := w.drain()
				if w.request.Config.Order != api.OrderNone {
					require.Empty(w, got)
				}
				time.Sleep(time.Second)
				w.restart()
				stuck := w.info().StuckEntries
				require.NotEmpty(w, stuck)
				require.Equal(w, wpd.LSN(2), stuck[0].LSN)
				require.Contains(w, stuck[0].Error, "before LSN 4 were trimmed")
				require.Contains(w, w.info().Waiting, "were trimmed")
				w.skip(stuck[0])
				require.Equal(w, []any{uint64(2), ""}, []any{w.info().Skipped, w.info().Waiting})
				require.Equal(w, []string{"k=4"}, append(got, w.drain()...))
				require.Zero(w, w.info().Pending)
			})
		})
	}
}

// The marker after a transaction is no entry, so its trim must not stop the subscription.
func TestTransactionsAndTheirTrimmedMarkers(t *testing.T) {
	inSources(t, func(w *worker, log string) {
		commit := func(text string) {
			parts := []wpd.Part{{Log: w.log(log), Entries: []wpd.Entry{{Data: []byte(text)}}}, {Log: w.log("other"), Entries: []wpd.Entry{{}}}}
			_, err := w.client().AppendAtomic(w.Context(), wpd.Atomic{Parts: parts})
			require.NoError(w, err)
		}
		commit("1")
		require.Equal(w, []string{"1"}, w.drain())
		w.request.Wait = time.Second
		commit("2")
		require.Equal(w, []string{"2"}, w.drain())
		time.Sleep(10 * time.Second)
		require.NoError(w, w.log(log).Trim(w.Context(), 5))
		w.restart()
		commit("3")
		require.Equal(w, []string{"3"}, w.drain())
		require.Empty(w, w.info().StuckEntries)
	})
}

func TestFailureAfterAMarkerNamesItsEntry(t *testing.T) {
	onNode(t, func(r *rig) {
		for _, text := range []string{"1", "bad", "3"} {
			parts := []wpd.Part{{Log: r.log("jobs"), Entries: []wpd.Entry{{Data: []byte(text)}}}, {Log: r.log("other"), Entries: []wpd.Entry{{}}}}
			_, err := r.client().AppendAtomic(r.Context(), wpd.Atomic{Parts: parts})
			require.NoError(r, err)
		}
		w := r.subscribe("jobs", api.SubscriptionConfig{Order: api.OrderByLog, MaxAttempts: 2, DeadLetters: "dead"})
		w.request.Run = 1
		require.Equal(r, []string{"1"}, w.drain())
		require.EqualValues(r, 3, w.info().StuckEntries[0].LSN)
		time.Sleep(time.Second)
		require.Equal(r, []string{"3"}, w.drain())
		letters := r.read("dead")
		require.Len(r, letters, 1)
		require.Equal(r, "3", headersOf(letters[0])["wpd.dead.lsn"])
	})
}

func TestOpenTransactionIsNamed(t *testing.T) {
	inSources(t, func(w *worker, log string) {
		w.put(log, "1")
		w.drain()
		// A part of 2 MiB keeps the transaction open while its upload is held.
		slow, err := w.client().Create(w.Context(), "slow", wpd.LogConfig{Dedicated: true, EntryBytesMax: 4 << 20})
		require.NoError(w, err)
		held := make(chan struct{})
		w.proc.Faults.Hook(func(_ context.Context, op blobtest.Op) error {
			if op.Kind == blobtest.Create && len(slices.Concat(op.Parts...)) > 1<<20 {
				<-held
			}
			return nil
		})
		noise := make([]byte, 2<<20)
		rand.NewChaCha8([32]byte{}).Read(noise) //nolint:errcheck // it never fails
		parts := []wpd.Part{{Log: w.log(log), Entries: []wpd.Entry{{Data: []byte("2")}}}, {Log: slow, Entries: []wpd.Entry{{Data: noise}}}}
		committed := make(chan error)
		go func() {
			_, err := w.client().AppendAtomic(w.Context(), wpd.Atomic{Parts: parts})
			committed <- err
		}()
		time.Sleep(time.Second)
		got, info := w.drain(), w.info()
		close(held)
		require.NoError(w, <-committed)
		require.Empty(w, got)
		require.Contains(w, info.Waiting, `holds back log "job/a" from LSN 2`)
		require.Equal(w, []string{"2"}, w.drain())
		require.Empty(w, w.info().Waiting)
	})
}

func TestDeadLettersWaitForTheirLogAndCanFailAgain(t *testing.T) {
	onNode(t, func(r *rig) {
		r.put("jobs", "bad")
		w := r.subscribe("jobs", api.SubscriptionConfig{MaxAttempts: 1, DeadLetters: "dead"})
		d := w.pullOne()
		require.NoError(r, r.client().Delete(r.Context(), "dead"))
		w.answer(d, failed)
		time.Sleep(time.Minute)
		require.Contains(r, w.info().Waiting, "for dead letters is missing")
		w.drain()
		time.Sleep(10 * time.Second)
		r.subscribe("dead", api.SubscriptionConfig{MaxAttempts: 1, DeadLetters: "deader"}).drain()
		first, second := r.read("dead"), r.read("deader")
		require.Equal(r, []int{1, 1}, []int{len(first), len(second)})
		require.Len(r, second[0].Headers, len(first[0].Headers))
		require.Equal(r, "dead", headersOf(second[0])["wpd.dead.log"])
	})
}

func TestCompactionBringsNothingBack(t *testing.T) {
	for _, byKey := range []bool{false, true} {
		t.Run(fmt.Sprint("by key ", byKey), func(t *testing.T) {
			inSources(t, func(w *worker, log string) {
				require.NoError(w, w.client().Delete(w.Context(), log))
				var config wpd.LogConfig
				if byKey {
					config.Compaction = api.Compaction{Enabled: true, DirtyRatio: api.DirtyRatioMin}
				}
				_, err := w.client().Create(w.Context(), log, config)
				require.NoError(w, err)
				fill := func(round int) (want []string) {
					for i := range 8 {
						want = append(want, fmt.Sprintf("k%d.%d=x", round, i))
						w.put(log, want[i])
						w.put("garbage", strings.Repeat("x", 10_000))
					}
					return want
				}
				for round := range 3 {
					want := fill(round)
					require.NoError(w, w.client().Delete(w.Context(), "garbage"))
					w.restart()
					time.Sleep(time.Minute)
					require.NotZero(w, w.gc().DeletedObjects)
					require.ElementsMatch(w, want, w.drain())
				}
				require.Empty(w, w.info().Warning)
			})
		})
	}
}

func TestRestoredLogGoesOnWhereItStopped(t *testing.T) {
	for _, state := range []string{"done", "unread", "pending", "read after the deletion"} {
		t.Run(state, func(t *testing.T) {
			inSources(t, func(w *worker, log string) {
				w.put(log, "k=1", "k=2")
				w.drain()
				var want []string
				if state != "done" {
					w.restart()
					w.put(log, "k=3")
					want = []string{"k=3"}
				}
				if state == "pending" {
					w.answer(w.pullOne(), api.Answer{Outcome: api.OutcomeRelease})
				}
				require.NoError(w, w.client().Delete(w.Context(), log))
				if w.request.Ref.Log != "" {
					_, err := w.service().Pull(w.Context(), w.request)
					require.ErrorIs(w, err, api.ErrNotFound)
				} else if state != "unread" {
					require.Empty(w, w.drain())
					require.EqualValues(w, len(want), w.info().DeletedLogs)
				}
				w.restart()
				_, err := w.client().RestoreTrash(w.Context(), wpd.TrashRestore{Name: log})
				require.NoError(w, err)
				w.restart()
				w.gc()
				w.put(log, "k=4")
				require.ElementsMatch(w, append(want, "k=4"), w.drain())
			})
		})
	}
}

func TestNewLogOfAnOldNameBeginsAnew(t *testing.T) {
	inSources(t, func(w *worker, log string) {
		w.put(log, "k=1", "k=bad")
		w.drain()
		require.NoError(w, w.client().Delete(w.Context(), log))
		w.put(log, "k=new")
		require.Equal(w, []string{"k=new"}, w.drain())
		w.gc()
		w.gc()
		require.Zero(w, w.info().Pending)
		require.EqualValues(w, 1, w.gauge("wpd_subscription_kept"))
	})
}

func TestSubscriptionThatIsNewerThanADeletionGetsTheRestoredLog(t *testing.T) {
	onNode(t, func(r *rig) {
		r.put("job/a", "1")
		require.NoError(r, r.client().Delete(r.Context(), "job/a"))
		w := r.subscribe("job/", api.SubscriptionConfig{})
		require.Empty(r, w.drain())
		_, err := r.client().RestoreTrash(r.Context(), wpd.TrashRestore{Name: "job/a"})
		require.NoError(r, err)
		require.Equal(r, []string{"1"}, w.drain())
	})
}

func TestRecoveryKeepsWhatIsDone(t *testing.T) {
	inSources(t, func(w *worker, log string) {
		w.put(log, "k=1", "k=2")
		w.drain()
		w.put(log, "k=3")
		w.answer(w.pullOne(), api.Answer{Outcome: api.OutcomeRelease})
		w.restart()
		w.put(log, "j=4")
		backup := w.mem.Clone()
		w.drain()
		w.put(log, "i=lost")
		lost := w.pullOne()
		w.recoverFrom(backup)
		w.put(log, "i=5")
		require.False(w, w.answer(lost, done), "its LSN belongs to another entry now")
		require.ElementsMatch(w, []string{"k=3", "j=4", "i=5"}, w.drain())
		w.recoverFrom(w.mem.Clone())
		w.recoverFrom(w.mem.Clone())
		w.put(log, "k=6")
		require.Equal(w, []string{"k=6"}, w.drain())
	})
}

// The copy has the subscription's newest state, but not the newest objects of its log.
func TestRecoverySetsBackAPositionBeyondTheEntries(t *testing.T) {
	inSources(t, func(w *worker, log string) {
		require.NoError(w, w.client().Delete(w.Context(), log))
		_, err := w.client().Create(w.Context(), log, wpd.LogConfig{Dedicated: true})
		require.NoError(w, err)
		w.put(log, "k=1")
		w.drain()
		before := w.mem.Clone()
		w.put(log, "k=lost", "j=lost", "k=bad lost")
		late := w.mem.Clone()
		require.Len(w, w.drain(), 2)
		backup := w.mem.Clone()
		for _, key := range late.Keys("") {
			if _, old := before.Object(key); !old {
				require.True(w, backup.Lose(key))
			}
		}
		w.recoverFrom(backup)
		w.put(log, "k=2", "j=3")
		require.ElementsMatch(w, []string{"k=2", "j=3"}, w.drain())
		require.Zero(w, w.info().Pending)
	})
}

func TestStoredStateFollowsWhatIsNotDone(t *testing.T) {
	onNode(t, func(r *rig) {
		w := r.subscribe("job/", api.SubscriptionConfig{Order: api.OrderNone})
		w.request.Entries = 10
		size := func(rounds int) (bytes int) {
			for range rounds {
				r.put("job/a", numbered("%d", 100)...)
				require.Len(r, w.drain(), 100)
			}
			require.NoError(r, r.log("job/a").Trim(r.Context(), wpd.LSN(w.tailOf("job/a"))))
			r.restart()
			w.drain()
			r.gc()
			for _, key := range r.mem.Keys("chains/") {
				object, _ := r.mem.Object(key)
				bytes += len(object)
			}
			return bytes
		}
		first := size(5)
		require.NotZero(r, first)
		require.Less(r, size(50), 3*first)
	})
}

func (r *rig) tailOf(log string) wpd.LSN {
	info, err := r.log(log).Info(r.Context())
	require.NoError(r, err)
	return info.Tail
}

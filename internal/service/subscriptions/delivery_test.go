package subscriptions_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/internal/service/subscriptions"
	"github.com/wpd-io/wpd/wal/api"
)

func TestEntriesComeUntilDoneAndNotAfterwards(t *testing.T) {
	inSources(t, func(w *worker, log string) {
		w.put(log, "k=1", "k=2", "x", "j=3")
		require.ElementsMatch(w, []string{"k=1", "k=2", "x", "j=3"}, w.drain())
		w.restart()
		w.put(log, "k=4")
		first := w.pullOne()
		require.Empty(w, w.pull(), "it is leased")
		afterLeases()
		second := w.pullOne()
		require.Equal(w, []any{"k=4", log, uint32(1), uint32(2)}, []any{textsOf(second)[0], second.Log, first.Attempt, second.Attempt})
		require.True(w, w.answer(second, done))
		require.True(w, w.answer(second, done), "a repeat")
		w.restart()
		require.True(w, w.answer(second, done), "a repeat at the next coordinator")
		afterLeases()
		require.Empty(w, w.pull())
		info := w.info()
		require.Equal(w, []any{uint64(0), false, true}, []any{info.Backlog, info.Unread, info.Oldest.IsZero()})
	})
}

func TestAFailureHoldsUpOnlyItsUnit(t *testing.T) {
	for order, want := range map[api.Order][]string{
		api.OrderByLog: {"k=1", "k=other"},
		api.OrderByKey: {"k=1", "j=3", "x", "k=other"},
		api.OrderNone:  {"k=1", "k=2", "j=3", "x", "k=other"},
	} {
		onNode(t, func(r *rig) {
			r.put("job/a", "k=1", "k=bad", "k=2", "j=3", "x")
			r.put("job/b", "k=other")
			w := r.subscribe("job/", api.SubscriptionConfig{Order: order})
			require.ElementsMatch(r, want, w.drain())
			r.restart()
			for range 100 {
				require.Empty(r, w.drain())
				time.Sleep(time.Second)
			}
			stuck := w.info().StuckEntries
			require.Len(r, stuck, 1)
			require.Equal(r, []any{"job/a", wpd.LSN(2), "no luck"}, []any{stuck[0].Log, stuck[0].LSN, stuck[0].Error})
			require.InDelta(r, 7, stuck[0].Attempts, 1, "the delay doubles")
			w.skip(stuck[0])
			require.Len(r, w.drain(), 5-len(want))
			require.EqualValues(r, 1, w.info().Skipped)
		})
	}
}

func TestLateAnswerLeavesANewerLeaseAlone(t *testing.T) {
	inSources(t, func(w *worker, log string) {
		w.put(log, "k=1")
		old := w.pullOne()
		afterLeases()
		newer := w.pullOne()
		for _, a := range []api.Answer{done, failed, working, {Outcome: api.OutcomeRelease}} {
			require.False(w, w.answer(old, a))
		}
		time.Sleep(api.DefaultLease * 2 / 3)
		require.True(w, w.answer(newer, working))
		time.Sleep(api.DefaultLease * 2 / 3)
		require.Empty(w, w.pull())
		afterLeases()
		require.False(w, w.answer(newer, failed))
		require.True(w, w.answer(newer, done), "no other worker has it")
		require.Empty(w, w.pull())
	})
}

// The node is killed before or after it has stored the lease, and the answer comes before or after its successor has read the entry.
func TestNextCoordinatorTakesAnAnswer(t *testing.T) {
	for _, leaseAge := range []time.Duration{0, time.Second} {
		for _, readFirst := range []bool{false, true} {
			t.Run(fmt.Sprint(leaseAge, readFirst), func(t *testing.T) {
				inSources(t, func(w *worker, log string) {
					w.put(log, "k=1")
					d := w.pullOne()
					time.Sleep(leaseAge)
					w.restart()
					if readFirst {
						require.EqualValues(w, 1, w.info().Pending)
					}
					require.True(w, w.answer(d, working))
					require.Empty(w, w.pull(), "the lease holds")
					require.True(w, w.answer(d, done))
					w.restart()
					w.put(log, "k=2")
					d = w.pullOne()
					require.Equal(w, []string{"k=2"}, textsOf(d))
					time.Sleep(leaseAge)
					w.restart()
					require.True(w, w.answer(d, done))
					w.restart()
					afterLeases()
					require.Empty(w, w.pull())
					require.Zero(w, w.info().Pending)
				})
			})
		}
	}
}

func TestRunOfADeadWorkerComesEntryByEntry(t *testing.T) {
	onNode(t, func(r *rig) {
		r.put("jobs", "1", "2", "3", "4")
		w := r.subscribe("jobs", api.SubscriptionConfig{Order: api.OrderByLog, MaxAttempts: 1, DeadLetters: "dead"})
		run := w.pullOne()
		require.True(r, w.answer(run, api.Answer{Outcome: api.OutcomeWorking, Next: 2}))
		afterLeases()
		d := w.pullOne()
		require.Equal(r, []string{"2"}, textsOf(d))
		w.answer(d, done)
		for range 2 { // the first time, its worker may have had other entries
			require.Equal(r, []string{"3"}, textsOf(w.pullOne()))
			afterLeases()
		}
		require.Equal(r, []string{"4"}, w.drain())
		letters := r.read("dead")
		require.Len(r, letters, 1)
		require.Equal(r, "3", string(letters[0].Data))
	})
}

// The worker takes all that it can get, and dies without any answer if that includes the entry.
func TestEntryThatKillsItsWorkerIsTheOnlyDeadLetter(t *testing.T) {
	for attempts := range uint32(5) {
		onNode(t, func(r *rig) {
			r.put("jobs", numbered("%d", 100)...)
			config := api.SubscriptionConfig{}
			if attempts > 0 {
				config = api.SubscriptionConfig{MaxAttempts: attempts, DeadLetters: "dead"}
			}
			w := r.subscribe("jobs", config)
			handled, deaths := 0, 0
			for range 5 {
				for deliveries := w.pull(); len(deliveries) > 0; deliveries = w.pull() {
					if slices.Contains(textsOf(deliveries...), "50") {
						deaths++
						break
					}
					for _, d := range deliveries {
						require.True(r, w.answer(d, done))
						handled++
					}
				}
				time.Sleep(api.DefaultLease + 10*time.Second)
				if deaths == 2 {
					r.restart()
				}
			}
			require.GreaterOrEqual(r, deaths, 2)
			require.Equal(r, 99, handled+len(slices.DeleteFunc(w.drain(), func(text string) bool { return text == "50" })))
			if attempts > 0 {
				letters := r.read("dead")
				require.Len(r, letters, 1)
				require.Equal(r, "50", string(letters[0].Data))
			}
		})
	}
}

// Jobs take five seconds, and one kills the worker after three.
func TestLongJobsBesideOneThatKillsTheirWorkerAreDone(t *testing.T) {
	for _, attempts := range []uint32{1, 3} {
		onNode(t, func(r *rig) {
			r.put("jobs", numbered("%d", 8)...)
			w := r.subscribe("jobs", api.SubscriptionConfig{MaxAttempts: attempts, DeadLetters: "dead"})
			w.request.Wait = 100 * time.Millisecond
			w.request.Lease = 6 * time.Second
			type job struct {
				api.Delivery
				began time.Time
			}
			var running []job
			handled := 0
			for end := time.Now().Add(3 * time.Minute); handled < 7 || w.info().Backlog > 0; {
				require.True(r, time.Now().Before(end), "it takes too long")
				for _, d := range w.pull() {
					running = append(running, job{d, time.Now()})
				}
				if slices.ContainsFunc(running, func(j job) bool { return textsOf(j.Delivery)[0] == "3" && time.Since(j.began) > 3*time.Second }) {
					running = nil
				}
				for len(running) > 0 && time.Since(running[0].began) > 5*time.Second {
					require.True(r, w.answer(running[0].Delivery, done))
					running = running[1:]
					handled++
				}
			}
			require.Equal(r, 7, handled)
			letters := r.read("dead")
			require.Len(r, letters, 1)
			require.Equal(r, "3", string(letters[0].Data))
		})
	}
}

func headersOf(e wpd.Entry) map[string]string {
	all := map[string]string{}
	for _, h := range e.Headers {
		all[h.Key] = string(h.Value)
	}
	return all
}

// The node is killed at each upload in turn, which then lands or not.
func TestDeadLetterIsAppendedOnce(t *testing.T) {
	kills := 0
	for upload := 1; kills == 2*(upload-1); upload++ {
		for _, lands := range []bool{false, true} {
			onNode(t, func(r *rig) {
				r.put("job/a", "k=bad", "k=2")
				w := r.subscribe("job/", api.SubscriptionConfig{MaxAttempts: 2, DeadLetters: "dead"})
				require.Empty(r, w.drain())
				time.Sleep(time.Second)
				last := failed
				last.Receipt = w.pullOne().Receipt
				killed := killAt(r, upload, lands)
				ctx, cancel := context.WithTimeout(r.Context(), time.Second)
				defer cancel()
				_, _ = w.service().Answer(ctx, w.request.Ref, []api.Answer{last}) // the kill may end it
				time.Sleep(time.Second)
				if killed.Load() {
					kills++
				}
				r.restart()
				afterLeases()
				texts := w.drain()
				afterLeases()
				require.Equal(r, []string{"k=2"}, append(texts, w.drain()...))
				letters := r.read("dead")
				require.Len(r, letters, 1)
				require.Equal(r, "k=bad", string(letters[0].Data))
				require.Subset(r, headersOf(letters[0]), map[string]string{
					"kafka.key": "k", "wpd.dead.subscription": "s", "wpd.dead.log": "job/a", "wpd.dead.lsn": "1", "wpd.dead.attempts": "2",
				})
				require.NotEmpty(r, headersOf(letters[0])["wpd.dead.error"])
				require.EqualValues(r, 1, w.info().DeadLettered)
			})
		}
	}
	require.GreaterOrEqual(t, kills, 8, "the answer, the batch's record, the letter and its completion")
}

func TestDeadLetterOfALargeValueNamesIt(t *testing.T) {
	onNode(t, func(r *rig) {
		writer, err := r.log("jobs").Writer(r.Context())
		require.NoError(r, err)
		lsn, err := writer.AppendValue(r.Context(), strings.NewReader(strings.Repeat("x", 3<<20)), nil)
		require.NoError(r, err)
		require.NoError(r, writer.Close())
		w := r.subscribe("jobs", api.SubscriptionConfig{MaxAttempts: 1, DeadLetters: "dead"})
		d := w.pullOne()
		require.Equal(r, []any{1, lsn}, []any{len(d.Entries), d.Entries[0].LSN})
		w.answer(d, failed)
		require.Empty(r, w.pull())
		letters := r.read("dead")
		require.Len(r, letters, 1)
		require.Subset(r, headersOf(letters[0]), map[string]string{"wpd.dead.lsn": fmt.Sprint(lsn), "wpd.dead.omitted": "the entry is a large value"})
	})
}

func TestFullSubscriptionNamesTheKey(t *testing.T) {
	defer func(n int) { subscriptions.PendingMax = n }(subscriptions.PendingMax)
	subscriptions.PendingMax = 50
	onNode(t, func(r *rig) {
		r.put("jobs", "hot=bad")
		for range 3 {
			r.put("jobs", numbered("hot=%d", 1000)...)
		}
		r.put("jobs", "cold=1")
		w := r.subscribe("jobs", api.SubscriptionConfig{})
		require.Empty(r, w.drain())
		info := w.info()
		require.Contains(r, info.Waiting, `the key "hot"`)
		require.EqualValues(r, 3002, info.Backlog)
		require.Less(r, info.Pending, uint64(1100))
		w.skip(info.StuckEntries[0])
		want := slices.Concat(numbered("hot=%d", 1000), numbered("hot=%d", 1000), numbered("hot=%d", 1000))
		got := w.drain()
		require.Contains(r, got, "cold=1")
		require.Equal(r, want, slices.DeleteFunc(got, func(text string) bool { return text == "cold=1" }))
	})
}

// The backlog is larger than the cache, and its log has a worker all the time.
func TestBacklogOfOneLogHoldsUpNoOther(t *testing.T) {
	onNode(t, func(r *rig) {
		padding := strings.Repeat(" ", 100<<10)
		for batch := range 30 {
			r.put("job/a", numbered(fmt.Sprint(batch, ".%d", padding), 10)...)
		}
		r.put("job/b", "other")
		w := r.subscribe("job/", api.SubscriptionConfig{})
		w.request.Entries = 1
		slow := w.pullOne()
		d := w.pullOne()
		require.Equal(r, []string{"other"}, textsOf(d))
		require.EqualValues(r, 2, w.info().Pending)
		w.answer(d, done)
		w.answer(slow, api.Answer{Outcome: api.OutcomeRelease})
		w.request.Entries = 1000
		got := w.drain()
		require.Len(r, got, 300)
		for i, text := range got {
			require.Equal(r, fmt.Sprintf("%d.%d", i/10, i%10), strings.TrimSpace(text))
		}
	})
}

func TestOldestEntryWithoutAnOrderComesFirst(t *testing.T) {
	onNode(t, func(r *rig) {
		r.put("jobs", "1")
		w := r.subscribe("jobs", api.SubscriptionConfig{})
		w.answer(w.pullOne(), api.Answer{Outcome: api.OutcomeRelease})
		r.put("jobs", "2")
		r.restart()
		r.proc.Faults.Hook(func(context.Context, blobtest.Op) error {
			time.Sleep(time.Second)
			return nil
		})
		w.request.Entries = 1
		require.Equal(r, []string{"1", "2"}, w.drain())
	})
}

// The repeat reaches a coordinator that has read nothing yet, long after the entry was done.
func TestRepeatedRetryFailsNoOtherEntry(t *testing.T) {
	onNode(t, func(r *rig) {
		r.put("job/a", "1")
		w := r.subscribe("job/", api.SubscriptionConfig{MaxAttempts: 2, DeadLetters: "dead"})
		d := w.pullOne()
		w.answer(d, failed)
		time.Sleep(time.Second)
		require.Len(r, w.drain(), 1)
		r.restart()
		r.put("job/a", "2")
		w.answer(d, failed)
		require.EqualValues(r, 1, w.pullOne().Attempt)
	})
}

func TestBadCallsChangeNothing(t *testing.T) {
	onNode(t, func(r *rig) {
		r.put("jobs", "1")
		r.put("other", "1")
		w := r.subscribe("jobs", api.SubscriptionConfig{})
		d := w.pullOne()
		foreign := r.subscribe("other", api.SubscriptionConfig{}).pullOne()
		for want, bad := range map[string]api.Answer{
			"not a receipt":       {Receipt: d.Receipt[1:], Outcome: api.OutcomeDone},
			"does not belong":     {Receipt: foreign.Receipt, Outcome: api.OutcomeDone},
			"no outcome":          {Receipt: d.Receipt},
			"not in the delivery": {Receipt: d.Receipt, Outcome: api.OutcomeRetry, Next: 2},
		} {
			_, err := w.service().Answer(r.Context(), w.request.Ref, []api.Answer{{Receipt: d.Receipt, Outcome: api.OutcomeDone}, bad})
			require.ErrorIs(r, err, api.ErrInvalid)
			require.ErrorContains(r, err, want)
		}
		for want, config := range map[string]api.SubscriptionConfig{
			"has the order key":       {Order: api.OrderNone},
			"no limit of attempts, b": {MaxAttempts: 3, DeadLetters: "dead"},
			"go together":             {MaxAttempts: 3},
			"its own dead letters":    {MaxAttempts: 3, DeadLetters: "jobs"},
		} {
			_, err := w.service().Pull(r.Context(), r.subscribe("jobs", config).request)
			require.ErrorIs(r, err, api.ErrInvalid)
			require.ErrorContains(r, err, want)
		}
		_, err := r.client().Log(r.Context(), "dead")
		require.ErrorIs(r, err, api.ErrNotFound)
		require.EqualValues(r, 1, w.info().Leased)
	})
}

func TestResetAndDelete(t *testing.T) {
	inSources(t, func(w *worker, log string) {
		w.put(log, "k=1")
		d := w.pullOne()
		reset := func(start string) {
			_, err := w.service().ResetSubscription(w.Context(), api.SubscriptionReset{Ref: w.request.Ref, Start: start})
			require.NoError(w, err)
		}
		reset("earliest")
		require.False(w, w.answer(d, done))
		require.True(w, w.answer(w.pullOne(), api.Answer{Outcome: api.OutcomeRetry, Delay: time.Hour}))
		require.Empty(w, w.pull())
		reset("")
		require.EqualValues(w, 2, w.pullOne().Attempt)
		reset("tail")
		w.restart()
		w.put(log, "k=2")
		require.Equal(w, []string{"k=2"}, w.drain())

		w.request.Ref.ID = w.info().Ref.ID
		require.NoError(w, w.service().DeleteSubscription(w.Context(), w.request.Ref))
		w.restart()
		_, err := w.service().Pull(w.Context(), w.request)
		require.ErrorIs(w, err, api.ErrNotFound)
		w.request.Ref.ID = 0
		require.Len(w, w.drain(), 2)
	})
}

func TestWaitingWorkerGetsANewLogAndTheEndOfAClosedOne(t *testing.T) {
	onNode(t, func(r *rig) {
		w := r.subscribe("job/", api.SubscriptionConfig{})
		w.request.Wait = time.Minute
		began := time.Now()
		time.AfterFunc(10*time.Second, func() { r.put("job/a", "1") })
		require.Equal(r, []string{"1"}, textsOf(w.pullOne()))
		require.Less(r, time.Since(began), 11*time.Second)

		w = r.subscribe("job/a", api.SubscriptionConfig{})
		require.Len(r, w.drain(), 1)
		w.request.Wait = time.Minute
		time.AfterFunc(time.Second, func() { require.NoError(r, r.client().CloseLog(r.Context(), "job/a")) })
		pulled, err := w.service().Pull(r.Context(), w.request)
		require.NoError(r, err)
		require.True(r, pulled.Finished)
		require.Less(r, time.Since(began), 20*time.Second)
	})
}

func TestAgeGrowsWithoutWorkersAndIdlenessIsFree(t *testing.T) {
	inSources(t, func(w *worker, log string) {
		const age = "wpd_subscription_oldest_age_seconds"
		scrapeFor := func(minutes int) (requests int) {
			count := func() int { return w.proc.Faults.Count(blobtest.Create) + w.proc.Faults.Count(blobtest.Read) }
			before := count()
			for range minutes {
				require.Zero(w, w.gauge(age))
				time.Sleep(time.Minute)
			}
			return count() - before
		}
		w.put(log, "1")
		scrapeFor(3)
		without := scrapeFor(5)
		w.drain()
		w.restart()
		scrapeFor(3)
		require.InDelta(w, without, scrapeFor(5), 2, "the node's own checks of its bucket go on")
		w.put(log, "2")
		time.Sleep(time.Minute)
		require.InDelta(w, 60, w.gauge(age), 2)
	})
}

func TestListingHasEachSubscriptionOnce(t *testing.T) {
	onNode(t, func(r *rig) {
		var want, got []string
		for i := range 1100 {
			ref := api.SubscriptionRef{Name: fmt.Sprint("s", i%2), Prefix: fmt.Sprintf("p%04d/", i)}
			_, err := r.client().Service().ResetSubscription(r.Context(), api.SubscriptionReset{Ref: ref, Start: "earliest"})
			require.NoError(r, err)
			want = append(want, ref.Prefix)
		}
		for info, err := range r.client().Subscriptions(r.Context(), "p") {
			require.NoError(r, err)
			got = append(got, info.Ref.Prefix)
		}
		require.Equal(r, want, got)
	})
}

package router

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/streams"
)

// sweepWorld is the metadata, and a writer that says of every log that it lasts another day.
type sweepWorld struct {
	Meta  // only View and Identity are called
	t     *testing.T
	state *fsm.State
	views int
	err   error
	takes time.Duration // for each answer

	mu    sync.Mutex
	asked []fragment.LogID
}

func (w *sweepWorld) View(f func(*fsm.State)) {
	w.views++
	f(w.state)
}

func (w *sweepWorld) Identity() string { return "here" }

func (w *sweepWorld) Do(_ context.Context, r streams.Request) (streams.Result, error) {
	time.Sleep(w.takes)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.asked = append(w.asked, r.Log)
	if w.err != nil {
		return streams.Result{}, w.err
	}
	return streams.Result{Expires: fragment.Micros(time.Now().Add(24 * time.Hour).UnixMicro())}, nil
}

func (w *sweepWorld) apply(c *fsmpb.Command) fsm.Result {
	r, err := w.state.Apply(w.state.AppliedIndex()+1, c)
	require.NoError(w.t, err)
	require.NoError(w.t, r.Err)
	return r
}

func (w *sweepWorld) create(ttl int64) fragment.LogID {
	config := fsm.LogConfig{EntryBytesMax: 1, Attributes: streams.Attributes{TTL: &ttl}.String()}
	return w.apply(fsm.NewCreateLog(fmt.Sprint("log", w.state.HighestLog()), config, fragment.Micros(time.Now().UnixMicro()))).Log.ID
}

func TestSweepLooksOnlyAtLogsThatAreDue(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := &sweepWorld{t: t, state: fsm.New()}
		w.apply(fsm.NewInitCluster(fragment.ClusterID{1}, fsm.FeatureLevel))
		w.apply(fsm.NewRegisterBoot(fsm.Node{Identity: "other", Name: "other", Boot: 1, Feature: fsm.FeatureLevel}))
		chain := w.apply(fsm.NewGrantChain("other", 1, fsm.Grant{Window: 8})).Epoch
		job := sweepJob(w, w, slog.New(slog.DiscardHandler))
		round := func(want ...fragment.LogID) {
			t.Helper()
			w.asked = nil
			time.Sleep(sweepEvery)
			job.Round(t.Context())
			require.ElementsMatch(t, want, w.asked)
		}
		short := w.create(90)
		held := w.create(90)
		deleted := w.create(90)
		elsewhere := w.create(90)
		w.apply(fsm.NewSetHold(held, "hold", 0))
		attached := w.apply(fsm.NewAttach(elsewhere, chain, 1, 0, false)).Log
		round()
		w.apply(fsm.NewDeleteLog(deleted))
		w.err = api.ErrUnavailable
		round(short)
		w.err = nil
		round(short)
		round()

		for range 10_000 { // more changes than the metadata remember
			w.create(1 << 20)
		}
		round()
		w.views = 0
		require.Less(t, testing.AllocsPerRun(1, func() { job.Round(t.Context()) }), 100.0)
		require.LessOrEqual(t, w.views, 4)

		w.apply(fsm.NewReleaseHold(held, "hold"))
		round(held)
		w.apply(fsm.NewDetach(elsewhere, attached.Attachment, 1))
		round(elsewhere)

		orphaned := w.create(1)
		w.apply(fsm.NewAttach(orphaned, chain, 1, 0, false))
		round()
		w.apply(fsm.NewBeginSeal(chain, 0, "other"))
		round(orphaned)
		time.Sleep(24 * time.Hour)
		round(short, held, elsewhere, orphaned)
	})
}

func TestSweepAsksManyLogsAtOnce(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := &sweepWorld{t: t, state: fsm.New(), takes: time.Second}
		w.apply(fsm.NewInitCluster(fragment.ClusterID{1}, fsm.FeatureLevel))
		for range 3 * asksAtOnce {
			w.create(1)
		}
		time.Sleep(sweepEvery)
		began := time.Now()
		sweepJob(w, w, slog.New(slog.DiscardHandler)).Round(t.Context())
		require.Len(t, w.asked, 3*asksAtOnce)
		require.Equal(t, 3*w.takes, time.Since(began))
	})
}

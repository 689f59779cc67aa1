package main

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

type world struct {
	*testcluster.Cluster
	t    *testing.T
	ctx  context.Context
	file string
}

func inWorld(t *testing.T, nodes int, test func(*world)) {
	bubble.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
		defer cancel()
		test(&world{testcluster.New(t, nodes), t, ctx, filepath.Join(t.TempDir(), "balances.json")})
	})
}

func (w *world) try(command string) error {
	return run(w.ctx, w.Client(), w.file, strings.Fields(command))
}

func (w *world) do(commands ...string) {
	w.t.Helper()
	for _, command := range commands {
		require.NoError(w.t, w.try(command), command)
	}
}

// catchUp starts the read model, and kills it when it has caught up. Only its file is left.
func (w *world) catchUp() *model {
	w.t.Helper()
	ctx, kill := context.WithCancel(w.ctx)
	defer kill()
	require.ErrorIs(w.t, follow(ctx, w.Client(), w.file, func(*model) { kill() }), context.Canceled)
	m, err := loadModel(w.file)
	require.NoError(w.t, err)
	return m
}

// inLogs returns the balances that the logs have, each read by itself.
func (w *world) inLogs() map[string]int64 {
	balances := make(map[string]int64)
	for info, err := range w.Client().Logs(w.ctx, prefix) {
		require.NoError(w.t, err)
		a, err := bank{w.Client()}.load(w.ctx, strings.TrimPrefix(info.Name, prefix))
		require.NoError(w.t, err)
		balances[a.Name] = a.Balance
	}
	return balances
}

func TestTrimmedAccountGivesNoBalance(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		w.do("open alice", "deposit alice 10", "deposit alice 5")
		log, err := w.Client().Log(w.ctx, prefix+"alice")
		require.NoError(t, err)
		_, err = log.SaveSnapshot(w.ctx, wpd.Through(2), strings.NewReader("10"), wpd.SnapshotOptions{Trim: true})
		require.NoError(t, err)

		require.ErrorAs(t, w.try("deposit alice 1"), new(*wpd.TrimmedError))
		require.ErrorAs(t, follow(w.ctx, w.Client(), w.file, func(*model) {}), new(*wpd.TrimmedError))
	})
}

// The read model is killed again and again while tellers work, and later a node is.
func TestBalancesSurviveKills(t *testing.T) {
	const accounts = 4
	inWorld(t, 3, func(w *world) {
		for i := range accounts {
			w.do(fmt.Sprint("open ", i), fmt.Sprint("deposit ", i, " 100"))
		}
		positions := make(map[string]bool)
		for round := range 6 {
			var tellers sync.WaitGroup
			for i := range 2 {
				from := (round + i) % accounts
				tellers.Go(func() { assert.NoError(w.t, w.try(fmt.Sprint("transfer ", from, (from+1)%accounts, 1+round))) })
			}
			life, kill := context.WithTimeout(w.ctx, time.Duration(1+round*round)*20*time.Millisecond)
			require.ErrorIs(w.t, follow(life, w.Client(), w.file, func(*model) {}), context.DeadlineExceeded)
			kill()
			tellers.Wait()
			m, err := loadModel(w.file)
			require.NoError(w.t, err)
			positions[m.Position] = true
			if round == 3 {
				w.Kill(w.Writer(prefix + "0"))
			}
		}
		require.Greater(w.t, len(positions), 2, "the model was killed at several positions")
		want := w.inLogs()
		require.Equal(w.t, map[string]int64{"0": 97, "1": 96, "2": 103, "3": 104}, want)
		require.Equal(w.t, want, w.catchUp().balances())
	})
}

func TestPageIsAppliedOnce(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		w.do("open alice", "deposit alice 10")
		w.catchUp()
		w.do("open bob", "transfer alice bob 3")
		want := map[string]int64{"alice": 7, "bob": 3}

		// The model dies after it has applied a page, and before it has stored it.
		require.NoError(w.t, os.Mkdir(w.file+".new", 0o700))
		var failure *fs.PathError
		require.ErrorAs(w.t, w.try("follow"), &failure)
		require.NoError(w.t, os.Remove(w.file+".new"))
		require.Equal(w.t, want, w.catchUp().balances())

		// Compaction merges the events before the position with those after it.
		w.do("deposit bob 4")
		_, err := w.Client().RunGC(w.ctx)
		require.NoError(t, err)
		require.Equal(w.t, map[string]int64{"alice": 7, "bob": 7}, w.catchUp().balances())
	})
}

func TestAccountThatWasDeletedEarlyIsDropped(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		w.do("open alice", "open bob", "deposit alice 10")
		w.catchUp()
		w.do("transfer alice bob 10", "close alice")
		require.NoError(t, w.Client().Delete(w.ctx, prefix+"alice"))
		require.Equal(t, map[string]int64{"bob": 10}, w.catchUp().balances())
	})
}

func TestInexactPageIsRefused(t *testing.T) {
	for _, page := range []wpd.PrefixPage{{MayHaveMissed: true}, {MayRepeat: []string{"a"}}, {Trimmed: []wpd.PrefixTrim{{To: 2}}}} {
		require.ErrorIs(t, new(model).apply(page), errInexact)
	}
}

func TestClosedAccountIsDeletedAndOpenedAgain(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		w.do("open alice", "open bob", "deposit alice 10")
		w.catchUp()
		w.do("transfer alice bob 10", "close alice", "purge")
		require.ErrorContains(w.t, w.try("open alice"), "exists", "the model has not seen the closing event, so the log stays")
		require.ErrorContains(w.t, w.try("transfer bob alice 1"), "not open")
		require.Equal(w.t, map[string]int64{"bob": 10}, w.catchUp().balances())

		w.do("purge")
		require.ErrorIs(w.t, w.try("deposit alice 1"), wpd.ErrNotFound)
		w.do("open alice", "deposit alice 2", "purge")
		want := map[string]int64{"alice": 2, "bob": 10}
		require.Equal(w.t, want, w.inLogs())
		require.Equal(w.t, want, w.catchUp().balances())
	})
}

func TestNewestLogOfANameCounts(t *testing.T) {
	m := &model{Accounts: map[wpd.LogID]account{}}
	for id := range wpd.LogID(20) { // each is a restore of the one before, with one more deposit
		m.Accounts[id] = account{Name: "alice", Balance: int64(id)}
	}
	require.Equal(t, map[string]int64{"alice": 19}, m.balances())
}

func TestRefusedCommands(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		w.do("open alice", "open bob", "deposit alice 10")
		for command, want := range map[string]string{
			"transfer alice bob 11": "has only 10",
			"deposit alice -1":      "want a whole number",
			"close alice":           "still has 10",
			"deposit alice":         "usage",
		} {
			require.ErrorContains(w.t, w.try(command), want)
		}
		require.Equal(w.t, map[string]int64{"alice": 10, "bob": 0}, w.inLogs())
	})
}

package node_test

import (
	"bytes"
	"context"
	"io"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/cluster/metalog"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/topics"
	"github.com/wpd-io/wpd/wal/txn"
)

// stateOf joins a log's entries. With restore, it begins with the log's snapshot.
func stateOf(t *testing.T, log *wpd.Log, restore bool) string {
	t.Helper()
	var state strings.Builder
	opts := []wpd.ReadOption{wpd.Linearizable()}
	if restore {
		opts = append(opts, wpd.Restore(func(s *wpd.Snapshot) error { return errOf(io.Copy(&state, s)) }))
	}
	for e, err := range log.Read(t.Context(), wpd.Earliest, opts...) {
		require.NoError(t, err)
		state.Write(e.Data)
	}
	return state.String()
}

func requireState(t *testing.T, want string, log *wpd.Log) {
	t.Helper()
	require.Equal(t, want, stateOf(t, log, false), "by its entries")
	require.Equal(t, want, stateOf(t, log, true), "by its snapshot")
}

func saveState(t *testing.T, log *wpd.Log, next wpd.LSN, state string, o wpd.SnapshotOptions) error {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	return errOf(log.SaveSnapshot(ctx, wpd.Before(next), strings.NewReader(state), o))
}

func forkAt(t *testing.T, log *wpd.Log, name string, at wpd.LSN) *wpd.Log {
	t.Helper()
	fork, err := log.Fork(t.Context(), name, wpd.ForkOptions{At: at})
	require.NoError(t, err)
	return fork
}

// appendBC appends "b" and "c" atomically.
func appendBC(t *testing.T, in *instance, log *wpd.Log) wpd.Ack {
	entries := []wpd.Entry{{Data: []byte("b")}, {Data: []byte("c")}}
	acks, err := in.Client().AppendAtomic(t.Context(), wpd.Atomic{Parts: []wpd.Part{{Log: log, Entries: entries}}})
	require.NoError(t, err)
	return acks[0]
}

// openTransaction appends an entry in a transaction that no coordinator knows, and returns how to end that.
func openTransaction(t *testing.T, in *instance, log *wpd.Log, data string) (end func(commit bool)) {
	participant := in.Logs().Transactions()
	producer := txn.Producer{ID: 1 << 40}
	part := api.AtomicPart{Log: log.ID(), Entries: []fragment.Entry{{Data: []byte(data)}}}
	join := func(context.Context, fragment.LogID) (txn.Grant, error) { return txn.Grant{Serial: 1}, nil }
	_, err := participant.Stage(t.Context(), producer, join, part)
	require.NoError(t, err)
	return func(commit bool) {
		_, err := participant.End(t.Context(), log.ID(), txn.End{Decision: txn.Decision{Producer: producer.ID, Serial: 1, Commit: commit}})
		require.NoError(t, err)
	}
}

func onInstance(t *testing.T, test func(*testing.T, *instance)) {
	bubble.Test(t, func(t *testing.T) {
		in := newStatelessBucket(t).start()
		defer in.kill()
		test(t, in)
	})
}

func TestForkAtTheSnapshotOfAnAtomicAppend(t *testing.T) {
	onInstance(t, func(t *testing.T, in *instance) {
		log := in.put(t, "db", "a")
		ack := appendBC(t, in, log)
		requireState(t, "a", forkAt(t, log, "without-snapshot", ack.To))
		require.NoError(t, saveState(t, log, ack.To, "abc", wpd.SnapshotOptions{}))
		in.put(t, "db", "d")

		fork := forkAt(t, log, "fork", ack.To)
		requireState(t, "abc", fork)
		info, err := fork.Info(t.Context())
		require.NoError(t, err)
		require.Equal(t, ack.To+1, info.Fork.At)
		require.Len(t, info.Snapshots, 1)
		in.put(t, "fork", "e")
		requireState(t, "abce", fork)
		requireState(t, "abc", forkAt(t, fork, "fork-of-fork", ack.To))
		requireState(t, "a", forkAt(t, log, "before-the-snapshot", ack.To-1))

		require.NoError(t, saveState(t, log, ack.To, "abc", wpd.SnapshotOptions{Keep: 1, Trim: true}))
		require.Equal(t, "abc", stateOf(t, forkAt(t, log, "trimmed", ack.To), true))
	})
}

func TestForkThatWouldSplitASnapshotIsRefused(t *testing.T) {
	onInstance(t, func(t *testing.T, in *instance) {
		log := in.put(t, "db", "a")
		ack := appendBC(t, in, log)
		require.NoError(t, saveState(t, log, ack.From+1, "ab", wpd.SnapshotOptions{}))
		_, err := log.Fork(t.Context(), "fork", wpd.ForkOptions{At: ack.From + 1})
		require.ErrorIs(t, err, wpd.ErrInvalid)
		require.ErrorContains(t, err, "fork it before LSN 3, or at LSN 5 or later")
		requireState(t, "abc", forkAt(t, log, "fork", 5))
	})
}

func TestTopicForkThatWouldSplitASnapshotIsRefused(t *testing.T) {
	onInstance(t, func(t *testing.T, in *instance) {
		service := node.Router(in.Node).Topics()
		topic, err := service.Create(t.Context(), "t", 1, topics.Config{}, false)
		require.NoError(t, err)
		log := in.put(t, "t", "a")
		ack := appendBC(t, in, log)
		require.NoError(t, saveState(t, log, ack.To, "abc", wpd.SnapshotOptions{}))
		_, err = service.Fork(t.Context(), topic, "fork", []fragment.LSN{ack.To})
		require.ErrorIs(t, err, wpd.ErrInvalid)
		_, err = service.Fork(t.Context(), topic, "fork", []fragment.LSN{ack.To + 1})
		require.NoError(t, err)
		requireState(t, "abc", in.put(t, "fork"))
	})
}

func TestSnapshotInsideATransaction(t *testing.T) {
	for name, commit := range map[string]bool{"committed": true, "aborted": false} {
		t.Run(name, func(t *testing.T) {
			onInstance(t, func(t *testing.T, in *instance) {
				log := in.put(t, "db", "a")
				require.NoError(t, saveState(t, log, 2, "a", wpd.SnapshotOptions{}))
				end := openTransaction(t, in, log, "b")
				in.put(t, "db", "c", "d")
				err := saveState(t, log, 4, "ac", wpd.SnapshotOptions{})
				require.ErrorIs(t, err, wpd.ErrUnavailable)
				require.ErrorContains(t, err, "open from LSN 2 on")
				requireState(t, "acd", forkAt(t, log, "while-open", 0))

				state := map[bool]string{true: "abc", false: "ac"}[commit]
				var saving sync.WaitGroup
				saving.Go(func() { assert.NoError(t, saveState(t, log, 4, state, wpd.SnapshotOptions{})) })
				time.Sleep(time.Second)
				end(commit)
				saving.Wait()
				requireState(t, state+"d", log)
				if commit {
					_, err = log.Fork(t.Context(), "fork", wpd.ForkOptions{At: 4})
					require.ErrorIs(t, err, wpd.ErrInvalid)
					requireState(t, "abcd", forkAt(t, log, "fork", 5))
				} else {
					requireState(t, "ac", forkAt(t, log, "fork", 4))
				}
			})
		})
	}
}

// The fork is checked before the snapshot is committed, and created afterwards.
func TestForkDropsASnapshotThatOvertakesIt(t *testing.T) {
	onInstance(t, func(t *testing.T, in *instance) {
		log := in.put(t, "db", "a")
		ack := appendBC(t, in, log)
		const state = "the state after a, b and c"
		var stored atomic.Bool
		commit := in.faults.Add(blobtest.Fault{Kind: blobtest.Create, Hang: true, Match: func(op blobtest.Op) bool {
			if bytes.Contains(slices.Concat(op.Parts...), []byte(state)) {
				stored.Store(true)
			}
			return stored.Load() && strings.HasPrefix(op.Key, metalog.Prefix)
		}})
		var calls sync.WaitGroup
		calls.Go(func() { assert.NoError(t, saveState(t, log, ack.To, state, wpd.SnapshotOptions{})) })
		require.NoError(t, commit.Wait(t.Context(), 1))
		calls.Go(func() { assert.NoError(t, errOf(log.Fork(t.Context(), "fork", wpd.ForkOptions{At: ack.To}))) })
		synctest.Wait()
		commit.Remove()
		calls.Wait()
		requireState(t, "a", in.put(t, "fork"))
		require.Equal(t, state, stateOf(t, log, true))
	})
}

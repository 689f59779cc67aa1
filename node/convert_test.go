package node_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/cluster"
	"github.com/wpd-io/wpd/cluster/metalog"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/internal/maintenance/recovery"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/offline"
)

func (b *statelessBucket) direct() *blobstore.Bucket {
	return blobstore.New(b.mem, blobstore.Options{})
}

// useDir makes later starts use a data directory, or none.
func (b *statelessBucket) useDir(dir string) {
	b.config.DataDir = dir
	b.config.Stateless = dir == ""
}

func (b *statelessBucket) tryConvert(dir string, stateless bool) error {
	_, err := node.Convert(b.t.Context(), node.ConvertConfig{Store: b.direct(), DataDir: dir, Stateless: stateless})
	return err
}

func (b *statelessBucket) convert(dir string, stateless bool) {
	b.t.Helper()
	require.NoError(b.t, b.tryConvert(dir, stateless))
	if stateless {
		dir = ""
	}
	b.useDir(dir)
}

// refusesToConvert returns the error of a conversion that must change nothing in the bucket.
func (b *statelessBucket) refusesToConvert(dir string, stateless bool) error {
	b.t.Helper()
	before := b.mem.Keys("")
	err := b.tryConvert(dir, stateless)
	require.Error(b.t, err)
	require.Equal(b.t, before, b.mem.Keys(""))
	return err
}

func (b *statelessBucket) verify() *offline.Report {
	b.t.Helper()
	r, err := offline.Verify(b.t.Context(), b.direct(), offline.VerifyOptions{})
	require.NoError(b.t, err)
	return r
}

func (b *statelessBucket) requireWhole() {
	b.t.Helper()
	r := b.verify()
	require.Empty(b.t, r.Problems)
	for _, note := range r.Notes {
		require.NotEqual(b.t, offline.NoteForeign, note.Kind, note.Object)
	}
}

// fillMetadata stores what only the metadata tell, or what a recovery would change.
func (in *instance) fillMetadata(t *testing.T) {
	ctx, c := t.Context(), in.Client()
	orders := in.put(t, "orders", "a", "b", "c", "d")
	_, err := orders.Fork(ctx, "fork", wpd.ForkOptions{At: 3})
	require.NoError(t, err)
	require.NoError(t, orders.Trim(ctx, 2))
	_, err = orders.Hold(ctx, "audit", 3)
	require.NoError(t, err)
	_, err = orders.SetCursor(ctx, "billing", wpd.From(3))
	require.NoError(t, err)
	for _, name := range []string{"active", "revoked"} {
		_, _, err = c.CreateToken(ctx, name, wpd.TokenConfig{Allow: []string{"admin"}})
		require.NoError(t, err)
	}
	require.NoError(t, c.RevokeToken(ctx, "revoked"))
	_, err = c.Create(ctx, "empty", wpd.LogConfig{RetentionAge: time.Hour})
	require.NoError(t, err)
	w, err := in.put(t, "primary").Writer(ctx, wpd.ExclusiveAt(7), wpd.ProducerID("db"))
	require.NoError(t, err)
	put(t, w, "p1", "p2")
	_, err = w.SaveSnapshot(ctx, wpd.Through(1), strings.NewReader("state"), wpd.SnapshotOptions{})
	require.NoError(t, err)
	require.NoError(t, w.Close())
	in.put(t, "deleted", "x")
	require.NoError(t, c.Delete(ctx, "deleted"))
}

// requireFilled checks what fillMetadata has stored.
func (in *instance) requireFilled(t *testing.T, token wpd.TokenState) {
	t.Helper()
	ctx, c := t.Context(), in.Client()
	require.Equal(t, []string{"b", "c", "d"}, in.get(t, "orders"))
	require.Equal(t, []string{"a", "b"}, in.get(t, "fork"))
	require.Empty(t, in.get(t, "empty"))
	_, err := c.Log(ctx, "deleted")
	require.ErrorIs(t, err, wpd.ErrNotFound)
	orders := in.put(t, "orders")
	require.True(t, errs.Has[*wpd.HeldError](orders.Trim(ctx, 4)))
	cursor, err := orders.Cursor(ctx, "billing")
	require.NoError(t, err)
	require.EqualValues(t, 3, cursor.Next)
	tokens, err := c.Tokens(ctx)
	require.NoError(t, err)
	require.Equal(t, []wpd.TokenState{token, wpd.TokenRevoked}, []wpd.TokenState{tokens[0].State, tokens[1].State})
	primary, err := c.Log(ctx, "primary")
	require.NoError(t, err)
	_, err = primary.Writer(ctx, wpd.ExclusiveAt(6))
	require.True(t, errs.Has[*wpd.FencedError](err), "%v", err)
	snapshot, err := primary.OpenSnapshot(ctx)
	require.NoError(t, err)
	state, err := io.ReadAll(snapshot)
	require.NoError(t, err)
	require.Equal(t, "state", string(state))
	require.NoError(t, snapshot.Close())
}

// logRecords returns each log's generation, settings and holds.
func (in *instance) logRecords(t *testing.T) (all []string) {
	var saved bytes.Buffer
	require.NoError(t, in.SaveSnapshot(t.Context(), &saved))
	s, err := fsm.Restore(&saved, nil)
	require.NoError(t, err)
	for l := range s.Logs("") {
		all = append(all, fmt.Sprint(l.ID, l.Name, l.Generation, l.Config, l.Holds))
	}
	return all
}

func TestConvertBothWays(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := newStatelessBucket(t)
		b.config.Name = "db"
		b.config.Encryption = node.EncryptionConfig{Store: blobstore.New(blobtest.NewMem(), blobstore.Options{}), MasterKey: make([]byte, 32), NewLogs: true}
		dir := filepath.Join(t.TempDir(), "node")
		in := b.start()
		b.config.Name = ""
		in.fillMetadata(t)
		expiring, err := in.Client().Create(t.Context(), "expiring", wpd.LogConfig{RetentionAge: time.Hour})
		require.NoError(t, err)
		put(t, openWriter(t, expiring), "old")
		want := in.logRecords(t)
		in.kill()
		time.Sleep(2 * time.Hour) // a recovery would now pause retention

		var entries []string
		for _, stateless := range []bool{false, true, false} {
			old := *b
			b.convert(dir, stateless)
			require.ErrorIs(t, b.refusesToConvert(dir, stateless), cluster.ErrAlreadyConverted)
			err := old.open(old.connect())
			require.True(t, errs.Has[*cluster.ModeError](err), "the old node does not start: %v", err)

			in = b.start()
			require.ErrorIs(t, b.tryConvert(dir, stateless), cluster.ErrAlreadyConverted)
			require.Equal(t, want, in.logRecords(t)[:len(want)])
			in.requireFilled(t, wpd.TokenActive)
			status, err := in.Status(t.Context())
			require.NoError(t, err)
			require.Equal(t, "db", status.GetNodeId())
			require.Empty(t, status.GetKeys().GetNotOwner())
			entries = append(entries, fmt.Sprint(len(entries)))
			in.put(t, "zebra", entries[len(entries)-1])
			require.Equal(t, entries, in.get(t, "zebra"))
			in.kill()
			b.requireWhole()
		}
	})
}

// A conversion has nothing to do only if its arguments describe the result of the earlier one.
func TestConvertAgainWithOtherArguments(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := newStatelessBucket(t)
		first, second := filepath.Join(t.TempDir(), "first"), filepath.Join(t.TempDir(), "second")
		convertAs := func(name, dir string, stateless bool) error {
			_, err := node.Convert(t.Context(), node.ConvertConfig{Store: b.direct(), DataDir: dir, Stateless: stateless, Name: name})
			return err
		}
		requireOnlyIn := func(dir, name, other string) {
			t.Helper()
			require.ErrorIs(t, b.refusesToConvert(dir, false), cluster.ErrAlreadyConverted)
			require.ErrorIs(t, convertAs(name, dir, false), cluster.ErrAlreadyConverted)
			require.ErrorAs(t, convertAs("another", dir, false), new(*cluster.NameError))
			var refusal *cluster.ConversionError
			require.ErrorAs(t, b.refusesToConvert(other, false), &refusal)
			require.Contains(t, refusal.Reason, other+" is not that directory")
			require.Contains(t, refusal.Remedy, "--to stateless")
		}
		in := b.start()
		in.put(t, "a", "1")
		require.NoError(t, in.Close())

		require.NoError(t, convertAs("wrong", first, false))
		requireOnlyIn(first, "wrong", second)

		// The way out that the refusal names.
		b.convert(first, true)
		require.ErrorAs(t, convertAs("another", first, true), new(*cluster.NameError))
		require.ErrorIs(t, b.refusesToConvert(filepath.Join(first, "deleted"), true), cluster.ErrAlreadyConverted)
		require.NoError(t, convertAs("right", second, false))
		requireOnlyIn(second, "right", first)

		b.useDir(second)
		in = b.start()
		require.Equal(t, []string{"1"}, in.get(t, "a"))
		require.ErrorIs(t, convertAs("right", second, false), cluster.ErrAlreadyConverted)
		require.ErrorAs(t, convertAs("another", second, false), new(*cluster.LockedError))
		require.NoError(t, in.Close())
		requireOnlyIn(second, "right", first)
		missing := filepath.Join(t.TempDir(), "missing")
		requireOnlyIn(second, "right", missing)
		require.NoDirExists(t, missing)

		// The bucket of a stateless node says nothing about the directory of another deployment.
		foreign := newStatelessBucket(t)
		require.NoError(t, foreign.start().Close())
		require.ErrorAs(t, foreign.refusesToConvert(second, true), new(*cluster.OtherClusterError))
	})
}

// Each run is cut off at a later create than the one before. The last one must still lose nothing.
func TestConvertCutOff(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := newStatelessBucket(t)
		dir := filepath.Join(t.TempDir(), "node")
		in := b.start()
		in.fillMetadata(t)
		want := in.logRecords(t)
		in.kill()
		for _, stateless := range []bool{false, true} {
			cuts := 0
			for allowed := int64(1); ; allowed++ {
				ctx, cancel := context.WithCancel(t.Context())
				var creates atomic.Int64
				faults := blobtest.NewFaults(b.mem)
				faults.Add(blobtest.Fault{Kind: blobtest.Create, After: context.Canceled, Match: func(blobtest.Op) bool {
					last := creates.Add(1) == allowed
					if last {
						time.AfterFunc(time.Nanosecond, cancel)
					}
					return last
				}})
				faults.Hook(func(context.Context, blobtest.Op) error {
					if creates.Load() >= allowed {
						return errKilled
					}
					return nil
				})
				_, err := node.Convert(ctx, node.ConvertConfig{Store: blobstore.New(faults, blobstore.Options{}), DataDir: dir, Stateless: stateless})
				cancel()
				if creates.Load() < allowed {
					require.True(t, err == nil || stateless && errors.Is(err, cluster.ErrAlreadyConverted), "%v", err)
					break
				}
				require.Error(t, err)
				cuts++
			}
			require.Greater(t, cuts, 4)
			b.useDir(map[bool]string{false: dir}[stateless])
			in = b.start()
			require.Equal(t, want, in.logRecords(t))
			in.requireFilled(t, wpd.TokenActive)
			in.kill()
		}
		b.requireWhole()
	})
}

func TestConvertRefuses(t *testing.T) {
	incomplete := func(t *testing.T, err error, text string) {
		t.Helper()
		require.True(t, errs.Has[*cluster.ConversionError](err), "%v", err)
		require.ErrorContains(t, err, text)
	}
	t.Run("a stateless node", func(t *testing.T) {
		bubble.Test(t, func(t *testing.T) {
			b := newStatelessBucket(t)
			dir := t.TempDir()
			in := b.start()
			wait := in.keepBusy(t)
			time.Sleep(time.Second)
			err := b.tryConvert(dir, false)
			require.True(t, errs.Has[*recovery.AliveError](err), "%v", err)
			require.NoError(t, in.Err())
			in.kill()
			wait()

			in = b.start()
			in.put(t, "a", "1")
			in.put(t, "b", "1")
			in.kill()
			records := b.mem.Keys(metalog.Prefix)
			b.mem.Lose(records[len(records)-2])
			incomplete(t, b.refusesToConvert(dir, false), records[len(records)-2])
			b.mem.Lose(records[len(records)-1])
			incomplete(t, b.refusesToConvert(dir, false), "its last records are lost")
		})
	})
	t.Run("a data directory", func(t *testing.T) {
		bubble.Test(t, func(t *testing.T) {
			b := newStatelessBucket(t)
			dir, older := t.TempDir(), t.TempDir()
			b.useDir(dir)
			in := b.start()
			require.True(t, errs.Has[*cluster.LockedError](b.tryConvert(dir, true)))
			require.NoError(t, in.Close())
			require.NoError(t, os.CopyFS(older, os.DirFS(dir)))

			in = b.start()
			fast, err := in.Client().Create(t.Context(), "fast", wpd.LogConfig{Durability: wpd.DurabilityJournal})
			require.NoError(t, err)
			put(t, openWriter(t, fast), "1")
			in.kill()
			incomplete(t, b.refusesToConvert(dir, true), "durability journal: fast")
			incomplete(t, b.refusesToConvert(older, true), "older than the bucket")
			incomplete(t, b.refusesToConvert(t.TempDir(), true), "give that directory")
			missing := filepath.Join(dir, "missing")
			require.ErrorIs(t, b.refusesToConvert(missing, true), os.ErrNotExist)
			require.NoDirExists(t, missing)

			report := b.recover(node.RecoverConfig{DataDir: dir, Stateless: true})
			require.Equal(t, []string{"fast"}, report.JournalsDropped)
			in = b.start()
			require.Equal(t, []string{"1"}, in.get(t, "fast"))
			info, err := in.put(t, "fast", "2").Info(t.Context())
			require.NoError(t, err)
			require.NotEqual(t, wpd.DurabilityJournal, info.Config.Durability)
			require.NoError(t, in.Close())
		})
	})
}

// A stateless node grows into a cluster of three, and shrinks again.
func TestConvertGrowsAndShrinks(t *testing.T) {
	testenv.FullOnly(t, "runs a cluster in real time")
	ctx := t.Context()
	b := newStatelessBucket(t)
	start := func(c node.Config) *instance {
		c.Store = b.direct()
		n, err := node.Open(ctx, c)
		require.NoError(t, err)
		t.Cleanup(func() { _ = n.Close() }) // the test has checked what matters
		return &instance{Node: n}
	}
	const port = "127.0.0.1:0"
	member := func(name, dir, listen string, join ...string) *instance {
		return start(node.Config{Name: name, DataDir: dir, Listen: listen, Cluster: node.Cluster{RaftListen: port, GossipListen: port, Join: join}})
	}
	in := start(node.Config{Stateless: true, Listen: port})
	in.fillMetadata(t)

	// One remote Writer and one Reader last through all steps.
	addr := in.Addr().String()
	remote, err := wpd.Dial(ctx, addr)
	require.NoError(t, err)
	defer remote.Close() //nolint:errcheck // every append was checked
	steps, err := remote.Create(ctx, "steps", wpd.LogConfig{})
	require.NoError(t, err)
	w := openWriter(t, steps, wpd.ExclusiveAt(3), wpd.ProducerID("db"))
	follower, err := steps.Reader(ctx, wpd.Earliest, wpd.Follow())
	require.NoError(t, err)
	var entries []string
	check := func(in *instance) {
		in.requireFilled(t, wpd.TokenActive)
		entry := fmt.Sprint(len(entries))
		entries = append(entries, entry)
		require.NoError(t, w.Confirm(ctx))
		put(t, w, entry)
		require.Equal(t, entries, in.get(t, "steps"))
		followed, err := follower.Next(ctx)
		require.NoError(t, err)
		require.Equal(t, entry, string(followed.Data))
	}
	check(in)
	require.NoError(t, in.Close())

	dir := t.TempDir()
	b.convert(dir, false)
	first := member("n1", dir, addr)
	check(first)
	nodes, err := first.Nodes(ctx)
	require.NoError(t, err)
	others := map[string]*instance{}
	for _, name := range []string{"n2", "n3"} {
		others[name] = member(name, t.TempDir(), port, nodes[0].GetGossipAddr())
		check(others[name])
	}
	_, err = first.MoveLog(ctx, "steps", "n3")
	require.NoError(t, err)
	check(first)

	copied := t.TempDir()
	require.NoError(t, os.CopyFS(copied, os.DirFS(dir)))
	require.ErrorContains(t, b.tryConvert(copied, true), "wpd cluster remove")

	for name, other := range others {
		require.NoError(t, first.DrainNode(ctx, name, func(uint64) error { return nil }))
		_, err := first.RemoveNode(ctx, name)
		require.NoError(t, err)
		_ = other.Close() // it has been removed
		check(first)
	}
	require.NoError(t, first.Close())
	b.convert(dir, true)
	check(start(node.Config{Stateless: true, Listen: addr}))
	b.requireWhole()
}

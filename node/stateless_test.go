package node_test

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/cluster"
	"github.com/wpd-io/wpd/cluster/metalog"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

func TestStatelessSurvivesKill(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx := t.Context()
		b := newStatelessBucket(t)
		b.secure()
		old := b.start()
		c := old.Client()
		for _, name := range []string{"kept", "revoked"} {
			_, _, err := c.CreateToken(ctx, name, wpd.TokenConfig{Allow: []string{"read:*"}})
			require.NoError(t, err)
		}
		require.NoError(t, c.RevokeToken(ctx, "revoked"))
		tokens, err := c.Tokens(ctx)
		require.NoError(t, err)
		orders := old.put(t, "orders", "a", "b", "c", "d")
		_, err = c.Create(ctx, "empty", wpd.LogConfig{RetentionAge: time.Hour})
		require.NoError(t, err)
		_, err = orders.Fork(ctx, "fork", wpd.ForkOptions{At: 3})
		require.NoError(t, err)
		require.NoError(t, orders.Trim(ctx, 2))
		_, err = orders.Hold(ctx, "audit", 3)
		require.NoError(t, err)
		r, err := orders.CursorReader(ctx, "billing", wpd.Earliest)
		require.NoError(t, err)
		_, err = r.Next(ctx)
		require.NoError(t, err)
		require.NoError(t, r.Commit(ctx))
		require.NoError(t, r.Close())
		old.put(t, "deleted", "x")
		require.NoError(t, c.Delete(ctx, "deleted"))
		old.kill()

		in := b.start()
		defer func() { require.NoError(t, in.Close()) }()
		c = in.Client()
		same, err := c.Tokens(ctx)
		require.NoError(t, err)
		require.Equal(t, tokens, same)
		require.Equal(t, []string{"b", "c", "d"}, in.get(t, "orders"))
		require.Equal(t, []string{"a", "b"}, in.get(t, "fork"))
		empty, err := c.Log(ctx, "empty")
		require.NoError(t, err)
		info, err := empty.Info(ctx)
		require.NoError(t, err)
		require.Equal(t, time.Hour, info.Config.RetentionAge)
		require.NotEmpty(t, info.Keys)
		_, err = c.Log(ctx, "deleted")
		require.ErrorIs(t, err, wpd.ErrNotFound)
		orders = in.put(t, "orders", "e")
		require.True(t, errs.Has[*wpd.HeldError](orders.Trim(ctx, 4)))
		r, err = orders.CursorReader(ctx, "billing", wpd.Earliest)
		require.NoError(t, err)
		e, err := r.Next(ctx)
		require.NoError(t, err)
		require.Equal(t, "c", string(e.Data))
		require.NoError(t, r.Close())
		status, err := in.Status(ctx)
		require.NoError(t, err)
		require.EqualValues(t, 2, status.GetBoot())
		require.EqualValues(t, 1, status.GetIncarnation(), "a start is no recovery")
	})
}

func TestStatelessIdleInstanceIsTold(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := newStatelessBucket(t)
		old := b.start()
		log := old.put(t, "a", "1")
		in := b.start()
		in.put(t, "a", "2")
		<-old.Done()
		require.ErrorIs(t, old.Err(), node.ErrSuperseded)
		_, err := log.Tail(t.Context())
		require.ErrorIs(t, err, node.ErrSuperseded)
		require.NoError(t, old.Close())

		require.NoError(t, in.Close())
		<-in.Done()
		require.NoError(t, in.Err())
	})
}

// A busy instance wins every race for the next record, so only the stop request lets its successor in.
func TestStatelessTakesOverFromBusyInstance(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := newStatelessBucket(t)
		old := b.start()
		for range 5 {
			wait := old.keepBusy(t)
			time.Sleep(time.Second)
			in := b.start()
			entries, logs := wait()
			require.ErrorIs(t, old.Err(), node.ErrSuperseded)
			require.NoError(t, old.Close())
			require.NotEmpty(t, entries)
			require.NotEmpty(t, logs)
			stored := in.get(t, "busy")
			for lsn, data := range entries {
				require.Equal(t, data, stored[lsn-1])
			}
			for _, name := range logs {
				_, err := in.Client().Log(t.Context(), name)
				require.NoError(t, err)
			}
			old = in
		}
		require.NotEmpty(t, b.mem.Keys(metalog.StopPrefix))
		require.NoError(t, old.Close())
	})
}

// collectAll deletes all records that a collector may delete.
func (in *instance) collectAll(t *testing.T) {
	for range 2 {
		_, err := in.Client().RunGC(t.Context())
		require.NoError(t, err)
	}
}

func TestStatelessPausedInstance(t *testing.T) {
	calls := map[string]func(context.Context, *wpd.Client, *wpd.Log, *wpd.Writer) error{
		"append": func(ctx context.Context, _ *wpd.Client, _ *wpd.Log, w *wpd.Writer) error {
			_, err := w.Append(ctx, []byte("late"))
			return err
		},
		"create": func(ctx context.Context, c *wpd.Client, _ *wpd.Log, _ *wpd.Writer) error {
			_, err := c.Create(ctx, "late", wpd.LogConfig{})
			return err
		},
		"linearizable read": func(ctx context.Context, _ *wpd.Client, l *wpd.Log, _ *wpd.Writer) error {
			_, err := l.Tail(ctx, wpd.Linearizable())
			return err
		},
	}
	for name, call := range calls {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				b := newStatelessBucket(t)
				old := b.start()
				log := old.put(t, "a", "1")
				w, err := log.Writer(t.Context())
				require.NoError(t, err)
				paused := old.faults.Add(blobtest.Fault{Hang: true})

				in := b.start()
				in.put(t, "a", "2")
				in.collectAll(t)
				require.NoError(t, old.Err(), "it does not know yet")
				outcome := make(chan error)
				go func() { outcome <- call(t.Context(), old.Client(), log, w) }()
				synctest.Wait()
				paused.Remove()
				require.Error(t, <-outcome)
				<-old.Done()
				require.ErrorIs(t, old.Err(), node.ErrSuperseded)
				require.NoError(t, old.Close())

				in.kill()
				in = b.start()
				require.Equal(t, []string{"1", "2"}, in.get(t, "a"))
				_, err = in.Client().Log(t.Context(), "late")
				require.ErrorIs(t, err, wpd.ErrNotFound)
				require.NoError(t, in.Close())
			})
		})
	}
}

func TestStatelessFenceInCollectedKey(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := newStatelessBucket(t)
		old := b.start()
		old.put(t, "a", "1")

		late := b.connect()
		var stray string
		var first sync.Once // a create that hangs is sent again
		paused := late.faults.Add(blobtest.Fault{Kind: blobtest.Create, Prefix: metalog.Prefix, Hang: true, Match: func(op blobtest.Op) bool {
			first.Do(func() { stray = op.Key })
			return true
		}})
		opened := make(chan error)
		go func() { opened <- b.open(late) }()
		require.NoError(t, paused.Wait(t.Context(), 1))
		old.put(t, "b", "2")
		require.Contains(t, b.mem.Keys(metalog.Prefix), stray)
		old.collectAll(t)
		require.NotContains(t, b.mem.Keys(metalog.Prefix), stray)
		paused.Remove()

		require.NoError(t, <-opened)
		require.Contains(t, b.mem.Keys(metalog.Prefix), stray, "its first fence went into the freed key")
		require.Equal(t, []string{"2"}, late.get(t, "b"))
		<-old.Done()
		require.NoError(t, old.Close())
		require.NoError(t, late.Close())
	})
}

// A create that is sent again can arrive after its record was collected.
func TestStatelessRecordInCollectedKey(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := newStatelessBucket(t)
		in := b.start()
		in.collectAll(t)
		var stray string
		late := in.faults.Add(blobtest.Fault{Kind: blobtest.Create, Prefix: metalog.Prefix, Late: true, Count: 1, Match: func(op blobtest.Op) bool {
			stray = cmp.Or(stray, op.Key)
			return true
		}})
		in.put(t, "a", "1")
		in.collectAll(t)
		require.NotContains(t, b.mem.Keys(metalog.Prefix), stray)
		late.Release()
		require.Contains(t, b.mem.Keys(metalog.Prefix), stray)

		in.collectAll(t)
		require.NotContains(t, b.mem.Keys(metalog.Prefix), stray)
		in.kill()
		in = b.start()
		require.Equal(t, []string{"1"}, in.get(t, "a"))
		require.NoError(t, in.Close())
	})
}

// A deploy stops the old instance at about the time at which the new one starts.
func TestStatelessClosesWhileSuperseded(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := newStatelessBucket(t)
		old := b.start()
		w, err := old.put(t, "a", "1").Writer(t.Context())
		require.NoError(t, err)
		isCheck := func(op blobtest.Op) bool { return op.Length == metalog.HeadLen }
		blind := old.faults.Add(blobtest.Fault{Kind: blobtest.Read, Hang: true, Match: isCheck})
		require.NoError(t, blind.Wait(t.Context(), 1))
		in := b.start()
		require.NoError(t, old.Err())
		pending := w.AppendAsync(t.Context(), wpd.Entry{Data: []byte("late")})
		began := time.Now()
		require.ErrorIs(t, old.Close(), wpd.ErrUncertain, "that of the append")
		require.Less(t, time.Since(began), 4*time.Second, "it did not wait for its timeout")
		_, err = pending.Wait(t.Context())
		require.Error(t, err)
		require.Equal(t, []string{"1"}, in.get(t, "a"))

		// Without an append in flight, nothing has gone wrong.
		old = in
		blind = old.faults.Add(blobtest.Fault{Kind: blobtest.Read, Hang: true, Match: isCheck})
		require.NoError(t, blind.Wait(t.Context(), 1))
		in = b.start()
		require.NoError(t, old.Err())
		require.NoError(t, old.Close())
		require.NoError(t, in.Close())
	})
}

func TestStatelessRecordsAreBounded(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := newStatelessBucket(t)
		b.start().kill()
		in := b.start()
		log := in.put(t, "a", "1")
		for i := range 3 * metalog.CheckpointEvery {
			require.NoError(t, log.Configure(t.Context(), func(c *wpd.LogConfig) { c.RetentionBytes = 1<<30 + uint64(i) }))
		}
		in.kill()

		in = b.connect()
		reads := in.faults.Add(blobtest.Fault{Kind: blobtest.Read, Prefix: metalog.Prefix})
		require.NoError(t, b.open(in))
		require.Less(t, reads.Hits(), 2*metalog.CheckpointEvery)
		in.collectAll(t)
		fences := 0
		records := b.mem.Keys(metalog.Prefix)
		for _, key := range records {
			data, _ := b.mem.Object(key)
			r, err := metalog.Decode(key, data)
			require.NoError(t, err)
			if r.Fence {
				fences++
			}
		}
		require.Equal(t, 3, fences)
		require.Less(t, len(records), 10)
		require.NoError(t, in.Close())
	})
}

func TestStatelessDamagedMetadata(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := newStatelessBucket(t)
		in := b.start()
		in.collectAll(t)
		in.put(t, "a", "1")
		in.put(t, "b", "2")
		in.kill()
		whole := b.mem

		b.mem = whole.Clone()
		checkpoints := b.mem.Keys(checkpoint.Prefix)
		b.mem.Put(checkpoints[len(checkpoints)-1], []byte("damaged"))
		in = b.start()
		require.Equal(t, []string{"2"}, in.get(t, "b"), "the records continue the older checkpoint")
		require.NoError(t, in.Close())

		refused := func(key string) {
			before := b.mem.Keys("")
			err := b.open(b.connect())
			require.ErrorIs(t, err, fragment.ErrCorrupt)
			require.ErrorContains(t, err, key)
			require.Equal(t, before, b.mem.Keys(""), "the record can still be put back")
		}
		records := whole.Keys(metalog.Prefix)
		last, earlier := records[len(records)-1], records[len(records)-2]
		b.mem = whole.Clone()
		b.mem.Put(earlier, []byte("damaged"))
		refused(earlier)
		b.mem.Lose(earlier)
		refused(earlier)
		b.mem = whole.Clone()
		b.mem.Lose(last) // only the last fragment shows that it existed
		refused(last)
	})
}

func TestStatelessRefusals(t *testing.T) {
	for want, c := range map[string]node.Config{
		"no data directory":   {DataDir: t.TempDir()},
		"no journals":         {JournalDir: t.TempDir()},
		"kafka_group_journal": {Kafka: node.KafkaConfig{GroupJournal: true}},
		"cannot join":         {Cluster: node.Cluster{Join: []string{"127.0.0.1:1"}}},
	} {
		c.Bucket, c.Stateless = "mem://", true
		_, err := node.Open(t.Context(), c)
		require.ErrorContains(t, err, want)
	}
	bubble.Test(t, func(t *testing.T) {
		b := newStatelessBucket(t)
		b.secure()
		in := b.start()
		_, err := in.Client().Create(t.Context(), "a", wpd.LogConfig{Durability: wpd.DurabilityJournal})
		require.ErrorIs(t, err, wpd.ErrInvalid)
		err = in.put(t, "a").Configure(t.Context(), func(c *wpd.LogConfig) { c.Durability = wpd.DurabilityJournal })
		require.ErrorContains(t, err, "stateless")

		// A start that must fail does so before it ends the instance that works.
		good := b.config
		b.config.Encryption.MasterKey = bytes.Repeat([]byte{1}, 32)
		require.True(t, errs.Has[*node.KeyError](b.open(b.connect())))
		b.config = good
		withDir := node.Config{Store: blobstore.New(b.mem, blobstore.Options{}), DataDir: t.TempDir(), NoSync: true}
		_, err = node.Open(t.Context(), withDir)
		mode, ok := errors.AsType[*cluster.ModeError](err)
		require.True(t, ok && mode.Stateless, "%v", err)
		b.config.Cluster.Zone = strings.Repeat("z", 100)
		require.ErrorContains(t, b.open(b.connect()), "zone")
		in.put(t, "b", "1")
		require.NoError(t, in.Close())

		b = newStatelessBucket(t)
		withDir.Store = blobstore.New(b.mem, blobstore.Options{})
		withDir.DataDir = t.TempDir()
		n, err := node.Open(t.Context(), withDir)
		require.NoError(t, err)
		require.NoError(t, n.Close())
		before := b.mem.Keys("")
		mode, ok = errors.AsType[*cluster.ModeError](b.open(b.connect()))
		require.True(t, ok && !mode.Stateless)
		require.True(t, slices.Equal(before, b.mem.Keys("")))
	})
}

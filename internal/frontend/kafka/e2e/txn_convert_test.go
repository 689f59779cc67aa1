package e2e

import (
	"context"
	"fmt"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/node"
)

// convertible is a world of one node, which starts in the form that its last conversion or recovery gave it.
type convertible struct {
	*world
	dir string // empty: the node is stateless
}

func inConvertible(t *testing.T, test func(w *convertible)) {
	w := &convertible{dir: filepath.Join(t.TempDir(), "node")}
	configure := func(c *node.Config) {
		c.DataDir = w.dir
		if w.dir == "" {
			c.Stateless = true
			c.Cluster = node.Cluster{}
		}
	}
	inWorld(t, 1, configure, func(inner *world) {
		w.world = inner
		test(w)
	})
}

// leftOpen keeps an offline command from closing the world's bucket.
type leftOpen struct{ blobstore.Raw }

func (leftOpen) Close() error { return nil }

func (w *convertible) store() *blobstore.Bucket {
	return blobstore.New(leftOpen{w.Store}, blobstore.Options{})
}

// convert gives the stopped node its other form.
func (w *convertible) convert() {
	w.Helper()
	c := node.ConvertConfig{Store: w.store(), DataDir: w.dir, Stateless: true}
	w.dir = ""
	if c.DataDir == "" {
		w.dir = filepath.Join(w.TempDir(), "node")
		c.DataDir, c.Stateless = w.dir, false
	}
	report, err := node.Convert(w.Context(), c)
	require.NoError(w, err)
	require.Empty(w, report.Aborted)
}

// cutOffConversion ends a conversion to a stateless node once it has claimed incarnation 2.
func (w *convertible) cutOffConversion() {
	w.Helper()
	ctx, cancel := context.WithCancel(w.Context())
	defer cancel()
	faults := blobtest.NewFaults(leftOpen{w.Store})
	faults.Hook(func(context.Context, blobtest.Op) error {
		if _, claimed := w.bucket().Object(fragment.IncarnationKey(2)); claimed {
			cancel()
		}
		return ctx.Err()
	})
	_, err := node.Convert(ctx, node.ConvertConfig{Store: blobstore.New(faults, blobstore.Options{}), DataDir: w.dir, Stateless: true})
	require.ErrorIs(w, err, context.Canceled)
}

func (w *convertible) recoverInPlace() {
	w.Helper()
	r := must(node.OpenRecovery(w.Context(), node.RecoverConfig{Store: w.store(), DataDir: w.dir, Stateless: w.dir == ""}))
	must(r.Run(w.Context()))
	require.NoError(w, r.Close())
}

// whileStopped stops the node, runs the steps, and starts it again.
func (w *convertible) whileStopped(steps ...func()) {
	w.Helper()
	w.Stop(0)
	for _, step := range steps {
		step()
	}
	w.Start(0)
	w.AwaitBrokers()
}

func (w *convertible) begin(producer *kgo.Client, value string) {
	w.Helper()
	require.NoError(w, producer.BeginTransaction())
	require.NoError(w, producer.ProduceSync(w.Context(), &kgo.Record{Topic: "t", Value: []byte(value)}).FirstErr())
}

// soleMember is the only member of a group.
type soleMember struct {
	*kgo.Client
	losses atomic.Int64 // how often it has lost its partitions
}

func (w *convertible) consumer(group string, opts ...kgo.Opt) *soleMember {
	c := &soleMember{}
	lost := func(context.Context, *kgo.Client, map[string][]int32) { c.losses.Add(1) }
	c.Client = w.Kafka(append(opts, kgo.ConsumerGroup(group), kgo.ConsumeTopics("t"), kgo.DisableAutoCommit(), kgo.OnPartitionsLost(lost))...)
	w.Await("a member of "+group, func() bool {
		_, generation := c.GroupMetadata()
		return generation > 0
	})
	return c
}

func (c *soleMember) membership() string { return fmt.Sprint(c.GroupMetadata()) }

func TestClientsGoOnAfterConversions(t *testing.T) {
	inConvertible(t, func(w *convertible) {
		idle := w.Kafka(kgo.TransactionalID("idle"), kgo.RecordPartitioner(kgo.ManualPartitioner()))
		open := w.Kafka(kgo.TransactionalID("open"), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.TransactionTimeout(10*time.Minute))
		w.begin(idle, "first")
		w.ok(idle.EndTransaction(w.Context(), kgo.TryCommit))
		consumers := []*soleMember{w.consumer("classic"), w.consumer("next", kgo.ServerSideBalancer())}
		memberships := []string{consumers[0].membership(), consumers[1].membership()}
		origin := must(w.log("t~0").CheckOrigin(w.Context(), "", 0))

		want := "first"
		for range 2 {
			w.begin(open, "open")
			w.whileStopped(w.convert)
			w.ok(open.EndTransaction(w.Context(), kgo.TryCommit))
			w.begin(idle, "idle")
			w.ok(idle.EndTransaction(w.Context(), kgo.TryCommit))
			want += " open idle"
			require.Equal(w, want, w.committed("t~0"))

			for i, c := range consumers {
				w.ok(c.PollFetches(w.Context()).Err(), c.CommitUncommittedOffsets(w.Context()))
				require.Equal(w, memberships[i], c.membership())
				require.Zero(w, c.losses.Load())
			}
			require.Equal(w, origin, must(w.log("t~0").CheckOrigin(w.Context(), origin, 2)))
		}
	})
}

func TestConversionDoesNotHideRecovery(t *testing.T) {
	for name, steps := range map[string]func(w *convertible) []func(){
		"conversion, then recovery":         func(w *convertible) []func() { return []func(){w.convert, w.recoverInPlace} },
		"recovery, then conversion":         func(w *convertible) []func() { return []func(){w.recoverInPlace, w.convert} },
		"cut-off conversion, then recovery": func(w *convertible) []func() { return []func(){w.cutOffConversion, w.recoverInPlace} },
	} {
		t.Run(name, func(t *testing.T) {
			inConvertible(t, func(w *convertible) {
				old := w.producer("x", 2)
				w.ok(old.write(1), old.end(true), old.write(2))
				w.whileStopped(steps(w)...)
				require.Error(w, old.end(true))
				w.agree(1)

				// The recovery fences only once.
				p := w.producer("x", 2)
				w.ok(p.write(3))
				w.whileStopped(w.convert)
				w.ok(p.end(true))
				w.agree(1, 3)
			})
		})
	}
}

// Positions from after a conversion have the id of the incarnation before it. A recovery must
// compare them with what it has kept, and not with the log's end at the conversion.
func TestRecoveryKeepsPositionsFromAfterConversion(t *testing.T) {
	inConvertible(t, func(w *convertible) {
		ctx := w.Context()
		l := must(w.Client().Create(ctx, "plain", wpd.LogConfig{}))
		add := func() {
			writer := must(l.Writer(ctx))
			must(writer.Append(ctx, nil))
			w.ok(writer.Close())
		}
		add()
		w.whileStopped(w.convert)
		add()
		origin := must(l.CheckOrigin(ctx, "", 0))
		w.whileStopped(w.recoverInPlace)
		add()

		require.NotEqual(w, origin, must(l.CheckOrigin(ctx, origin, 3)))
		_, err := l.CheckOrigin(ctx, origin, 4)
		require.ErrorIs(w, err, wpd.ErrOtherLog)
	})
}

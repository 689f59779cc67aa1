package e2e

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/internal/service/groups"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/offline"
	"github.com/wpd-io/wpd/wal/records/recordtest"
	"github.com/wpd-io/wpd/wal/txn"
)

// dieAt runs work, and kills a node in its nth write to the bucket, which lands or not. It reports whether there was one.
func (w *world) dieAt(victim, n int, lands bool, work func() error) (died bool) {
	faults, done := w.Node(victim).Faults, make(chan error, 1)
	held := faults.Add(blobtest.Fault{Kind: blobtest.Create, Prefix: "chains/", Skip: n, Count: 1, Late: lands, Hang: !lands})
	go func() { done <- work() }()
	ctx, cancel := context.WithTimeout(w.Context(), time.Second)
	defer cancel()
	if died = held.Wait(ctx, 1) == nil; died {
		w.Kill(victim)
	}
	if held.Release(); died {
		w.Start(victim)
	}
	w.ok(<-done)
	w.AwaitBrokers()
	return died
}

// Node 0 is the coordinator, node 1 has the partitions, and node 2 the group.
func TestNodeDiesAtEveryWrite(t *testing.T) {
	t.Parallel()
	inBothVersions(t, 3, func(w *world, p *producer) {
		w.ok(p.write(1), p.end(true))
		want, n := []int64{1}, int64(1)
		for victim := range 3 {
			for _, lands := range testenv.Cases([]bool{(victim+p.version)%2 == 0}, []bool{false, true}) {
				deaths := 0
				for ; ; deaths++ {
					w.move(0, shardOf("x"))
					w.move(1, "t~0", "t~1")
					w.move(2, fmt.Sprintf("$groups/%02d", groups.ShardOf("g")))
					w.ok(p.write(0), p.end(false))
					w.agree(want...)
					n++
					died := w.dieAt(victim, deaths, lands, func() error { return errors.Join(p.write(n), p.end(true)) })
					want = append(want, n)
					if w.agree(want...); !died {
						break
					}
				}
				require.Positive(w, deaths)
			}
		}
	})
}

func TestAtomicAppendIsStoredOnceThroughKills(t *testing.T) {
	t.Parallel()
	inWorld(t, 3, nil, func(w *world) {
		var want []string
		next := func() error {
			a := w.transfer(w.Client(), fmt.Sprint(len(want)))
			a.ID, a.Sequence, want = "x", uint64(len(want)), append(want, fmt.Sprint(len(want)))
			_, err := w.Client().AppendAtomic(w.Context(), a)
			return err
		}
		w.ok(next())
		for _, at := range [][2]int{{0, 0}, {1, 0}, {1, 1}} { // the decision, the entry, its marker
			for _, lands := range []bool{false, true} {
				w.move(0, shardOf("x"))
				w.move(1, "t~0")
				w.move(2, "t~1")
				w.ok(next())
				require.True(w, w.dieAt(at[0], at[1], lands, next))
			}
		}
		require.Equal(w, strings.Join(want, " "), w.committed("t~0"))
		require.Equal(w, strings.Join(want, " "), w.committed("t~1"))
	})
}

func TestLateBatchOpensNothing(t *testing.T) {
	inBothVersions(t, 1, func(w *world, p *producer) {
		w.ok(p.add(1), p.send(0, "aborted"))
		late := p.batch(1, "late")
		w.ok(p.end(false), p.send(0, "next"))
		_, err := ask(w, late, produceCode)
		require.Equal(w, []error{kerr.InvalidTxnState, kerr.InvalidProducerEpoch}[p.version-1], err)
		w.ok(p.end(true))
		require.Equal(w, "next", w.committed("t~0"))
		require.EqualValues(w, 1, must(w.log("t~1").Tail(w.Context())))
	})
}

// The test is the coordinator.
func TestParticipantRefusesOvertakenCalls(t *testing.T) {
	inWorld(t, 2, nil, func(w *world) {
		w.move(0, "t~0")
		ctx, log, logs := w.Context(), w.log("t~0"), w.Node(0).Node().Logs().Transactions()
		end := func(e txn.End) { must(logs.End(ctx, log.ID(), e)) }
		stage := func(g txn.Grant, meanwhile func()) error {
			join := func(context.Context, fragment.LogID) (txn.Grant, error) { meanwhile(); return g, nil }
			_, err := logs.Stage(ctx, txn.Producer{ID: 16, Epoch: int16(g.Serial)}, join, api.AtomicPart{Log: log.ID(), Entries: []fragment.Entry{{Data: fmt.Append(nil, g.Serial)}}})
			return err
		}
		first := txn.Decision{Producer: 16, Serial: 1, Commit: true}
		for name, meanwhile := range map[string]func(){
			"its decision": func() { end(txn.End{Decision: first}) },
			"a probe":      func() { end(txn.End{Probe: 16}) },
			"a move":       func() { w.move(1, "t~0"); w.move(0, "t~0") },
		} {
			require.ErrorIs(w, stage(txn.Grant{Serial: 1}, meanwhile), txn.ErrOvertaken, name)
		}
		w.ok(stage(txn.Grant{Serial: 1}, func() {}), stage(txn.Grant{Serial: 2, Last: first}, func() {}))
		end(txn.End{Decision: first})
		require.Len(w, must(logs.Open(ctx, log.ID())), 1, "a delayed decision leaves the next transaction open")
		w.producer("x", 2) // from now on, nodes look for transactions that no coordinator knows
		require.Equal(w, "1", w.committed("t~0"))
	})
}

func TestDelayedEndLeavesTheNextTransaction(t *testing.T) {
	inBothVersions(t, 1, func(w *world, p *producer) {
		w.ok(p.write(1))
		old, delayed := w.Conn(0), p.endRequest(true)
		w.ok(p.end(true), p.write(2))
		_, err := old.Do(delayed)
		require.Equal(w, p.version == 1, err != nil, "version 1 closes the old connection: %v", err)
		require.Equal(w, "Ongoing", must(w.state("x")).State)
		w.ok(p.end(false))
		w.agree(1)
	})
}

func TestCommitIsNeverReportedAsAbort(t *testing.T) {
	inBothVersions(t, 1, func(w *world, p *producer) {
		w.ok(p.write(1))
		held := w.Node(0).Faults.Add(blobtest.Fault{Kind: blobtest.Create, Late: true, Count: 1})
		w.ok(w.Conn(0).Send(p.endRequest(true)), held.Wait(w.Context(), 1))
		w.Kill(0)
		held.Release()
		w.Start(0)
		require.Equal(w, kerr.InvalidTxnState, p.end(false))
		successor := w.producer("x", p.version)
		w.ok(p.end(true))
		require.NotEqual(w, successor.Producer, p.Producer)
		w.agree(1)
	})
}

// No participant knows of the transaction, and its epoch is that of the one before.
func TestAbortOfAnnouncedTransactionAfterTakeover(t *testing.T) {
	inWorld(t, 1, nil, func(w *world) {
		p := w.producer("x", 1)
		w.ok(p.write(1), p.end(true))
		for range 2 {
			w.ok(p.add(0))
			w.kill(0)
			w.ok(p.end(false))
			_, err := ask(w, p.batch(0, "late"), produceCode)
			require.Equal(w, kerr.InvalidTxnState, err)
		}
		w.agree(1)
	})
}

func TestCommitByIDAndEpochAcrossTakeovers(t *testing.T) {
	inBothVersions(t, 3, func(w *world, p *producer) {
		idle := w.producer("idle", p.version)
		require.Zero(w, p.Epoch, "Flink takes epoch 0 for an unused id")
		w.ok(p.write(1))
		for _, version := range []int{p.version, 3 - p.version} {
			w.move(0, shardOf("x"), shardOf("idle"))
			w.kill(0)
			w.ok((&producer{w: w, Producer: p.Producer, name: "x", version: version}).end(true))
		}
		w.ok(idle.write(2), idle.end(true))
		w.agree(1, 2)
	})
}

func TestAbandonedTransactionTimesOutWithoutClients(t *testing.T) {
	inWorld(t, 3, nil, func(w *world) {
		p := w.producer("x", 2)
		p.timeout = 5 * time.Second
		w.ok(p.init(), p.write(1), p.end(true), p.write(2))
		w.move(0, shardOf("x"), "t~0")
		w.Kill(0)
		time.Sleep(9 * time.Second) // before any participant asks
		b := must(offline.Open(w.Context(), blobstore.New(w.bucket(), blobstore.Options{}), offline.Options{}))
		require.EqualValues(w, 5, must(b.Find("t~0")).Stable())
		require.Equal(w, kerr.ProducerFenced, p.end(true))
		w.ok(p.init(), p.write(3), p.end(true))
		w.agree(1, 3)
	})
}

func TestStableLSNWaitsForTheDurableMarker(t *testing.T) {
	inWorld(t, 1, nil, func(w *world) {
		p, log, conn := w.producer("x", 2), w.log("t~0"), w.Conn(0)
		w.ok(p.send(0, "a"))
		must(conn.Produce("t", 0, recordtest.Encode(0, recordtest.Values("plain")...)))
		held := w.Node(0).Faults.Add(blobtest.Fault{Kind: blobtest.Create, Skip: 1, Hang: true})
		w.ok(p.end(true), held.Wait(w.Context(), 1))
		require.EqualValues(w, 1, must(log.Stable(w.Context(), wpd.Linearizable())))
		require.Empty(w, w.read(log, wpd.Earliest, wpd.AllowStale()))
		require.Equal(w, "PrepareCommit", must(w.state("x")).State)
		at := conn.Fetch("t", 0, 2)
		require.Equal(w, []int64{0, 2}, []int64{at.LastStableOffset, at.HighWatermark})
		list := &kmsg.ListOffsetsRequest{Version: 7, IsolationLevel: 1, Topics: []kmsg.ListOffsetsRequestTopic{{Topic: "t", Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Timestamp: -1}}}}}
		require.Zero(w, kafkatest.Ask[*kmsg.ListOffsetsResponse](conn, list).Topics[0].Partitions[0].Offset)

		fetch := kafkatest.FetchRequest("t", 0, 0)
		fetch.IsolationLevel, fetch.MaxWaitMillis = 1, 60_000
		w.ok(conn.Send(fetch))
		time.AfterFunc(time.Second, held.Release)
		fork := must(log.Fork(w.Context(), "fork", wpd.ForkOptions{}))
		require.Equal(w, "a plain", w.read(fork, wpd.Earliest), "a fork has what was acknowledged")
		values, _ := consume(kafkatest.Ask[*kmsg.FetchResponse](conn, nil).Topics[0].Partitions[0].RecordBatches, 0)
		require.Equal(w, []string{"a", "plain"}, values)
	})
}

func TestBackupUnderLoadHoldsWholeTransactions(t *testing.T) {
	t.Parallel()
	for _, journal := range []bool{false, true} {
		t.Run(fmt.Sprint("journal=", journal), func(t *testing.T) {
			inWorld(t, 3, func(c *node.Config) { c.Kafka.GroupJournal = journal }, func(w *world) {
				var a wpd.Atomic
				for i, config := range []wpd.LogConfig{{}, {}, {Encrypt: true}} {
					if journal && i > 0 {
						config.Durability = wpd.DurabilityJournal
					}
					a.Parts = append(a.Parts, wpd.Part{Log: must(w.Client().Create(w.Context(), fmt.Sprint("l", i), config)), Entries: []wpd.Entry{{Data: []byte("v")}}})
					w.move(i, fmt.Sprint("l", i))
				}
				var stop atomic.Bool
				var acked atomic.Int64
				var load errgroup.Group
				for range 3 {
					load.Go(func() (err error) {
						for ; !stop.Load() && err == nil; acked.Add(1) {
							_, err = w.Client().AppendAtomic(w.Context(), a)
						}
						return err
					})
				}
				defer func() { stop.Store(true); w.ok(load.Wait()) }()
				for round := range testenv.Pick(4, 16) {
					before, target := acked.Load()+6, blobtest.NewMem()
					w.Await("commits", func() bool { return acked.Load() >= before })
					var lists atomic.Int64 // as with older nodes, each chain's end is found at another moment
					w.Node(0).Faults.Hook(func(_ context.Context, op blobtest.Op) error {
						if op.Kind == blobtest.List && strings.HasPrefix(op.Key, "chains/") {
							time.Sleep(time.Duration(lists.Add(1)%4) * 60 * time.Millisecond)
						}
						return nil
					})
					n, to := w.Node(0).Node(), blobstore.New(target, blobstore.Options{})
					if round%2 == 0 {
						require.True(w, must(node.Backup(w.Context(), n, node.BackupConfig{ToStore: to})).OneMoment)
					} else {
						from := blobstore.New(w.Node(0).Faults, blobstore.Options{})
						c := backup.Config{Moment: withoutMoment(n.SaveSnapshot), Pause: n.PauseCommits, Source: from, Target: to, Logger: slog.New(slog.DiscardHandler)}
						require.False(w, must(backup.Run(w.Context(), c)).OneMoment)
						require.GreaterOrEqual(w, lists.Load(), int64(3))
					}
					logs := decoded(target)
					require.GreaterOrEqual(w, len(logs["l0"]), int(before))
					require.Len(w, logs["l1"], len(logs["l0"]))
					require.Len(w, logs["l2"], len(logs["l0"]))
				}
			}, testcluster.WithEncryption(), testcluster.WithLinks(testcluster.Link{Delay: time.Millisecond}, testcluster.Link{Delay: 5 * time.Millisecond, Jitter: 5 * time.Millisecond}))
		})
	}
}

func TestPauseThatExpiresIsNoticed(t *testing.T) {
	inWorld(t, 1, nil, func(w *world) {
		p := w.producer("x", 2)
		w.ok(p.write(1))
		err := txn.BetweenCommits(w.Context(), w.Node(0).Node().PauseCommits, func() error { return p.end(true) })
		require.ErrorContains(w, err, "during the pause")
		w.agree(1)
	})
}

func TestPauseEndsWithItsCaller(t *testing.T) {
	inWorld(t, 3, nil, func(w *world) {
		p := w.producer("x", 2)
		for i := range 3 {
			w.ok(p.write(int64(i + 1)))
			ctx, cancel := context.WithCancel(w.Context())
			err := txn.BetweenCommits(ctx, w.Node(i).Node().PauseCommits, func() error {
				cancel()
				return ctx.Err()
			})
			require.ErrorIs(w, err, context.Canceled)
			began := time.Now()
			w.ok(p.end(true))
			require.Less(w, time.Since(began), 5*time.Second, "in fake time, the commit waited for the pause to expire")
		}
	})
}

func TestOverlappingPausesLetCommitsPass(t *testing.T) {
	inWorld(t, 1, nil, func(w *world) {
		p := w.producer("x", 2)
		w.ok(p.write(1))
		var all errgroup.Group
		var committed atomic.Bool
		for i := range 20 {
			all.Go(func() error {
				before, after := committed.Load(), false
				err := txn.BetweenCommits(w.Context(), w.Node(0).Node().PauseCommits, func() error {
					time.Sleep(500 * time.Millisecond)
					after = committed.Load()
					return nil
				})
				if err == nil && before != after {
					t.Errorf("pause %d did not notice the commit", i)
				}
				return err
			})
			if time.Sleep(200 * time.Millisecond); i == 0 {
				all.Go(func() error {
					defer committed.Store(true)
					return p.end(true)
				})
			}
		}
		passed := committed.Load()
		require.ErrorContains(w, all.Wait(), "during the pause")
		require.True(w, passed)
		w.agree(1)
	})
}

func TestRecoveryCompletesOrAborts(t *testing.T) {
	inWorld(t, 1, nil, func(w *world) {
		decided, open, backup := w.producer("decided", 2), w.producer("open", 1), blobtest.NewMem()
		w.ok(open.write(1), open.end(true), decided.write(2), open.write(3))
		must(node.Backup(w.Context(), w.Node(0).Node(), node.BackupConfig{ToStore: blobstore.New(backup, blobstore.Options{})}))
		markers := w.Node(0).Faults.Add(blobtest.Fault{Kind: blobtest.Create, Skip: 1, Hang: true})
		w.ok(decided.end(true), markers.Wait(w.Context(), 1))
		w.Kill(0)
		for want, bucket := range map[string]*blobtest.Mem{"1": backup, "1 2": w.bucket().Clone()} {
			aborted, c := w.recover(bucket)
			require.Len(w, aborted, 3-len(strings.Fields(want)))
			last, began := aborted[len(aborted)-1], time.Now()
			require.Equal(w, []any{"open", open.ID, []string{"t~0", "t~1"}, []string{"g"}}, []any{last.ID, last.Producer, last.Logs, last.Groups})
			for _, name := range last.Logs {
				require.Equal(w, want, w.read(must(c.Log(w.Context(), name)), wpd.Earliest, wpd.Linearizable()))
			}
			require.Less(w, time.Since(began), open.timeout/2, "the recovery aborts it, not its timeout")
		}
	})
}

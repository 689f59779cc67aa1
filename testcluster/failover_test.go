package testcluster

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

const (
	takeoversTotal   = "wpd_cluster_lease_takeovers_total"
	crashesTotal     = "wpd_cluster_lease_crash_takeovers_total"
	abdicationsTotal = "wpd_cluster_abdications_total"
)

// campaigns is a slog.Handler that counts how often a node has run for leader.
type campaigns struct{ atomic.Int32 }

func (c *campaigns) Enabled(context.Context, slog.Level) bool { return true }
func (c *campaigns) WithAttrs([]slog.Attr) slog.Handler       { return c }
func (c *campaigns) WithGroup(string) slog.Handler            { return c }

func (c *campaigns) Handle(_ context.Context, r slog.Record) error {
	if strings.Contains(r.Message, "entering candidate state") {
		c.Add(1)
	}
	return nil
}

// failover is a journaled cluster with metrics, whose leader the test has chosen.
type failover struct {
	*journaled
	meters    meters
	campaigns campaigns
}

func (x *failover) configure(i int, c *node.Config) {
	x.meters.config(i, c)
	c.Logger = slog.New(slog.NewMultiHandler(c.Logger.Handler(), &x.campaigns))
}

// total adds a counter up over the nodes that run.
func (x *failover) total(name string) (n int) {
	for _, i := range x.Up() {
		n += int(x.meters.sum(x.T, i, name))
	}
	return n
}

func inFailover(t *testing.T, nodes, leader int, d wpd.Durability, script func(x *failover)) {
	t.Helper()
	inFailoverWith(t, nodes, leader, d, func(*node.Config) {}, script)
}

// inFailoverWith is inFailover with a change to each node's configuration.
func inFailoverWith(t *testing.T, nodes, leader int, d wpd.Durability, change func(*node.Config), script func(x *failover)) {
	t.Helper()
	x := &failover{meters: newMeters(nodes)}
	configure := func(i int, c *node.Config) {
		x.configure(i, c)
		change(c)
	}
	inJournaled(t, nodes, configure, func(j *journaled) {
		x.journaled = j
		require.NoError(x, x.log.Configure(x.soon(), func(c *wpd.LogConfig) { c.Durability = d }))
		x.Await("the chosen leader", func() bool {
			name, err := x.Node(leader).Node().TransferLeader(x.soon(), x.Node(leader).Name)
			return err == nil && name == x.Node(leader).Name
		})
		time.Sleep(leaseTTL) // the new leader has heard of all nodes
		x.put(3, d)
		script(x)
	})
}

// pause returns how long the next append takes.
func (x *failover) pause() time.Duration {
	x.Helper()
	began := time.Now()
	_, err := x.send().Wait(x.soon())
	require.NoError(x, err)
	return time.Since(began)
}

// chain is an epoch's chain as a node knows it.
func (x *failover) chain(i int, e fragment.Epoch) (c *fsm.Chain) {
	node.MemberOf(x.Node(i).Node()).View(func(s *fsm.State) { c, _ = s.Chain(e) })
	return c
}

// cutPorts cuts some nodes off from addresses.
func (x *failover) cutPorts(how Cutting, from []int, addrs ...string) {
	for _, i := range from {
		for _, addr := range addrs {
			x.CutPort(how, x.Node(i).Name, addr)
		}
	}
}

func TestCrashedWriterIsReplacedAtOnce(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		nodes, leader int
		durability    wpd.Durability
	}{{3, 1, wpd.DurabilityBucket}, {3, 0, wpd.DurabilityBucket}, {3, 1, wpd.DurabilityJournal}, {3, 0, wpd.DurabilityJournal}, {5, 0, wpd.DurabilityJournal}} {
		t.Run(fmt.Sprintf("%d nodes, n%d leads, %v", c.nodes, c.leader+1, c.durability), func(t *testing.T) {
			inFailover(t, c.nodes, c.leader, c.durability, func(x *failover) {
				campaigns := x.campaigns.Load()
				if c.leader == 0 {
					campaigns++ // only one follower campaigns, so the votes do not split
				}
				x.Kill(0)
				require.Less(x, x.pause(), leaseTTL/2)
				require.Positive(x, x.total(crashesTotal))
				require.Equal(x, campaigns, x.campaigns.Load())
				x.put(3, c.durability)
				x.requireAll(x.log, wpd.Linearizable())
			})
		})
	}
}

// Only refusals at both ports, and at a majority, show a crash. Silence at a majority ends a lease
// early too, unless early verdicts are off.
func TestLeaseOutlastsWeakerEvidence(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]func(x *failover){
		"paused":      func(x *failover) { x.Pause(0) },
		"partitioned": func(x *failover) { x.Partition(x.Names(0), x.Names(1, 2)) },
		"no route": func(x *failover) {
			x.Cut(Broken, "n1", "n2")
			x.Cut(Broken, "n1", "n3")
		},
		"refused at the leader only":  func(x *failover) { x.cutPorts(Broken, []int{1}, x.Node(0).RaftAddr(), x.Node(0).Addr()) },
		"refused at Raft's port only": func(x *failover) { x.cutPorts(Broken, []int{1, 2}, x.Node(0).RaftAddr()) },
	} {
		t.Run(name, func(t *testing.T) {
			silent := !strings.HasPrefix(name, "refused")
			change := func(c *node.Config) { c.Cluster.NoEarlyVerdicts = silent }
			inFailoverWith(t, 3, 1, wpd.DurabilityBucket, change, func(x *failover) {
				epoch, began := x.info().Epoch, time.Now()
				fault(x)
				x.Await("the take-over", func() bool { return x.chain(1, epoch).State != fsm.ChainOpen })
				require.GreaterOrEqual(x, time.Since(began), leaseTTL*4/5, "it renewed every sixth of a lease")
				require.Zero(x, x.total(crashesTotal))
			})
		})
	}
}

// A firewall makes a live writer look crashed. It still holds its lease when the next writer acknowledges.
func TestWrongVerdict(t *testing.T) {
	t.Parallel()
	for _, d := range []wpd.Durability{wpd.DurabilityBucket, wpd.DurabilityJournal} {
		t.Run(d.String(), func(t *testing.T) {
			inFailover(t, 3, 1, d, func(x *failover) {
				old, epoch := x.at(0), x.info().Epoch
				x.cutPorts(Broken, []int{1, 2}, x.Node(0).RaftAddr(), x.Node(0).Addr())
				x.Await("the seal", func() bool { return x.chain(1, epoch).State == fsm.ChainSealed })
				require.Positive(x, x.total(crashesTotal))
				_, err := x.Node(1).Node().MoveLog(x.soon(), "a", x.Node(1).Name)
				require.NoError(x, err)
				next, err := x.at(1).Writer(x.soon())
				require.NoError(x, err)
				x.count++
				lsn, err := next.Append(x.soon(), fmt.Append(nil, x.count))
				require.NoError(x, err)
				require.NoError(x, next.Close())
				require.Equal(x, fsm.ChainOpen, x.chain(0, epoch).State, "the old writer knows nothing")

				acked := time.Now()
				var readers sync.WaitGroup
				for i := 1; i <= 20; i++ {
					time.Sleep(leaseTTL / 60)
					for _, fresh := range []wpd.ReadOption{wpd.Linearizable(), wpd.MaxLag(time.Since(acked) - time.Millisecond)} {
						readers.Go(func() {
							if tail, err := old.Tail(x.soon(), fresh); err == nil && tail <= lsn {
								t.Errorf("the old writer says that the tail is %d, after LSN %d was acknowledged", tail, lsn)
							}
						})
					}
				}
				late := x.send() // it goes to the old writer
				readers.Wait()
				_, err = late.Wait(x.soon())
				require.NoError(x, err)
				x.Heal()
				x.AwaitReady()
				x.requireAll(old, wpd.Linearizable())
			})
		})
	}
}

// With five nodes, the node that was asked to seal crashes too.
func TestSealerCrashesToo(t *testing.T) {
	inFailover(t, 5, 4, wpd.DurabilityBucket, func(x *failover) {
		epoch := x.info().Epoch
		hang := x.Node(1).Faults.Add(blobtest.Fault{Kind: blobtest.Create, Prefix: fragment.ChainPrefix(epoch), Hang: true})
		x.Kill(0)
		require.NoError(x, hang.Wait(x.soon(), 1), "the first live node seals")
		x.Kill(1)
		require.Less(x, x.pause(), leaseTTL/2)
		x.requireAll(x.log, wpd.Linearizable())
	})
}

// Raft works, but the leader's gRPC port does not. The followers' journal log must go on.
func TestLeaderWithoutRenewalsHandsOver(t *testing.T) {
	t.Parallel()
	for _, how := range []Cutting{Stalled, Broken} {
		t.Run(how.String(), func(t *testing.T) {
			inFailover(t, 3, 1, wpd.DurabilityJournal, func(x *failover) {
				epoch := x.info().Epoch
				x.cutPorts(how, []int{0, 2}, x.Node(1).Addr())
				x.cutPorts(how, []int{1}, x.Node(0).Addr(), x.Node(2).Addr())
				for range 30 {
					time.Sleep(leaseTTL / 6)
					x.put(1, wpd.DurabilityJournal)
				}
				require.Equal(x, 1, x.total(abdicationsTotal))
				require.NotEqual(x, 1, x.Leader())
				require.Equal(x, epoch, x.info().Epoch, "the writer has kept its lease")
			})
		})
	}
}

// cutAllPorts cuts gRPC between all nodes, and waits until the leader has taken the log of n1 over.
func (x *failover) cutAllPorts(how Cutting, leader int) {
	x.Helper()
	epoch := x.info().Epoch
	for _, i := range x.All() {
		x.cutPorts(how, slices.Delete(x.All(), i, i+1), x.Node(i).Addr())
	}
	x.Await("the take-over", func() bool { return x.chain(leader, epoch).State == fsm.ChainSealed })
}

// No other leader would get renewals either. So the leader stays, and writes.
func TestNoLeaderGetsRenewals(t *testing.T) {
	t.Parallel()
	for _, how := range []Cutting{Stalled, Broken} {
		t.Run(how.String(), func(t *testing.T) {
			inFailover(t, 3, 1, wpd.DurabilityBucket, func(x *failover) {
				campaigns := x.campaigns.Load()
				x.cutAllPorts(how, 1)
				var err error
				old := x.writer
				x.writer, err = x.at(1).Writer(x.soon())
				require.NoError(x, err)
				for range 15 {
					require.Less(x, x.pause(), leaseTTL/3)
					time.Sleep(leaseTTL)
				}
				require.Error(x, x.Node(0).Node().Ready(x.soon()), "it cannot renew its lease")
				require.NoError(x, x.Node(1).Node().Ready(x.soon()))
				require.Equal(x, campaigns, x.campaigns.Load(), "leadership has not moved")
				x.Heal()
				x.AwaitReady()
				x.writer = old
				x.put(1, wpd.DurabilityBucket)
				x.requireAll(x.at(2), wpd.Linearizable())
			})
		})
	}
}

// After the leader has decided to stay, the followers reach each other again.
func TestSettledLeaderHandsOverWhenThatHelps(t *testing.T) {
	t.Parallel()
	inFailover(t, 3, 1, wpd.DurabilityBucket, func(x *failover) {
		x.cutAllPorts(Stalled, 1)
		time.Sleep(3 * leaseTTL)
		require.Zero(x, x.total(abdicationsTotal))
		x.Heal()
		x.cutPorts(Stalled, []int{0, 2}, x.Node(1).Addr())
		x.cutPorts(Stalled, []int{1}, x.Node(0).Addr(), x.Node(2).Addr())
		time.Sleep(10 * leaseTTL)
		require.Equal(x, 1, x.total(abdicationsTotal))
		require.NoError(x, x.Node(0).Node().Ready(x.soon()))
		require.NoError(x, x.Node(2).Node().Ready(x.soon()))
		x.Heal()
		x.put(1, wpd.DurabilityBucket)
	})
}

// One of the other voters is cut off too. The leader picks the other, whichever comes first.
func TestLeaderHandsOverToReachableVoter(t *testing.T) {
	t.Parallel()
	for _, also := range []int{0, 2} {
		inFailover(t, 3, 1, wpd.DurabilityBucket, func(x *failover) {
			for _, i := range []int{1, also} {
				x.cutPorts(Stalled, slices.Delete(x.All(), i, i+1), x.Node(i).Addr())
			}
			time.Sleep(4 * leaseTTL)
			require.Equal(x, 1, x.total(abdicationsTotal))
			require.Equal(x, 2-also, x.Leader())
			x.Heal()
			x.put(1, wpd.DurabilityBucket)
		})
	}
}

// The nodes that are asked first cannot reach the journals that are left. The leader does not wait for them.
func TestSealerMustReachJournals(t *testing.T) {
	inFailover(t, 5, 4, wpd.DurabilityJournal, func(x *failover) {
		x.cutPorts(Stalled, []int{1, 3}, x.Node(2).Addr())
		x.cutPorts(Stalled, []int{2}, x.Node(1).Addr())
		epoch := x.info().Epoch
		x.Kill(0)
		x.Await("a sealer", func() bool { return x.chain(4, epoch).Sealer != "" })
		require.NotContains(x, x.chain(4, epoch).Sealer, "n5")
		began := time.Now()
		x.Await("the seal", func() bool { return x.chain(4, epoch).State == fsm.ChainSealed })
		require.Less(x, time.Since(began), 2*leaseTTL)
		x.Heal()
		x.requireAll(x.log, wpd.Linearizable())
	})
}

// All nodes but the writer itself cannot reach its gRPC port, while its own calls work.
func TestCutOffWriterHandsOver(t *testing.T) {
	t.Parallel()
	for _, leader := range []int{0, 1} {
		t.Run(fmt.Sprint("leader n", leader+1), func(t *testing.T) {
			inFailover(t, 3, leader, wpd.DurabilityJournal, func(x *failover) {
				x.cutPorts(Stalled, []int{1, 2}, x.Node(0).Addr())
				x.CutPort(Stalled, ClientHost, x.Node(0).Addr())
				require.Less(x, x.pause(), 4*leaseTTL)
				require.NotEqual(x, 0, x.Writer("a"))
				require.Zero(x, x.total(takeoversTotal), "it hands over; nobody seals its chain")
				for range 30 {
					time.Sleep(leaseTTL / 6)
					require.NoError(x, x.Node(1).Node().Ready(x.soon()))
					require.NoError(x, x.Node(2).Node().Ready(x.soon()))
				}
				x.Heal()
				x.Await("the node to take the log again", func() bool {
					_, err := x.Node(0).Node().MoveLog(x.soon(), "a", "n1")
					return err == nil
				})
				x.requireAll(x.log, wpd.Linearizable())
			})
		})
	}
}

func TestNotReadyWithoutTheWriter(t *testing.T) {
	t.Parallel()
	inFailover(t, 3, 1, wpd.DurabilityBucket, func(x *failover) {
		ready := func(i int) error { return x.Node(i).Node().Ready(x.soon()) }
		x.cutPorts(Stalled, []int{2}, x.Node(0).Addr())
		x.Await("the node to notice", func() bool { return ready(2) != nil })
		require.ErrorIs(x, ready(2), wpd.ErrUnavailable)
		require.ErrorContains(x, ready(2), "has not reached n1")
		require.NoError(x, ready(0))
		require.NoError(x, ready(1))
		require.Equal(x, 0, x.Writer("a"), "a majority reaches it")
		x.Heal()
		x.AwaitReady()

		x.Pause(0) // a writer that is about to be taken over makes no other node unready
		for range 30 {
			time.Sleep(leaseTTL / 6)
			require.NoError(x, ready(2))
		}
	})
}

// A node that stops says so at once, and serves a log until that log's turn comes.
func TestStopHandsOverBeforeRefusing(t *testing.T) {
	t.Parallel()
	inFailover(t, 3, 1, wpd.DurabilityBucket, func(x *failover) {
		// More logs than change hands at once are busier than "a", and their hand-overs hang.
		var blocked []*wpd.Writer
		for i := range 32 {
			log, err := x.Client().Create(x.soon(), fmt.Sprint("busy-", i), journalLog)
			require.NoError(x, err)
			_, err = x.Node(0).Node().MoveLog(x.soon(), log.Name(), "n1")
			require.NoError(x, err)
			w, err := log.Writer(x.soon())
			require.NoError(x, err)
			blocked = append(blocked, w)
		}
		var epoch fragment.Epoch
		node.MemberOf(x.Node(0).Node()).View(func(s *fsm.State) {
			l, _ := s.LogByName("busy-0")
			c, _ := s.Owner(l.ID)
			epoch = c.Epoch
		})
		for _, w := range blocked {
			ack, err := w.AppendBatch(x.soon(), []wpd.Entry{{Data: make([]byte, 1000)}})
			require.NoError(x, err)
			require.Equal(x, wpd.DurabilityJournal, ack.Durability)
		}
		hang := x.Node(0).Faults.Add(blobtest.Fault{Kind: blobtest.Create, Prefix: fragment.ChainPrefix(epoch), Hang: true})
		up, stopped := x.Node(0).Node(), make(chan error, 1)
		go func() { stopped <- x.Node(0).Stop() }()
		require.NoError(x, hang.Wait(x.soon(), 1))
		require.ErrorContains(x, up.Ready(x.soon()), "draining")
		x.put(10, wpd.DurabilityBucket)
		require.Equal(x, "n1", x.info().Writer, "the busier logs go first")
		hang.Release()
		require.NoError(x, <-stopped)
		x.put(1, wpd.DurabilityBucket)
		require.Zero(x, x.total(takeoversTotal))
	})
}

// After a restart, producers send again all that was in flight. Such a batch is answered only once
// the leader has confirmed who writes the log, and the batches of one log wait in line.
func TestRetriesShareConfirmations(t *testing.T) {
	inFailover(t, 3, 1, wpd.DurabilityBucket, func(x *failover) {
		const producers = 40
		var writers []*wpd.Writer
		for range producers {
			w, err := x.log.Writer(x.soon())
			require.NoError(x, err)
			writers = append(writers, w)
		}
		x.Net.Cut(Stalled, "n1", ClientHost) // the acknowledgements are lost
		var pending []*wpd.Pending
		for _, w := range writers {
			pending = append(pending, w.AppendAsync(x.Context(), wpd.Entry{Data: []byte("x")}))
		}
		time.Sleep(leaseTTL / 6)
		x.Net.Set("n1", "n2", Link{Delay: 20 * time.Millisecond}) // a confirmation takes its time
		before := x.total("wpd_cluster_forwarded_total")
		x.Net.Cut(Broken, "n1", ClientHost)
		x.Net.Mend("n1", ClientHost)
		for _, p := range pending {
			_, err := p.Wait(x.soon())
			require.NoError(x, err)
		}
		require.Equal(x, producers, x.total("wpd_wal_repeated_batches_total"), "all were stored before")
		require.Less(x, x.total("wpd_cluster_forwarded_total")-before, producers/4)
	})
}

// Without a fault, nothing is taken over and no election is held.
func TestCalmHour(t *testing.T) {
	testenv.FullOnly(t, "simulates an hour with the default timings")
	bubble.Test(t, func(t *testing.T) {
		x := &failover{meters: newMeters(3)}
		x.journaled = &journaled{T: t, Cluster: New(t, 3, WithConfig(x.configure))}
		_, err := x.Client().Create(t.Context(), "a", journalLog)
		require.NoError(t, err)
		campaigns, ledger := x.campaigns.Load(), NewLedger(1, nil)
		require.Positive(t, campaigns, "the first election was counted")
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		var probes sync.WaitGroup
		probes.Go(func() {
			for ; ctx.Err() == nil; time.Sleep(time.Minute) {
				for _, i := range x.All() {
					if err := x.Node(i).Node().Ready(t.Context()); err != nil {
						t.Errorf("n%d is not ready: %v", i+1, err)
					}
				}
			}
		})
		load := Load{Ledger: ledger, Logs: []string{"a", "b", "c"}, Anonymous: 1, Follow: true, Pause: 20 * time.Second, Seed: 1}
		require.NoError(t, load.Run(ctx, x.Client()))
		probes.Wait()
		require.Greater(t, ledger.Entries(Acknowledged), 100)
		require.Equal(t, campaigns, x.campaigns.Load())
		for _, name := range []string{takeoversTotal, abdicationsTotal, "wpd_cluster_lease_timeouts_total"} {
			require.Zero(t, x.total(name), name)
		}
	})
}

// BenchmarkLeaderPortCut drops the gRPC traffic between the leader and its peers, in real time. It reports
// the longest append to a bucket and a journal log of each node within three leases.
func BenchmarkLeaderPortCut(b *testing.B) {
	worst := make(map[string]time.Duration)
	for b.Loop() {
		c := New(b, 3, WithConfig(func(_ int, c *node.Config) { c.Cluster.MovesPerSecond = -1 }))
		leader := c.Leader()
		ctx, cancel := context.WithTimeout(b.Context(), time.Minute)
		var mu sync.Mutex
		var loads sync.WaitGroup
		end := time.Now().Add(4 * leaseTTL)
		for _, i := range c.All() {
			for _, d := range []wpd.Durability{wpd.DurabilityBucket, wpd.DurabilityJournal} {
				log, err := c.Client().Create(ctx, fmt.Sprintf("%v-%d", d, i), wpd.LogConfig{Durability: d})
				require.NoError(b, err)
				_, err = c.Node(i).Node().MoveLog(ctx, log.Name(), c.Node(i).Name)
				require.NoError(b, err)
				w, err := log.Writer(ctx)
				require.NoError(b, err)
				kind := fmt.Sprintf("ms/%v-log-of-%s", d, map[bool]string{true: "leader", false: "follower"}[i == leader])
				loads.Go(func() {
					for began := time.Now(); began.Before(end); began = time.Now() {
						if _, err := w.Append(ctx, []byte("x")); err != nil {
							b.Error(err)
							return
						}
						mu.Lock()
						worst[kind] = max(worst[kind], time.Since(began))
						mu.Unlock()
						time.Sleep(20 * time.Millisecond)
					}
				})
			}
		}
		time.Sleep(time.Until(end) - 3*leaseTTL)
		for _, i := range slices.Delete(c.All(), leader, leader+1) {
			c.CutPort(Stalled, c.Node(i).Name, c.Node(leader).Addr())
			c.CutPort(Stalled, c.Node(leader).Name, c.Node(i).Addr())
		}
		loads.Wait()
		cancel()
		require.NotEqual(b, leader, c.Leader())
		c.Kill(c.All()...)
	}
	for kind, pause := range worst {
		b.ReportMetric(float64(pause.Milliseconds()), kind)
	}
}

package cluster

import (
	"context"
	"errors"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/cluster/health"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// fakeSensors reports the delays that a test sets. Its bucket takes as long as Delays.Bucket says.
type fakeSensors struct {
	mu     sync.Mutex
	delays health.Delays
	tries  int

	declines atomic.Bool // the store throttles writes
}

func (s *fakeSensors) set(d health.Delays) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.delays = d
}

func (s *fakeSensors) requests() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.tries
}

func (s *fakeSensors) Delays() health.Delays {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.delays
}

func (s *fakeSensors) Traffic() health.Traffic { return health.Traffic{} }

func (s *fakeSensors) PauseTraffic(context.Context) func() { return func() {} }

func (s *fakeSensors) TryRead(context.Context) error { return nil }

func (s *fakeSensors) TryBucket(ctx context.Context) error {
	s.mu.Lock()
	s.tries++
	s.mu.Unlock()
	if s.declines.Load() {
		return health.ErrDeclined
	}
	select {
	case <-time.After(s.Delays().Bucket):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// dropping is a network in which a partition drops packets instead of refusing connections.
type dropping struct{ Network }

func (d dropping) Dial(ctx context.Context, addr string) (net.Conn, error) {
	c, err := d.Network.Dial(ctx, addr)
	if err != nil {
		return nil, os.ErrDeadlineExceeded
	}
	return c, nil
}

// probedTown is a town whose nodes have probes and sensors, and one chain with one log each.
type probedTown struct {
	*town
	all     []*townNode // the first leader first
	sensors map[*townNode]*fakeSensors
	chains  map[*townNode]fragment.Epoch
}

func newProbedTown(t *testing.T, size int, change ...func(*Config)) *probedTown {
	w := &probedTown{town: newTown(t), sensors: map[*townNode]*fakeSensors{}, chains: map[*townNode]fragment.Epoch{}}
	change = append(change, func(c *Config) {
		c.Peers = probingPeers{townPeers: c.Peers.(*townPeers)}
		c.Network = dropping{c.Network}
	})
	nodes := w.form(3, change...)
	lead := w.leader(nodes...)
	w.all = append([]*townNode{lead}, slices.DeleteFunc(nodes, func(n *townNode) bool { return n == lead })...)
	for i := 3; i < size; i++ {
		n := w.node(string(rune('p'+i)), change...)
		w.startAll(n)
		w.all = append(w.all, n)
	}
	for _, n := range w.all {
		m := n.m()
		w.sensors[n] = &fakeSensors{}
		SetSensors(m, w.sensors[n])
		m.SetReport(func() Report { return Report{} })
		epoch, err := m.Grant(t.Context(), fsm.Grant{Window: 8})
		require.NoError(t, err)
		created, err := m.Propose(t.Context(), fsm.NewCreateLog("of-"+n.name, fsm.LogConfig{EntryBytesMax: 1 << 20}, 7))
		require.NoError(t, err)
		_, err = m.Propose(t.Context(), fsm.NewAttach(created.Log.ID, epoch, 1, 0, false))
		require.NoError(t, err)
		w.chains[n] = epoch
	}
	time.Sleep(TTLDefault)
	return w
}

// sealing reports whether a node's chain has ended, as another node sees it.
func (w *probedTown) sealing(of, at *townNode) (yes bool) {
	at.m().View(func(s *fsm.State) {
		c, _ := s.Chain(w.chains[of])
		yes = c.State != fsm.ChainOpen
	})
	return yes
}

// cause returns why a node is sick, as another node sees it.
func (w *probedTown) cause(of, at *townNode) health.Cause {
	return Verdicts(at.m())[of.m().Identity()].Cause
}

// within demands that a condition comes true within a time, and returns how long it took.
func (w *probedTown) within(most time.Duration, holds func() bool) time.Duration {
	w.t.Helper()
	began := time.Now()
	for !holds() {
		require.Less(w.t, time.Since(began), most)
		time.Sleep(10 * time.Millisecond)
	}
	return time.Since(began)
}

func TestSilentWriterLosesItsChain(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newProbedTown(t, 4)
		lead, silent := w.all[0], w.all[3]
		silent.isolate(true)
		took := w.within(time.Second, func() bool { return w.sealing(silent, lead) })
		require.Greater(t, took, 400*time.Millisecond)
		w.within(time.Second, func() bool { return w.cause(silent, w.all[1]) == health.Silent })
		require.Equal(t, 1.0, testutil.ToFloat64(lead.m().metrics.lease.verdicts.WithLabelValues("silent")))

		alive, err := lead.m().alive(lead.m().group.raft.CurrentTerm(), silent.m().Identity())
		require.NoError(t, err)
		require.True(t, alive, "its name is not free before its lease has expired")

		silent.isolate(false)
		w.within(2*time.Second, func() bool { return silent.m().MayAttach() != nil })
		took = w.within(12*time.Second, func() bool { return silent.m().MayAttach() == nil })
		require.Greater(t, took, 4*time.Second, "the probation")
		for _, n := range w.all[:3] {
			require.False(t, w.sealing(n, lead))
		}
	})
}

func TestShortSilenceIsForgiven(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newProbedTown(t, 3)
		lead, term := w.all[0], w.all[0].m().group.raft.CurrentTerm()
		w.all[1].isolate(true)
		time.Sleep(450 * time.Millisecond)
		w.all[1].isolate(false)
		time.Sleep(TTLDefault)
		require.False(t, w.sealing(w.all[1], lead))
		require.Equal(t, term, lead.m().group.raft.CurrentTerm())
	})
}

// One voter that does not hear the leader, and that the leader does not hear, is no majority.
func TestOneLinkGivesNoVerdict(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newProbedTown(t, 3)
		lead, term := w.all[0], w.all[0].m().group.raft.CurrentTerm()
		w.net.partition(lead.ip, w.all[1].ip, true)
		time.Sleep(TTLDefault * 2 / 3)
		require.Empty(t, Verdicts(lead.m()))
		require.Equal(t, term, w.all[2].m().group.raft.CurrentTerm())
		w.within(TTLDefault, func() bool { return w.sealing(w.all[1], lead) })
	})
}

func TestSilentLeaderIsReplaced(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newProbedTown(t, 3)
		w.all[0].isolate(true)
		w.within(TTLDefault*4/5, func() bool { return w.sealing(w.all[0], w.all[1]) })
		require.False(t, w.sealing(w.all[1], w.all[1]))
		require.False(t, w.sealing(w.all[2], w.all[1]))
	})
}

func TestEarlyVerdictsAreOff(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newProbedTown(t, 4, func(c *Config) { c.NoEarlyVerdicts = true })
		lead, slow, silent := w.all[0], w.all[1], w.all[3]
		w.sensors[slow].set(health.Delays{Bucket: time.Minute})
		silent.isolate(true)
		took := w.within(2*TTLDefault, func() bool { return w.sealing(silent, lead) })
		require.Greater(t, took, TTLDefault*4/5)
		time.Sleep(10 * time.Second)
		require.False(t, w.sealing(slow, lead))
		require.Zero(t, w.sensors[slow].requests())
		require.Empty(t, Verdicts(lead.m()))
	})
}

func TestNoEarlyVerdictsBesideAnOldMember(t *testing.T) {
	m := newMember(Config{TTL: TTLDefault, Renew: time.Second, Logger: discard()})
	for knows, want := range map[uint64]bool{fsm.LevelServed - 1: false, fsm.LevelServed: true} {
		other := fsm.Node{Identity: "other", Name: "other", Boot: 1, Feature: knows}
		m.group.roster.refresh(stateAtLevel(t, 1, fragment.ClusterID{1}, fsm.NewRegisterBoot(other)))
		require.Equal(t, want, (&prober{m: m}).givesVerdicts())
	}
}

func TestSlowNodeLosesItsChain(t *testing.T) {
	for cause, delays := range map[health.Cause]health.Delays{
		health.Bucket:      {Bucket: 2 * time.Second},
		health.JournalDisk: {JournalDisk: 2 * time.Second},
		health.CacheDisk:   {CacheDisk: 2 * time.Second},
	} {
		t.Run(cause.String(), func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				w := newProbedTown(t, 3)
				lead, slow := w.all[0], w.all[1]
				require.Zero(t, w.sensors[lead].requests(), "nothing is checked without a suspect")
				w.sensors[slow].set(delays)
				w.within(3500*time.Millisecond, func() bool { return w.sealing(slow, lead) })

				empty, err := slow.m().Grant(t.Context(), fsm.Grant{Window: 8})
				require.NoError(t, err)
				time.Sleep(30 * time.Second)
				require.True(t, slow.m().LeaseHeld(empty), "a chain without logs is left alone")
				sick, ok := errors.AsType[*health.SickError](slow.m().MayAttach())
				require.True(t, ok)
				require.Equal(t, cause, sick.Cause)
				require.False(t, TakesLogs(lead.m(), slow.m().Identity()))
				lead.m().View(func(s *fsm.State) {
					c, _ := s.Chain(w.chains[slow])
					require.NotEqual(t, slow.m().Identity(), c.Sealer)
				})

				w.sensors[slow].set(health.Delays{})
				w.within(12*time.Second, func() bool { return slow.m().MayAttach() == nil })
			})
		})
	}
}

func TestSuspectIsComparedWithSlowWitnesses(t *testing.T) {
	const ms = time.Millisecond
	for _, takes := range []time.Duration{40 * ms, 600 * ms, 1100 * ms, 2500 * ms} {
		t.Run(takes.String(), func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				w := newProbedTown(t, 3)
				lead, cut := w.all[0], w.all[1]
				for _, n := range w.all {
					w.sensors[n].set(health.Delays{Bucket: takes})
				}
				w.sensors[cut].set(health.Delays{Bucket: takes * 3 / 2})
				time.Sleep(20 * time.Second)
				for _, n := range w.all {
					require.False(t, w.sealing(n, lead), "the store is about as slow for all")
				}
				w.sensors[cut].set(health.Delays{Bucket: time.Hour})
				took := w.within(5*time.Second+8*takes, func() bool { return w.cause(cut, lead) == health.Bucket })
				t.Logf("the verdict came after %v", took)
				require.Len(t, Verdicts(lead.m()), 1)
			})
		})
	}
}

func TestChecksWithoutNewsBecomeRare(t *testing.T) {
	slow := health.Delays{Bucket: time.Minute}
	passes := health.Delays{Bucket: 1100 * time.Millisecond}
	for name, before := range map[string][3]health.Delays{
		"full link":          {1: {BucketLoaded: time.Minute}},
		"sick node":          {1: slow},
		"store slow for all": {slow, slow, slow},
		"all pass slowly":    {passes, passes, passes},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				w := newProbedTown(t, 3)
				lead, subject := w.all[0], w.all[1]
				for i, n := range w.all {
					w.sensors[n].set(before[i])
				}
				time.Sleep(100 * time.Second)
				writes := w.sensors[lead].requests() // a witness makes one check in each round
				time.Sleep(30 * time.Second)
				checks := (w.sensors[lead].requests() - writes) / 3
				require.Positive(t, checks)
				require.LessOrEqual(t, checks, 4)

				w.sensors[lead].set(health.Delays{})
				w.sensors[w.all[2]].set(health.Delays{})
				w.sensors[subject].set(slow)
				w.within(8*time.Second, func() bool { return w.cause(subject, lead) == health.Bucket })
				w.sensors[subject].set(health.Delays{})
				w.within(35*time.Second, func() bool { return w.cause(subject, lead) == 0 })
			})
		})
	}
}

func TestUnclearChecksDoNotCountForProbation(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newProbedTown(t, 3)
		lead, slow := w.all[0], w.all[1]
		onProbation := func() bool { return Verdicts(lead.m())[slow.m().Identity()].Probation }
		w.sensors[slow].set(health.Delays{Bucket: 2 * time.Second})
		w.within(4*time.Second, func() bool { return w.cause(slow, lead) == health.Bucket })
		w.sensors[slow].set(health.Delays{})
		w.within(4*time.Second, onProbation)
		w.sensors[slow].declines.Store(true)
		time.Sleep(8 * time.Second)
		require.True(t, onProbation(), "it still serves its clients")
		w.sensors[slow].declines.Store(false)
		took := w.within(12*time.Second, func() bool { return w.cause(slow, lead) == 0 })
		require.GreaterOrEqual(t, took, 5*time.Second)
	})
}

func TestSlowNodeFallsSilent(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newProbedTown(t, 3)
		lead, slow := w.all[0], w.all[1]
		w.sensors[slow].set(health.Delays{CacheDisk: time.Minute})
		w.within(4*time.Second, func() bool { return w.cause(slow, lead) == health.CacheDisk })
		slow.isolate(true)
		w.within(8*time.Second, func() bool { return w.cause(slow, lead) == health.Silent })
	})
}

func TestHungDataDisk(t *testing.T) {
	for name, hung := range map[string]int{"leader": 0, "follower": 1} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				var frozen atomic.Pointer[string]
				thaw := make(chan struct{})
				w := newProbedTown(t, 3, func(c *Config) {
					c.StallMax = 1500 * time.Millisecond
					node := c.Name
					c.Write = func(write func() error) error {
						if name := frozen.Load(); name != nil && *name == node {
							<-thaw
						}
						return write()
					}
				})
				sick, well := w.all[hung], w.all[2]
				frozen.Store(&sick.name)
				ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
				defer cancel()
				_, _ = well.m().Propose(ctx, fsm.NewCreateLog("write", fsm.LogConfig{EntryBytesMax: 1 << 20}, 7)) // it may hang
				w.within(5*time.Second, func() bool { return w.sealing(sick, well) })
				require.Error(t, Stalled(sick.m()))
				require.NoError(t, Stalled(well.m()))
				w.within(5*time.Second, func() bool { return w.cause(sick, well) == health.DataDisk })
				w.within(5*time.Second, func() bool { return w.cause(sick, sick) == health.DataDisk })
				require.False(t, w.sealing(well, well))

				close(thaw)
				w.within(15*time.Second, func() bool { return len(Verdicts(well.m())) == 0 })
			})
		})
	}
}

func TestAtMostHalfBecomeSick(t *testing.T) {
	for name, c := range map[string]struct {
		size int
		slow []int
		sick int
	}{
		"all":                  {size: 3, slow: []int{0, 1, 2}},
		"most nodes":           {size: 3, slow: []int{1, 2}},
		"most voters":          {size: 5, slow: []int{1, 2}, sick: 2},
		"most nodes, no voter": {size: 7, slow: []int{3, 4, 5, 6}, sick: 3},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				w := newProbedTown(t, c.size)
				for _, i := range c.slow {
					w.sensors[w.all[i]].set(health.Delays{Bucket: 2 * time.Second})
				}
				time.Sleep(20 * time.Second)
				require.Positive(t, w.sensors[w.all[0]].requests(), "the leader has checked")
				require.Len(t, Verdicts(w.all[0].m()), c.sick)
			})
		})
	}
}

func TestSickLeaderStepsAsideAndStaysSick(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newProbedTown(t, 3)
		old := w.all[0]
		w.sensors[old].set(health.Delays{Bucket: time.Minute})
		w.within(4*time.Second, func() bool { return w.cause(old, old) == health.Bucket })
		since := Verdicts(old.m())[old.m().Identity()].Since
		w.within(5*time.Second, func() bool { return !old.m().Leads() })
		next := w.leader(w.all...)
		time.Sleep(10 * time.Second)
		require.True(t, next.m().Leads())
		require.Equal(t, health.Verdict{Cause: health.Bucket, Since: since}, Verdicts(next.m())[old.m().Identity()])
		require.Zero(t, testutil.ToFloat64(next.m().metrics.lease.verdicts.WithLabelValues("bucket")), "it has inherited the verdict")
	})
}

func TestSickNodeIsBetterThanNone(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newProbedTown(t, 3)
		lead, slow := w.all[0], w.all[1]
		w.sensors[slow].set(health.Delays{Bucket: 2 * time.Second})
		w.within(4*time.Second, func() bool { return w.cause(slow, slow) != 0 })
		lead.m().SetDraining(true)
		w.all[2].m().SetDraining(true)
		w.within(4*time.Second, func() bool { return slow.m().MayAttach() == nil })
		time.Sleep(20 * time.Second)
		require.Equal(t, 1.0, testutil.ToFloat64(lead.m().metrics.lease.verdicts.WithLabelValues("bucket")))
	})
}

func TestUnreadyNodeGetsLogsLast(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newLapseWorld(t, "n1", "n2")
		renew := func(identity string, r Report) {
			w.table.answerLocked(w.s, Renewal{Identity: identity, Boot: 1, Report: r})
		}
		place := func(name string) string {
			log := w.apply(fsm.NewCreateLog(name, fsm.LogConfig{EntryBytesMax: 1 << 20}, 7)).Log
			identity, err := w.table.placeLocked(w.s, log.ID)
			require.NoError(t, err)
			return identity
		}
		renew("n1", Report{Logs: 100})
		renew("n2", Report{Unready: true})
		require.Equal(t, "n1", place("a"))
		renew("n1", Report{Logs: 100, Draining: true})
		require.Equal(t, "n2", place("b"))

		renew("n1", Report{Logs: 100})
		renew("n2", Report{BucketFails: true})
		require.Equal(t, "n1", place("c"))
		renew("n1", Report{Logs: 100, BucketFails: true})
		require.Equal(t, "n2", place("d"))
	})
}

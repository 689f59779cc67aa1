package e2e

import (
	"bytes"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/cluster/health"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/rpc/peer"
	"github.com/wpd-io/wpd/rpc/wpdpb/peerv1"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/offline"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// momentWorld is a cluster in fake time with a program that begins each write after the last was acknowledged.
// A backup of one moment holds a prefix of them.
type momentWorld struct {
	*testing.T
	*testcluster.Cluster
	target *blobtest.Mem
	writes []backup.Range // how far each write took its log
}

func inMomentWorld(t *testing.T, nodes int, test func(w *momentWorld)) {
	bubble.Test(t, func(t *testing.T) {
		links := testcluster.WithLinks(testcluster.Link{Delay: time.Millisecond}, testcluster.Link{Delay: 5 * time.Millisecond})
		c := testcluster.New(t, nodes, links, testcluster.WithConfig(func(_ int, c *node.Config) {
			c.Log.UploadInterval = time.Hour
			c.Cluster.MovesPerSecond = -1
			c.JournalCopies = nodes
		}))
		time.Sleep(time.Second) // journals need the others' leases
		test(&momentWorld{T: t, Cluster: c, target: blobtest.NewMem()})
	})
}

func (w *momentWorld) move(log string, to int) {
	must(w.Node(to).Node().MoveLog(w.Context(), log, w.Node(to).Name))
}

// create makes a log at a node, and returns a function that appends to it.
func (w *momentWorld) create(name string, at int, c wpd.LogConfig) func() {
	l := must(w.Client().Create(w.Context(), name, c))
	w.writes = append(w.writes, backup.Range{Log: name})
	if len(w.All()) > 1 {
		w.move(name, at)
	}
	writer := must(l.Writer(w.Context()))
	return func() {
		lsn := must(writer.Append(w.Context(), []byte("x")))
		w.writes = append(w.writes, backup.Range{Log: name, End: lsn + 1})
	}
}

func (w *momentWorld) trim(name string) {
	l := must(w.Client().Log(w.Context(), name))
	tail := must(l.Tail(w.Context()))
	require.NoError(w, l.Trim(w.Context(), tail))
	w.writes = append(w.writes, backup.Range{Log: name, First: tail})
}

func (w *momentWorld) backUp(from node.BackupSource) *backup.Report {
	return must(node.Backup(w.Context(), from, node.BackupConfig{ToStore: open(w.target), Keep: node.BackupKeepNone}))
}

// during repeats the steps for as long as f runs.
func during(steps []func(), f func()) {
	var stop atomic.Bool
	var wg sync.WaitGroup
	defer wg.Wait()
	defer stop.Store(true)
	wg.Go(func() {
		for i := 0; !stop.Load(); i++ {
			steps[i%len(steps)]()
			time.Sleep(time.Millisecond)
		}
	})
	f()
}

// requirePrefix returns how many writes a backup holds.
func (w *momentWorld) requirePrefix(r *backup.Report) (held int) {
	for i, write := range w.writes {
		holds := func(l backup.Range) bool {
			return l.Log == write.Log && l.First >= write.First && l.End >= write.End
		}
		if slices.ContainsFunc(r.Logs, holds) {
			require.Equal(w, i, held, "the backup holds %v without the earlier %v", write, w.writes[held])
			held++
		}
	}
	require.True(w, r.OneMoment, r.OneMomentFailure)
	return held
}

// requireRecovers checks that the copy verifies, and that a cluster on it has what the report says.
func (w *momentWorld) requireRecovers(want *backup.Report) {
	store := blobstore.New(w.target, blobstore.Options{})
	require.Empty(w, must(offline.Verify(w.Context(), store, offline.VerifyOptions{})).Problems)
	home := &testcluster.World{Raw: w.target, Dir: w.TempDir()}
	r := must(node.OpenRecovery(w.Context(), node.RecoverConfig{Store: store, DataDir: home.Dir}))
	require.Empty(w, must(r.Run(w.Context())).Lost)
	require.NoError(w, r.Close())
	p := must(home.Start(w.Context()))
	defer p.Crash()
	for _, l := range want.Logs {
		require.Equal(w, l.End, must(must(p.Client().Log(w.Context(), l.Log)).Tail(w.Context())), l.Log)
	}
}

func TestBackupHoldsAPrefixOfDependentWrites(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		nodes int
		steps func(w *momentWorld) []func()
	}{
		"journals": {3, func(w *momentWorld) []func() {
			return []func(){w.create("results", 0, journalLog), w.create("more", 1, journalLog), w.create("offsets", 2, wpd.LogConfig{})}
		}},
		"chains of one node": {1, func(w *momentWorld) []func() {
			return []func(){w.create("a", 0, journalLog), w.create("b", 0, wpd.LogConfig{}), w.create("c", 0, wpd.LogConfig{Dedicated: true})}
		}},
		"moves and trims": {3, func(w *momentWorld) []func() {
			a, b := w.create("a", 0, journalLog), w.create("b", 1, wpd.LogConfig{})
			return []func(){b, a, func() { w.trim("b") }, func() { w.move("b", 2) }, a, b, func() { w.move("b", 1) }}
		}},
		"new logs and chains": {3, func(w *momentWorld) []func() {
			a := w.create("a", 0, wpd.LogConfig{})
			return []func(){a, a, a, func() { w.create(fmt.Sprint("new", len(w.writes)), len(w.writes)%3, wpd.LogConfig{Dedicated: true})() }}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			inMomentWorld(t, c.nodes, func(w *momentWorld) {
				var reports []*backup.Report
				during(c.steps(w), func() {
					for i := range 5 {
						reports = append(reports, w.backUp(w.Node(i%c.nodes).Node()))
					}
				})
				before := 0
				for _, r := range reports {
					held := w.requirePrefix(r)
					require.Greater(w, held, before)
					before = held
				}
				w.requireRecovers(reports[len(reports)-1])
			})
		})
	}
}

func TestBackupWaitsForTheSealOfADeadWriter(t *testing.T) {
	for name, fault := range map[string]func(*testcluster.Cluster, ...int){"killed": (*testcluster.Cluster).Kill, "silent": (*testcluster.Cluster).Pause} {
		t.Run(name, func(t *testing.T) {
			inMomentWorld(t, 3, func(w *momentWorld) {
				alive := w.Leader()
				dead := (alive + 1) % 3
				w.create("results", dead, journalLog)()
				w.create("offsets", alive, wpd.LogConfig{})()
				fault(w.Cluster, dead)
				r := w.backUp(w.Node(alive).Node())
				require.Equal(w, len(w.writes), w.requirePrefix(r))
				w.requireRecovers(r)
			})
		})
	}
}

// The writer keeps its lease, so there is no take-over to wait for.
func TestBackupSaysThatAWriterWasNotReached(t *testing.T) {
	inMomentWorld(t, 3, func(w *momentWorld) {
		asked, far := w.Node((w.Leader()+1)%3), w.Node((w.Leader()+2)%3)
		w.CutPort(testcluster.Stalled, asked.Name, far.Addr())
		r, err := node.Backup(w.Context(), asked.Node(), node.BackupConfig{ToStore: open(w.target)})
		require.ErrorIs(w, err, node.ErrBackupNotOneMoment)
		require.False(w, r.OneMoment)
		require.Contains(w, r.OneMomentFailure, "node "+far.Name)
	})
}

func TestMomentOverGRPC(t *testing.T) {
	inMomentWorld(t, 1, func(w *momentWorld) {
		w.create("a", 0, journalLog)()
		admin := must(client.DialAdmin(w.Context(), client.Config{Addrs: []string{w.Node(0).Addr()}, Dialer: w.Net.Host(testcluster.ClientHost).Dial}))
		defer admin.Close()
		var snapshot bytes.Buffer
		m := must(admin.SaveMoment(w.Context(), &snapshot))
		require.Empty(w, m.GetFailure())
		l, _ := must(fsm.Restore(&snapshot, nil)).LogByName("a")
		require.Positive(w, m.GetLastFragments()[uint64(l.AllExtents()[0].Epoch)])
	})
}

// The test plays a node that pauses a writer and then dies.
func TestAbandonedPauseExpires(t *testing.T) {
	inMomentWorld(t, 3, func(w *momentWorld) {
		writes := []func(){w.create("a", 0, journalLog), w.create("b", 0, wpd.LogConfig{})}
		writes = append(writes, func() { w.create("on-a-new-chain", 0, wpd.LogConfig{Dedicated: true})() })
		var snapshot bytes.Buffer
		require.NoError(w, w.Node(0).Node().SaveSnapshot(w.Context(), &snapshot))
		state := must(fsm.Restore(&snapshot, nil))
		l, _ := state.LogByName("a")
		chain, _ := state.Chain(l.AllExtents()[0].Epoch)
		peers := peer.New(peer.Config{Dialer: w.Net.Host(testcluster.ClientHost).Dial})
		defer peers.Close()
		peers.Introduce(state.Cluster().ID.String(), chain.Node)
		step := func(step peerv1.PauseStep, id uint64) error {
			_, err := peers.PauseWrites(w.Context(), health.Callee{Addr: w.Node(0).Addr()}, &peerv1.PauseWritesRequest{Step: step, Pause: id, Identity: chain.Node, Boot: chain.Boot})
			return err
		}
		for _, write := range writes {
			began := time.Now()
			require.NoError(w, step(peerv1.PauseStep_PAUSE_STEP_BEGIN, 1))
			require.ErrorContains(w, step(peerv1.PauseStep_PAUSE_STEP_BEGIN, 2), "another backup")
			require.NoError(w, step(peerv1.PauseStep_PAUSE_STEP_CANCEL, 2))
			write()
			require.WithinRange(w, time.Now(), began.Add(time.Second), began.Add(1500*time.Millisecond))
			require.ErrorContains(w, step(peerv1.PauseStep_PAUSE_STEP_FINISH, 1), "expired")
		}
	})
}

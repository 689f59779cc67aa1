package node_test

import (
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/blobstore/cloudmodel"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/internal/security/keys/keystore"
	"github.com/wpd-io/wpd/internal/tools/export"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/offline"
)

// throttling answers a tenth of all requests with 503 once it has begun, and all of them for 20 s.
type throttling struct {
	mu          sync.Mutex
	rnd         *rand.Rand
	outageFrom  time.Time // zero: it has not begun
	byChance    atomic.Int64
	inTheOutage atomic.Int64
}

const outageLasts = 20 * time.Second

func (w *throttling) begin(outageAfter time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.outageFrom = time.Now().Add(outageAfter)
}

func (w *throttling) refuses(blobtest.Op) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch since := time.Since(w.outageFrom); {
	case w.outageFrom.IsZero():
		return false
	case since >= 0 && since < outageLasts:
		w.inTheOutage.Add(1)
	case w.rnd.IntN(10) == 0:
		w.byChance.Add(1)
	default:
		return false
	}
	return true
}

// throttledDelay is what a request takes that is not refused.
const throttledDelay = 30 * time.Millisecond

func (w *throttling) wrap(raw blobstore.Raw) blobstore.Raw {
	faults := blobtest.NewFaults(raw)
	faults.Add(blobtest.Fault{Match: w.refuses, Before: &blobstore.ThrottledError{Err: errors.New("503 SlowDown")}})
	faults.Add(blobtest.Fault{Delay: throttledDelay})
	return faults
}

// TestCommandsOutlastThrottling runs each user of a bucket again and again. The outage begins later each
// time, until the command ends before it.
func TestCommandsOutlastThrottling(t *testing.T) {
	t.Parallel()
	var byChance int64
	for name, command := range map[string]siteCommand{
		"verify":              verifyCommand,
		"backup":              backupCommand,
		"backup under load":   backupUnderLoad,
		"gc run":              gcCommand,
		"recover":             recoverCommand,
		"start after a stop":  startAfterStop,
		"start after a crash": startAfterCrash,
		"cold read":           coldReadCommand,
		"offline read":        offlineReadCommand,
		"export":              exportCommand,
		"du":                  duCommand,
		"key store":           keyStoreCommand,
	} {
		t.Run(name, func(t *testing.T) {
			outages := 0
			for step, hit := 0, true; hit; step += testenv.Pick(testenv.Scale(17, 7), 1) {
				bubble.Test(t, func(t *testing.T) {
					t.Logf("the outage begins after %d round trips", step)
					w := &throttling{rnd: rand.New(rand.NewPCG(uint64(step), 0))}
					s := newDistantSite(t, siteShape{entries: 24, chains: 2, cutFragments: 5}, w.wrap)
					s.fill()
					run := command(s)
					w.begin(time.Duration(step) * throttledDelay)
					run()
					hit = w.inTheOutage.Load() > 0
					byChance += w.byChance.Load()
				})
				if hit {
					outages++
				}
			}
			require.Positive(t, outages)
		})
	}
	require.Positive(t, byChance)
}

// TestBackupToOneWriteASecond backs up twice to a store like GCS. The second run replaces the summary.
func TestBackupToOneWriteASecond(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newDistantSite(t, siteShape{entries: 24, chains: 1}, func(raw blobstore.Raw) blobstore.Raw { return blobtest.LikeGCS(raw, 1) })
		s.fill()
		gcs := cloudmodel.New(blobtest.NewMem(), cloudmodel.GCS(), 1)
		target := blobstore.New(gcs, blobstore.Options{})
		for range 2 {
			_, err := node.Backup(t.Context(), s.node, node.BackupConfig{ToStore: target})
			require.NoError(t, err)
		}
		require.Positive(t, gcs.Counts().Throttled)
		r, err := offline.Verify(t.Context(), target, offline.VerifyOptions{})
		require.NoError(t, err)
		require.Empty(t, r.Problems)
		require.EqualValues(t, s.entries, r.Entries)
	})
}

// backupUnderLoad has an append in flight, which the backup's moment must wait for.
func backupUnderLoad(s *distantSite) func() {
	target := blobstore.New(s.distant(blobtest.NewMem()), blobstore.Options{})
	w := openWriter(s.t, s.firstLog())
	return func() {
		var done atomic.Bool
		var appending sync.WaitGroup
		appending.Go(func() {
			for !done.Load() {
				if _, err := w.Append(s.t.Context(), []byte("load")); err != nil {
					s.t.Error(err)
					return
				}
			}
		})
		r, err := node.Backup(s.t.Context(), s.node, node.BackupConfig{ToStore: target})
		done.Store(true)
		appending.Wait()
		require.NoError(s.t, err)
		require.True(s.t, r.OneMoment, r.OneMomentFailure)
	}
}

func (s *distantSite) firstLog() *wpd.Log {
	log, err := s.node.Client().Log(s.t.Context(), siteLogs[0])
	require.NoError(s.t, err)
	return log
}

func coldReadCommand(s *distantSite) func() {
	s.stop()
	s.start()
	return func() {
		n := 0
		for _, err := range s.firstLog().Read(s.t.Context(), wpd.Earliest) {
			require.NoError(s.t, err)
			n++
		}
		require.Equal(s.t, s.entries/len(siteLogs), n)
	}
}

func offlineReadCommand(s *distantSite) func() {
	return func() {
		b, err := offline.Open(s.t.Context(), s.bucket(), offline.Options{})
		require.NoError(s.t, err)
		log, err := b.Find(siteLogs[0])
		require.NoError(s.t, err)
		n := 0
		for _, err := range b.Read(s.t.Context(), log, offline.ReadOptions{}) {
			require.NoError(s.t, err)
			n++
		}
		require.Equal(s.t, s.entries/len(siteLogs), n)
	}
}

func exportCommand(s *distantSite) func() {
	s.stop()
	s.start()
	to := blobstore.New(s.distant(blobtest.NewMem()), blobstore.Options{})
	return func() {
		x := export.New(export.Config{Identity: export.Identity{Cluster: "c", Log: siteLogs[0], ID: 1}, Source: export.FromLog(s.firstLog()), To: to})
		require.NoError(s.t, x.Pass(s.t.Context()))
		require.EqualValues(s.t, 1, x.Report().Files)
	}
}

func duCommand(s *distantSite) func() {
	return func() {
		u, err := s.node.Client().Usage(s.t.Context(), "")
		require.NoError(s.t, err)
		require.Len(s.t, u.Logs, len(siteLogs))
		require.Empty(s.t, u.Skipped)
	}
}

// keyStoreCommand does what the commands for keys do.
func keyStoreCommand(s *distantSite) func() {
	place := blobstore.New(s.distant(blobtest.NewMem()), blobstore.Options{})
	target := blobstore.New(s.distant(blobtest.NewMem()), blobstore.Options{})
	return func() {
		ctx := s.t.Context()
		master, err := keystore.LocalMaster(make([]byte, 32))
		require.NoError(s.t, err)
		store, err := keystore.OpenOrCreate(ctx, place, master)
		require.NoError(s.t, err)
		key, err := store.Create(ctx, "log")
		require.NoError(s.t, err)
		_, err = store.Get(ctx, key.ID())
		require.NoError(s.t, err)
		_, err = store.Backup(ctx, target)
		require.NoError(s.t, err)
		require.NoError(s.t, store.Destroy(ctx, key.ID()))
	}
}

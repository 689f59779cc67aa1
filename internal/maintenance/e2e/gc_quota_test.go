package e2e

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/internal/maintenance/gc/reserve"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal"
	"github.com/wpd-io/wpd/wal/logservice"
)

const (
	quotaEntries    = 64
	quotaEntryBytes = 64 << 10
)

// quotaStore refuses creates beyond a quota, with the error that blobstore gives such an answer.
type quotaStore struct {
	*blobtest.Mem
	byCount bool          // the quota is one of objects, not of bytes
	lag     time.Duration // until a deletion counts

	mu          sync.Mutex
	used, limit int // 0: no limit
	deleted     []deletion
}

type deletion struct {
	at   time.Time
	cost int
}

func (s *quotaStore) cost(body []byte) int {
	if s.byCount {
		return 1
	}
	return len(body)
}

func (s *quotaStore) Create(ctx context.Context, key string, parts [][]byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for len(s.deleted) > 0 && time.Since(s.deleted[0].at) >= s.lag {
		s.used -= s.deleted[0].cost
		s.deleted = s.deleted[1:]
	}
	cost := s.cost(bytes.Join(parts, nil))
	if s.limit != 0 && s.used+cost > s.limit {
		return syscall.EDQUOT
	}
	err := s.Mem.Create(ctx, key, parts)
	if err == nil {
		s.used += cost
	}
	return err
}

func (s *quotaStore) Delete(ctx context.Context, key string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	body, _ := s.Object(key)
	err := s.Mem.Delete(ctx, key)
	if err == nil {
		s.deleted = append(s.deleted, deletion{time.Now(), s.cost(body)})
	}
	return err
}

// leave sets the quota so that so much is free.
func (s *quotaStore) leave(free int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.limit = s.used + free
}

func (s *quotaStore) storedBytes() (n int) {
	for _, key := range s.Keys("") {
		body, _ := s.Object(key)
		n += len(body)
	}
	return n
}

// quotaWorld is a node whose trash has the items of a log named big, and of one named small.
// The entries of big share their objects with those of a log that is kept.
type quotaWorld struct {
	*wpd.Client
	t     *testing.T
	node  *node.Node
	store *quotaStore
	kept  *wpd.Writer
}

func inQuotaWorlds(t *testing.T, byCount bool, lag, cycles time.Duration, test func(*testing.T, *quotaWorld)) {
	for _, stateless := range []bool{false, true} {
		t.Run(fmt.Sprintf("stateless=%t,byCount=%t", stateless, byCount), func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				store := &quotaStore{Mem: blobtest.NewMem(), byCount: byCount, lag: lag}
				world := &testcluster.World{Raw: store, Config: node.Config{
					Stateless: stateless, NoSync: true, GC: node.GCConfig{Interval: cycles},
					Log: wal.Settings{ScrubBytesPerSec: -1, FlushInterval: 10 * time.Millisecond},
				}}
				world.Options.BackoffMin, world.Options.BackoffMax = 100*time.Millisecond, 2*time.Second
				if !stateless {
					world.Dir = filepath.Join(t.TempDir(), "node")
				}
				p, err := world.Start(t.Context())
				require.NoError(t, err)
				defer p.Crash()
				w := &quotaWorld{Client: p.Client(), t: t, node: p.Node, store: store}
				w.fill()
				test(t, w)
			})
		})
	}
}

func (w *quotaWorld) writer(name string) *wpd.Writer {
	log, err := w.Create(w.t.Context(), name, wpd.LogConfig{})
	require.NoError(w.t, err)
	writer, err := log.Writer(w.t.Context())
	require.NoError(w.t, err)
	return writer
}

func noise(n int) []byte {
	b := make([]byte, n)
	rand.Read(b)
	return b
}

func (w *quotaWorld) fill() {
	ctx := w.t.Context()
	require.NoError(w.t, w.SetTrashWindow(ctx, 24*time.Hour))
	big, small := w.writer("big"), w.writer("small")
	w.kept = w.writer("kept")
	for range quotaEntries {
		w.kept.AppendAsync(ctx, wpd.Entry{Data: []byte("kept")})
		_, err := big.Append(ctx, noise(quotaEntryBytes))
		require.NoError(w.t, err)
	}
	_, err := small.Append(ctx, []byte("small"))
	require.NoError(w.t, err)
	require.NoError(w.t, big.Close())
	require.NoError(w.t, small.Close())
	require.NoError(w.t, w.Delete(ctx, "big"))
	require.NoError(w.t, w.Delete(ctx, "small"))
}

func (w *quotaWorld) purgeBig() {
	_, err := w.PurgeTrash(w.t.Context(), "big", 0)
	require.NoError(w.t, err)
}

// reachQuota leaves so much free, and returns an append that does not fit.
func (w *quotaWorld) reachQuota(free int) *wpd.Pending {
	w.store.leave(free)
	return w.kept.AppendAsync(w.t.Context(), wpd.Entry{Data: noise(4 * quotaEntryBytes)})
}

func (w *quotaWorld) status() wpd.GCStatus {
	ctx, cancel := context.WithTimeout(w.t.Context(), 10*time.Second)
	defer cancel()
	s, err := w.GCStatus(ctx)
	require.NoError(w.t, err)
	return s
}

func (w *quotaWorld) run() error {
	ctx, cancel := context.WithTimeout(w.t.Context(), 3*time.Minute)
	defer cancel()
	_, err := w.Service().RunGC(ctx, logservice.EmptyingCycle)
	require.NoError(w.t, ctx.Err(), "the cycle ends")
	return err
}

func (w *quotaWorld) requireFreed() {
	require.Less(w.t, w.store.storedBytes(), quotaEntries*quotaEntryBytes/4)
	log, err := w.Log(w.t.Context(), "kept")
	require.NoError(w.t, err)
	read := 0
	for _, err := range log.Read(w.t.Context(), wpd.Earliest) {
		require.NoError(w.t, err)
		read++
	}
	require.GreaterOrEqual(w.t, read, quotaEntries)
}

func TestRaisedQuotaIsUsedToFreeSpace(t *testing.T) {
	for byCount, raise := range map[bool]int{false: 1 << 20, true: 32} {
		inQuotaWorlds(t, byCount, 0, time.Hour, func(t *testing.T, w *quotaWorld) {
			time.Sleep(2 * time.Minute) // for the first cycle
			w.purgeBig()
			waiting := w.reachQuota(0)
			time.Sleep(time.Minute)
			s := w.status()
			require.True(t, s.Nodes[0].BucketFull)
			require.Contains(t, s.Nodes[0].LastError, reserve.QuotaAdvice)
			require.NotContains(t, s.Nodes[0].LastError, "bucket's disk")
			require.ErrorContains(t, w.node.Ready(t.Context()), reserve.ErrQuota.Error())

			w.store.leave(raise)
			time.Sleep(time.Minute)
			_, err := waiting.Wait(t.Context())
			require.NoError(t, err)
			w.requireFreed()
			s = w.status()
			require.False(t, s.Nodes[0].BucketFull)
			require.Empty(t, s.Nodes[0].LastError)
			require.EqualValues(t, 1, s.TrashItems)
		})
	}
}

// No append waits here, so only the cycle meets the quota.
func TestCycleEndsAtAQuota(t *testing.T) {
	inQuotaWorlds(t, false, 0, manual, func(t *testing.T, w *quotaWorld) {
		time.Sleep(time.Minute)
		w.store.leave(0)
		for range 2 {
			require.ErrorContains(t, w.run(), reserve.QuotaAdvice)
			require.Contains(t, w.status().Nodes[0].LastError, reserve.QuotaAdvice)
		}
		w.store.leave(1 << 20)
		time.Sleep(10 * time.Second)
		require.NoError(t, w.run())
		w.requireFreed()
	})
}

// The checkpoints fit, so a cycle could purge. A bucket with versioning has a lag without end.
func TestTrashIsKeptAtAQuota(t *testing.T) {
	const lag = 10 * time.Minute
	inQuotaWorlds(t, false, lag, time.Hour, func(t *testing.T, w *quotaWorld) {
		time.Sleep(2 * time.Minute)
		collected := w.status().Collected
		w.reachQuota(3 * quotaEntryBytes)
		time.Sleep(lag / 2)
		s := w.status()
		require.True(t, s.Nodes[0].BucketFull)
		require.True(t, s.Collected.After(collected))
		require.EqualValues(t, 2, s.TrashItems)
	})
}

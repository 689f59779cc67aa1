package blobcore_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/internal/storage/blobcore"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

const mixedLatency = 50 * time.Millisecond

// mixedStore has many servers, and only some of them know that the bucket has versioning.
type mixedStore struct {
	*blobtest.Mem
	faults      *blobtest.Faults
	unsafe      bool // a server that knows ignores the condition
	testCreates atomic.Int64

	mu    sync.Mutex
	rnd   *rand.Rand
	share float64 // of the servers that know
}

// knows draws the server of a request. Keys under "versioned/" always reach one that knows.
func (s *mixedStore) knows(key string) bool {
	time.Sleep(mixedLatency)
	s.mu.Lock()
	defer s.mu.Unlock()
	return strings.HasPrefix(key, "versioned/") || s.rnd.Float64() < s.share
}

func (s *mixedStore) setShare(share float64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.share = share
}

func (s *mixedStore) Create(ctx context.Context, key string, parts [][]byte) error {
	if strings.HasPrefix(key, "probe/") {
		s.testCreates.Add(1)
	}
	versioned := s.knows(key)
	if versioned && s.unsafe {
		s.Put(key, slices.Concat(parts...))
	} else if err := s.Mem.Create(ctx, key, parts); err != nil {
		return err
	}
	if versioned {
		blobcore.ReportVersionID(ctx, new("1"))
	}
	return nil
}

func (s *mixedStore) Delete(ctx context.Context, key string) error {
	if s.knows(key) {
		blobcore.ReportDeleteMarker(ctx)
	}
	return s.Mem.Delete(ctx, key)
}

func withMixedStore(t *testing.T, seed uint64, test func(t *testing.T, b *blobcore.Bucket, s *mixedStore)) {
	bubble.Test(t, func(t *testing.T) {
		s := &mixedStore{Mem: blobtest.NewMem(), rnd: rand.New(rand.NewPCG(seed, 0))}
		s.faults = blobtest.NewFaults(s)
		b := blobcore.New(s.faults, blobcore.Options{})
		defer b.Close()
		require.NoError(t, b.Probe(t.Context()))
		s.testCreates.Store(0)
		test(t, b, s)
		require.NoError(t, b.Close())
		require.Empty(t, s.Keys("probe/"))
	})
}

func timeCreate(t *testing.T, b *blobcore.Bucket, key string) time.Duration {
	t.Helper()
	began := time.Now()
	require.NoError(t, b.Create(t.Context(), key, []byte("x")))
	return time.Since(began)
}

func TestVersioningReachesASafeStoreServerByServer(t *testing.T) {
	const rollout = 15 * time.Minute
	for seed := range uint64(8) {
		withMixedStore(t, seed, func(t *testing.T, b *blobcore.Bucket, s *mixedStore) {
			var longest time.Duration
			began := time.Now()
			for i := 0; time.Since(began) < rollout; i++ {
				s.setShare(float64(time.Since(began)) / float64(rollout))
				longest = max(longest, timeCreate(t, b, fmt.Sprint("key", i)))
				time.Sleep(500 * time.Millisecond)
			}
			require.Greater(t, longest, mixedLatency, "a create has waited for a test")
			require.LessOrEqual(t, longest, 8*mixedLatency, "seed %d", seed)
		})
	}
}

func TestInconclusiveTestsAreBounded(t *testing.T) {
	withMixedStore(t, 1, func(t *testing.T, b *blobcore.Bucket, s *mixedStore) {
		for i := range 100 {
			require.LessOrEqual(t, timeCreate(t, b, fmt.Sprint("versioned/", i)), 8*mixedLatency)
		}
		require.Equal(t, mixedLatency, timeCreate(t, b, "versioned/last"))
		require.Less(t, s.testCreates.Load(), int64(1100))
	})
}

func TestVersioningReachesAnUnsafeStoreServerByServer(t *testing.T) {
	for _, share := range []float64{0.2, 0.5, 0.8, 1} {
		for seed := range uint64(20) {
			withMixedStore(t, seed, func(t *testing.T, b *blobcore.Bucket, s *mixedStore) {
				s.unsafe = true
				s.setShare(share)
				err := b.Create(t.Context(), "versioned/seal", []byte("x"))
				require.ErrorContains(t, err, "a second create succeeded", "share %v, seed %d", share, seed)
				requireUnsafe(t, err)
			})
		}
	}
}

func TestOneFaultDoesNotFailTheVersioningTest(t *testing.T) {
	for name, fault := range map[string]blobtest.Fault{
		"no answer":   {Hang: true},
		"lost answer": {After: errReply},
		"throttled":   {Before: errSlowDown},
	} {
		t.Run(name, func(t *testing.T) {
			// The first create, a repeat, and each round's create of a new key.
			for _, fault.Skip = range []int{0, 5, 33, 66} {
				withMixedStore(t, 1, func(t *testing.T, b *blobcore.Bucket, s *mixedStore) {
					fault.Kind = blobtest.Create
					fault.Prefix = "probe/"
					fault.Count = 1
					rule := s.faults.Add(fault)
					require.Less(t, timeCreate(t, b, "versioned/key"), 2*time.Second)
					wantHits(t, rule, 1)
				})
			}
		})
	}
}

func TestVersioningTestSurvivesTheDeletionOfItsObject(t *testing.T) {
	withMixedStore(t, 1, func(t *testing.T, b *blobcore.Bucket, s *mixedStore) {
		s.setShare(1)
		created := make(chan error, 1)
		go func() { created <- b.Create(t.Context(), "key", []byte("x")) }()
		time.Sleep(mixedLatency * 5 / 2)
		keys := s.Keys("probe/")
		require.Len(t, keys, 1)
		require.NoError(t, s.Mem.Delete(t.Context(), keys[0]))
		require.NoError(t, <-created)
	})
}

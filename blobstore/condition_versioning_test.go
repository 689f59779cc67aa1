package blobstore_test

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

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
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

	tooSoon   error // if not nil, the answer to a write within a second of its key's last one, even a refused one
	written   map[string]time.Time
	throttled atomic.Int64
}

func (s *mixedStore) throttles(key string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.tooSoon != nil && time.Since(s.written[key]) < time.Second {
		s.throttled.Add(1)
		return true
	}
	s.written[key] = time.Now()
	return false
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
	if s.throttles(key) {
		return s.tooSoon
	}
	if versioned && s.unsafe {
		s.Put(key, slices.Concat(parts...))
	} else if err := s.Mem.Create(ctx, key, parts); err != nil {
		return err
	}
	if versioned {
		blobstore.ReportVersionID(ctx, new("1"))
	}
	return nil
}

func (s *mixedStore) Delete(ctx context.Context, key string) error {
	versioned := s.knows(key)
	if s.throttles(key) {
		return s.tooSoon
	}
	if versioned {
		blobstore.ReportDeleteMarker(ctx)
	}
	return s.Mem.Delete(ctx, key)
}

func withMixedStore(t *testing.T, seed uint64, test func(t *testing.T, b *blobstore.Bucket, s *mixedStore)) {
	bubble.Test(t, func(t *testing.T) {
		s := &mixedStore{Mem: blobtest.NewMem(), rnd: rand.New(rand.NewPCG(seed, 0)), written: map[string]time.Time{}}
		s.faults = blobtest.NewFaults(s)
		b := blobstore.New(s.faults, blobstore.Options{})
		defer b.Close()
		require.NoError(t, b.Probe(t.Context()))
		s.testCreates.Store(0)
		test(t, b, s)
		require.NoError(t, b.Close())
		require.Empty(t, s.Keys("probe/"))
	})
}

func timeCreate(t *testing.T, b *blobstore.Bucket, key string) time.Duration {
	t.Helper()
	began := time.Now()
	require.NoError(t, b.Create(t.Context(), key, []byte("x")))
	return time.Since(began)
}

func TestVersioningReachesASafeStoreServerByServer(t *testing.T) {
	const rollout = 15 * time.Minute
	for seed := range uint64(8) {
		withMixedStore(t, seed, func(t *testing.T, b *blobstore.Bucket, s *mixedStore) {
			var longest time.Duration
			began := time.Now()
			for i := 0; time.Since(began) < rollout; i++ {
				s.setShare(float64(time.Since(began)) / float64(rollout))
				longest = max(longest, timeCreate(t, b, fmt.Sprint("key", i)))
				time.Sleep(500 * time.Millisecond)
			}
			require.Greater(t, longest, mixedLatency, "a create has waited for a test")
			require.LessOrEqual(t, longest, 7*mixedLatency, "seed %d", seed)
		})
	}
}

func TestVersioningOnAStoreWithOneWriteASecond(t *testing.T) {
	for share, within := range map[float64]time.Duration{1: 1500 * time.Millisecond, 0.3: 3 * time.Second} {
		for seed := range uint64(8) {
			withMixedStore(t, seed, func(t *testing.T, b *blobstore.Bucket, s *mixedStore) {
				s.tooSoon = errTooMany(t)
				s.setShare(share)
				require.Less(t, timeCreate(t, b, "versioned/key"), within, "share %v, seed %d", share, seed)
				time.Sleep(2 * time.Second) // for the deletes
				require.Positive(t, s.throttled.Load())
				require.LessOrEqual(t, s.throttled.Load(), int64(2*66), "at most once for each repeat and each delete")
			})
		}
	}
}

func TestUnsafeStoreWithOneWriteASecondIsCaught(t *testing.T) {
	withMixedStore(t, 1, func(t *testing.T, b *blobstore.Bucket, s *mixedStore) {
		s.tooSoon = errTooMany(t)
		s.unsafe = true
		s.setShare(0.3)
		requireUnsafe(t, b.Create(t.Context(), "versioned/seal", []byte("x")))
		require.Positive(t, s.throttled.Load())
		time.Sleep(2 * time.Second) // for the deletes
	})
}

func TestInconclusiveTestsAreBounded(t *testing.T) {
	withMixedStore(t, 1, func(t *testing.T, b *blobstore.Bucket, s *mixedStore) {
		for i := range 100 {
			require.LessOrEqual(t, timeCreate(t, b, fmt.Sprint("versioned/", i)), 7*mixedLatency)
		}
		require.Equal(t, mixedLatency, timeCreate(t, b, "versioned/last"))
		require.EqualValues(t, 16*(1+2*64+1), s.testCreates.Load())
	})
}

func TestVersioningReachesAnUnsafeStoreServerByServer(t *testing.T) {
	for _, share := range []float64{0.2, 0.5, 0.8, 1} {
		for seed := range uint64(20) {
			withMixedStore(t, seed, func(t *testing.T, b *blobstore.Bucket, s *mixedStore) {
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
			// The first create, a key's first and second, and the last create.
			for _, fault.Skip = range []int{0, 5, 80, 129} {
				withMixedStore(t, 1, func(t *testing.T, b *blobstore.Bucket, s *mixedStore) {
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

func TestVersioningTestSurvivesTheDeletionOfItsObjects(t *testing.T) {
	withMixedStore(t, 1, func(t *testing.T, b *blobstore.Bucket, s *mixedStore) {
		s.setShare(1)
		created := make(chan error, 1)
		go func() { created <- b.Create(t.Context(), "key", []byte("x")) }()
		time.Sleep(mixedLatency * 7 / 2)
		keys := s.Keys("probe/")
		require.Len(t, keys, 1+64)
		for _, key := range keys {
			require.NoError(t, s.Mem.Delete(t.Context(), key))
		}
		require.NoError(t, <-created)
	})
}

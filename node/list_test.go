package node_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/internal/base/jobs"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// listCounting lists all logs, and returns how often the most read object was read.
func (in *instance) listCounting(t *testing.T) (listed []wpd.LogInfo, mostReads int) {
	var mu sync.Mutex
	reads := make(map[string]int)
	in.faults.Hook(func(_ context.Context, op blobtest.Op) error {
		mu.Lock()
		defer mu.Unlock()
		if op.Kind == blobtest.Read && !strings.HasPrefix(op.Key, "metadata/") {
			reads[op.Key]++
		}
		return nil
	})
	for info, err := range in.Client().Logs(t.Context(), "") {
		require.NoError(t, err)
		listed = append(listed, info)
	}
	mu.Lock()
	defer mu.Unlock()
	for _, n := range reads {
		mostReads = max(mostReads, n)
	}
	return listed, mostReads
}

// The logs have extents on compacted chains, on other sealed ones and on the open one. The node has no cache.
func TestListingAfterRestartsReadsEachIndexOnce(t *testing.T) {
	const logs, restarts = 100, 4
	bubble.Test(t, func(t *testing.T) {
		rnd := rand.New(rand.NewPCG(1, 2))
		b := newStatelessBucket(t)
		b.config.Log.CacheBytes = -1
		b.config.Log.CutFragments = 5
		name := func(i int) string { return fmt.Sprintf("log-%03d", i) }
		tails := make([]wpd.LSN, logs)
		start := func() *instance {
			b.config.Jobs = jobs.Held()
			in := b.connect()
			in.store = blobstore.New(in.faults, blobstore.Options{HedgePercent: -1})
			require.NoError(t, b.open(in))
			return in
		}
		appendTo := func(in *instance, some []int) {
			var appends errgroup.Group
			appends.SetLimit(10)
			for _, i := range some {
				tails[i]++
				event := events(name(i), tails[i], "event")
				appends.Go(func() error { return errOf(in.Client().AppendIf(t.Context(), name(i), event)) })
			}
			require.NoError(t, appends.Wait())
		}
		in := start()
		defer func() { in.kill() }()
		appendTo(in, rnd.Perm(logs))
		for restart := range restarts {
			if restart == 2 {
				in.collectAll(t)
			}
			require.NoError(t, in.Close())
			in = start()
			appendTo(in, rnd.Perm(logs)[:logs/2])
			appendTo(in, rnd.Perm(logs)[:logs/2])
		}

		var want []wpd.LogInfo
		for i := range logs {
			log, err := in.Client().Log(t.Context(), name(i))
			require.NoError(t, err)
			info, err := log.Info(t.Context())
			require.NoError(t, err)
			want = append(want, info)
		}
		listed, mostReads := in.listCounting(t)
		require.Equal(t, want, listed)
		require.Equal(t, 1, mostReads)

		require.NoError(t, in.Close())
		in = start()
		for i := range want {
			want[i].Writer, want[i].Epoch = "", 0
		}
		listed, mostReads = in.listCounting(t)
		require.Equal(t, want, listed)
		require.Equal(t, 1, mostReads)
	})
}

package node_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/blobstore/drivers"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster/fakes3"
)

// startDirectoryBuckets starts a bucket for each latency of a PUT.
func startDirectoryBuckets(t testing.TB, latencies ...time.Duration) (servers []*fakes3.Express, urls []string) {
	fakes3.SetExpressEnv(t)
	for _, latency := range latencies {
		s := fakes3.StartExpress(t, fakes3.ExpressOptions{PutLatency: latency, PageKeys: 5})
		servers = append(servers, s)
		urls = append(urls, s.URL())
	}
	return servers, urls
}

// awaitJournal appends until the journals acknowledge. On a busy machine a member can be too slow for a while.
func (w *journalWriter) awaitJournal() {
	for deadline := time.Now().Add(time.Minute); w.put(1) != wpd.DurabilityJournal; {
		require.True(w.t, time.Now().Before(deadline), "the log stays without journals")
	}
}

func TestDirectoryBucketsSurviveKill(t *testing.T) {
	servers, urls := startDirectoryBuckets(t, 0, 0, 0)
	b := newStatelessBucket(t)
	b.config.JournalBuckets = urls
	b.config.CloseTimeout = time.Second
	old := b.start()
	w := &journalWriter{t: t}
	w.moveTo(old)
	w.put(20)
	for _, s := range servers {
		require.Empty(t, s.Refusals())
		s.EndSessions()
	}
	w.awaitJournal()

	// Only the members get the last entries. If a busy machine makes the log fall back, it needs the main bucket again.
	for attempt := 0; ; attempt++ {
		old.dead.Store(true)
		reconnect := time.AfterFunc(10*time.Second, func() { old.dead.Store(false) })
		w.put(10)
		if reconnect.Stop() {
			break
		}
		require.Less(t, attempt, 3, "appends wait for the main bucket")
		w.awaitJournal()
	}
	for _, s := range servers {
		s.SetAccessKey("SECOND")
		s.EndSessions()
	}
	old.kill()

	t.Setenv("AWS_ACCESS_KEY_ID", "SECOND")
	in := b.start()
	require.Equal(t, w.entries, in.get(t, "fast"))
	w.moveTo(in)
	w.awaitJournal()
	require.Equal(t, w.entries, in.get(t, "fast"))
	require.NoError(t, in.Close())
	for _, s := range servers {
		for _, refusal := range s.Refusals() {
			require.Contains(t, refusal, "AccessDenied")
		}
	}
}

func TestDirectoryBucketIsOnlyForJournals(t *testing.T) {
	servers, urls := startDirectoryBuckets(t, 0)
	for name, c := range map[string]node.Config{
		"stateless": {Bucket: urls[0], Stateless: true},
		"unsafe":    {Bucket: urls[0], Stateless: true, UnsafeBucket: true},
		"read-only": {Bucket: urls[0], ReadOnly: true},
		"with Raft": {Bucket: urls[0], DataDir: t.TempDir()},
		"key store": {Bucket: "mem://", Stateless: true, Encryption: node.EncryptionConfig{KeyStore: urls[0], MasterKey: make([]byte, 32)}},
	} {
		_, err := node.Open(t.Context(), c)
		require.ErrorIs(t, err, blobstore.ErrUnsorted, name)
		require.ErrorContains(t, err, "journal_buckets", name)
	}
	require.Empty(t, servers[0].Keys())

	n, err := node.Open(t.Context(), node.Config{Bucket: "file://" + t.TempDir(), Stateless: true, JournalBuckets: urls})
	require.NoError(t, err)
	_, err = node.Backup(t.Context(), n, node.BackupConfig{To: urls[0] + "&prefix=backup/"})
	require.ErrorIs(t, err, blobstore.ErrUnsorted)
	require.NoError(t, n.Close())
}

// BenchmarkAppendOnDirectoryBuckets alternates an append of 1 KiB with a PUT to the second fastest of three members,
// both through the SDK. It reports their medians, and the ratio of those.
func BenchmarkAppendOnDirectoryBuckets(b *testing.B) {
	ctx := b.Context()
	_, urls := startDirectoryBuckets(b, 6500*time.Microsecond, 8*time.Millisecond, 8*time.Millisecond)
	main := blobstore.New(blobtest.LikeS3(blobtest.NewMem(), 1), blobstore.Options{})
	n, err := node.Open(ctx, node.Config{Store: main, Stateless: true, JournalBuckets: urls})
	require.NoError(b, err)
	defer func() { require.NoError(b, n.Close()) }()
	log, err := n.Client().CreateOrOpen(ctx, "fast", wpd.LogConfig{Durability: wpd.DurabilityJournal})
	require.NoError(b, err)
	w, err := log.Writer(ctx)
	require.NoError(b, err)
	member, err := drivers.Open(ctx, urls[1], blobstore.Options{})
	require.NoError(b, err)
	defer func() { require.NoError(b, member.Close()) }()

	data := make([]byte, 1<<10)
	var appends, puts []time.Duration
	measure := func() {
		start := time.Now()
		ack, err := w.AppendBatch(ctx, []wpd.Entry{{Data: data}})
		appends = append(appends, time.Since(start))
		require.NoError(b, err)
		require.Equal(b, wpd.DurabilityJournal, ack.Durability)

		key := fmt.Sprint("plain/", len(puts))
		start = time.Now()
		err = member.Raw().Create(ctx, key, [][]byte{data})
		puts = append(puts, time.Since(start))
		require.NoError(b, err)
	}
	measure() // the first append opens the chain, and the first PUT its session
	for b.Loop() {
		measure()
	}
	medianMillis := func(all []time.Duration) float64 {
		return slices.Sorted(slices.Values(all))[len(all)/2].Seconds() * 1000
	}
	appendTime, putTime := medianMillis(appends[1:]), medianMillis(puts[1:])
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(appendTime, "append-ms")
	b.ReportMetric(putTime, "put-ms")
	b.ReportMetric(appendTime/putTime, "append/put")
}

package bench

import (
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/dev/testenv"
)

func TestBenchMetadata(t *testing.T) {
	testenv.FullOnly(t, "measures a cluster of real processes")
	t.Parallel()
	for flags, nodes := range map[string]int{"--nodes 3": 3, "--stateless --memory-limit 512MiB --gc-interval 1m": 1} {
		t.Run(flags, func(t *testing.T) {
			t.Parallel()
			r, stderr := benchSeveralWithStderr[metadataResult](t, "metadata --logs 30 --rounds 2 "+flags)
			require.True(t, r.Verified, r.VerifyProblem)
			require.Equal(t, 30, r.Logs)
			require.Len(t, r.RSSNodes, nodes)
			require.Len(t, r.HeapNodes, nodes)
			require.Len(t, r.WhileIdle.CPU, nodes)
			require.Len(t, r.RestartRound, 2)
			require.Len(t, r.PauseRound, 2)
			require.Len(t, r.SnapshotRound, 2)
			require.Positive(t, r.RSS)
			require.Positive(t, r.Heap)
			require.Positive(t, r.RSSRestarted)
			require.GreaterOrEqual(t, r.RSSPeak, r.RSS)
			require.Positive(t, r.RaftIndex)
			require.GreaterOrEqual(t, r.Snapshot, int64(30*20))
			require.Positive(t, r.CheckpointBytes)
			require.Positive(t, r.WhileActive.Requests.Create)
			for _, ms := range []float64{r.AppendP50, r.CreateP50, r.PageP50, r.PauseMs, r.RestartMs, r.SnapshotMs} {
				require.Positive(t, ms, stderr)
			}
			require.Equal(t, nodes, strings.Count(stderr, "/debug/pprof/"))
			require.Contains(t, stderr, r.pauseField()[1])
		})
	}
}

func TestBenchMetadataUsage(t *testing.T) {
	for args, want := range map[string]string{
		"--logs 0":              "want 1 to 1,000,000",
		"--rounds 0":            "want 1 to 1,000",
		"--nodes 2":             "want 3 to 9",
		"--stateless --nodes 3": "exclude each other",
		"--duration 1ms":        "--duration is 1ms",
		"--gc-interval -1s":     "--gc-interval is -1s",
		"--memory-limit 5":      "--memory-limit is 5",
	} {
		code, _, stderr := clitest.Run(append([]string{"bench", "metadata"}, strings.Fields(args)...)...)
		require.Equal(t, 2, code)
		require.Contains(t, stderr, want)
	}
}

// TestMetadataCheck: each log must be there under its name, and no other; and with
// the entries that were acknowledged.
func TestMetadataCheck(t *testing.T) {
	ctx := t.Context()
	w := clitest.BenchServer(t, true)
	c, err := wpd.Dial(ctx, w.Flags[1])
	require.NoError(t, err)
	active := map[int]*stream{}
	check := func() error { return checkMetadataLogs(ctx, c, 3, active) }
	require.NoError(t, createWithEntry(ctx, c, 0))
	require.NoError(t, createWithEntry(ctx, c, 2))
	require.ErrorContains(t, check(), "lacks log "+metadataLog(1))
	require.NoError(t, createWithEntry(ctx, c, 1))
	for _, name := range []string{"another", "yet-another"} {
		_, err = c.Create(ctx, name, wpd.LogConfig{})
		require.NoError(t, err)
		require.ErrorContains(t, check(), "has log "+name+", which was not created")
		require.NoError(t, c.Delete(ctx, name))
	}
	require.NoError(t, check())

	_, active[1] = firstEntry(1)
	active[1].ack(2, 2)
	require.ErrorContains(t, check(), "1 entries read, 2 acknowledged")
	clear(active)

	require.NoError(t, c.Delete(ctx, metadataLog(2)))
	_, err = c.Create(ctx, metadataLog(2), wpd.LogConfig{})
	require.NoError(t, err)
	require.ErrorContains(t, check(), "0 entries read, 1 acknowledged")
	require.NoError(t, c.Close())
}

// TestActiveLogsAreScattered: they are neighbours neither by the time of their creation nor by name.
func TestActiveLogsAreScattered(t *testing.T) {
	tenants := map[int]bool{}
	for k, i := range scattered(1000, 1_000_000, 1) {
		require.Equal(t, k, i/1000)
		tenants[i%metadataTenants] = true
	}
	require.Greater(t, len(tenants), 500)
	require.Equal(t, []int{0, 1, 2}, scattered(1000, 3, 1))
}

// TestObjectsOfAPhase: an object counts once if it is new, also after it was deleted.
func TestObjectsOfAPhase(t *testing.T) {
	begin := time.Unix(100, 0)
	bucket := fstest.MapFS{
		"index/1/old": {Data: []byte("1"), ModTime: begin.Add(-time.Second)},
		"index/1/a":   {Data: []byte("22"), ModTime: begin},
		"index/2/b":   {Data: []byte("333"), ModTime: begin},
		"chains/1/0":  {Data: []byte("4444"), ModTime: begin},
	}
	o := objectSizes{}
	require.NoError(t, o.add(bucket, begin, "index/", "missing/"))
	delete(bucket, "index/1/a")
	require.NoError(t, o.add(bucket, begin, "index/"))
	require.Equal(t, objectsWritten{Objects: 2, Bytes: 5}, o.sum(""))
}

// TestMetadataComparesSizes: a run with as many logs is preferred, and one with other nodes is refused.
func TestMetadataComparesSizes(t *testing.T) {
	const small, large = `{"case":"metadata","nodes":3,"logs":10,"verified":true}`, `{"case":"metadata","nodes":3,"logs":20,"verified":true}`
	file := clitest.InputFile(t, small+large)
	for logs, want := range map[int]string{10: small, 20: large, 30: large} {
		got, err := findBaseline(file, benchKey{Case: "metadata", Nodes: 3, Logs: logs})
		require.NoError(t, err)
		require.Equal(t, want, string(got))
	}
	_, err := findBaseline(file, benchKey{Case: "metadata", Nodes: 1, Logs: 10})
	require.ErrorContains(t, err, "it has nothing of")
}

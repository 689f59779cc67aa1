package node_test

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/blobstore/cloudmodel"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal"
	"github.com/wpd-io/wpd/wal/offline"
)

// distantSite is a node with default settings, whose stores are far away.
type distantSite struct {
	t *testing.T
	siteShape
	distant func(blobstore.Raw) blobstore.Raw // puts a store far away

	raw    blobstore.Raw // the node's bucket
	config node.Config
	node   *node.Node
	line   *blobtest.Faults // between the node and raw
}

// siteShape says how the fragments of a site are spread.
type siteShape struct {
	entries      int // in all of siteLogs, each in a fragment of its own
	chains       int
	cutFragments uint64 // 0: the default
}

var siteLogs = []string{"a", "b", "c"}

func newDistantSite(t *testing.T, shape siteShape, distant func(blobstore.Raw) blobstore.Raw) *distantSite {
	s := &distantSite{t: t, siteShape: shape, distant: distant, raw: distant(blobtest.NewMem())}
	s.config = node.Config{
		DataDir: filepath.Join(t.TempDir(), "node"), NoSync: true,
		Log: wal.Settings{CutFragments: shape.cutFragments}, GC: node.GCConfig{Interval: -1},
	}
	t.Cleanup(s.crash)
	return s
}

// fill appends the entries, and leaves the node running.
func (s *distantSite) fill() {
	for chain := range s.chains {
		if chain > 0 {
			s.stop()
		}
		s.start()
		var writers []*wpd.Writer
		for _, name := range siteLogs {
			log, err := testcluster.OpenLog(s.t.Context(), s.node.Client(), name)
			require.NoError(s.t, err)
			writers = append(writers, openWriter(s.t, log))
		}
		for i := range s.entries / s.chains {
			put(s.t, writers[i%len(writers)], fmt.Sprint("entry ", i))
		}
		for _, w := range writers {
			require.NoError(s.t, w.Close())
		}
	}
}

func (s *distantSite) start() {
	s.line = blobtest.NewFaults(s.raw)
	s.config.Store = blobstore.New(s.line, blobstore.Options{})
	n, err := node.Open(s.t.Context(), s.config)
	require.NoError(s.t, err)
	s.node = n
}

func (s *distantSite) stop() {
	require.NoError(s.t, s.node.Close())
	s.node = nil
}

// crash ends the node, if it runs, without a further request.
func (s *distantSite) crash() {
	if s.node == nil {
		return
	}
	s.line.Add(blobtest.Fault{Before: blobtest.ErrFault})
	_ = s.node.Close() // it cannot seal its chain
	s.node = nil
}

// bucket returns the node's bucket as another process sees it.
func (s *distantSite) bucket() *blobstore.Bucket { return blobstore.New(s.raw, blobstore.Options{}) }

// siteCommand prepares a command on a filled site, and returns the part that is measured.
type siteCommand func(s *distantSite) (run func())

func verifyCommand(s *distantSite) func() {
	return func() {
		r, err := offline.Verify(s.t.Context(), s.bucket(), offline.VerifyOptions{})
		require.NoError(s.t, err)
		require.Empty(s.t, r.Problems)
		require.EqualValues(s.t, s.entries, r.Entries)
	}
}

func backupCommand(s *distantSite) func() {
	target := blobstore.New(s.distant(blobtest.NewMem()), blobstore.Options{})
	return func() {
		r, err := node.Backup(s.t.Context(), s.node, node.BackupConfig{ToStore: target})
		require.NoError(s.t, err)
		require.Greater(s.t, r.CopiedObjects, uint64(s.entries))
	}
}

func gcCommand(s *distantSite) func() {
	return func() {
		r, err := s.node.Client().RunGC(s.t.Context())
		require.NoError(s.t, err)
		require.GreaterOrEqual(s.t, r.DeletedObjects, uint64(s.entries))
	}
}

// recoverCommand recovers from the bucket alone, after a crash. It looks for running nodes, as the command does.
func recoverCommand(s *distantSite) func() {
	s.crash()
	nobodyAnswers := func(context.Context, string, string) bool { return false }
	return func() {
		ctx := s.t.Context()
		r, err := node.OpenRecovery(ctx, node.RecoverConfig{Store: s.bucket(), DataDir: s.t.TempDir(), Alive: nobodyAnswers})
		require.NoError(s.t, err)
		defer func() { require.NoError(s.t, r.Close()) }()
		_, err = r.Look(ctx)
		require.NoError(s.t, err)
		report, err := r.Run(ctx)
		require.NoError(s.t, err)
		require.Empty(s.t, report.Lost)
	}
}

func startAfterStop(s *distantSite) func() {
	s.stop()
	return s.start
}

func startAfterCrash(s *distantSite) func() {
	s.crash()
	return s.start
}

func timeOf(run func()) time.Duration {
	began := time.Now()
	run()
	return time.Since(began)
}

var measuredCommands = []struct {
	name    string
	command siteCommand
	most    int // round trips
}{
	{"verify", verifyCommand, 50},
	{"backup", backupCommand, 80},
	{"gc run", gcCommand, 80},
	{"recover", recoverCommand, 120},
	{"start after a stop", startAfterStop, 10},
	{"start after a crash", startAfterCrash, 20},
}

var measuredShapes = map[string]siteShape{
	"one chain":             {entries: 1000, chains: 1},
	"four chains with cuts": {entries: 1000, chains: 4, cutFragments: 25},
}

// roundTrips returns how many requests a command makes one after the other.
func roundTrips(t *testing.T, shape siteShape, command siteCommand) (trips int) {
	const delay = time.Second // so long that no rate limit or deliberate wait counts
	fixed := cloudmodel.Latency{P50: delay, P95: delay, P99: delay, P999: delay}
	profile := cloudmodel.Profile{Create: fixed, Read: fixed, List: fixed, Delete: fixed}
	bubble.Test(t, func(t *testing.T) {
		s := newDistantSite(t, shape, func(raw blobstore.Raw) blobstore.Raw { return cloudmodel.New(raw, profile, 1) })
		s.fill()
		trips = int(timeOf(command(s)) / delay)
	})
	t.Logf("%d round trips with %d chains", trips, shape.chains)
	require.Positive(t, trips)
	return trips
}

// TestRoundTrips bounds the round trips of commands on 1,000 small objects.
func TestRoundTrips(t *testing.T) {
	t.Parallel()
	for name, shape := range measuredShapes {
		for _, c := range measuredCommands {
			t.Run(name+"/"+c.name, func(t *testing.T) {
				if shape.chains == 1 {
					testenv.Slow(t)
				}
				require.LessOrEqual(t, roundTrips(t, shape, c.command), c.most)
			})
		}
	}
}

// laterGCCommand is a collection that knows an earlier one, and finds all chains changed by a trim.
func laterGCCommand(s *distantSite) func() {
	gcCommand(s)()
	log, err := s.node.Client().Log(s.t.Context(), siteLogs[0])
	require.NoError(s.t, err)
	tail, err := log.Tail(s.t.Context())
	require.NoError(s.t, err)
	require.NoError(s.t, log.Trim(s.t.Context(), tail))
	return func() {
		r, err := s.node.Client().RunGC(s.t.Context())
		require.NoError(s.t, err)
		require.GreaterOrEqual(s.t, r.DeletedObjects, uint64(s.chains))
	}
}

func TestRoundTripsOfCollectionWithManyChains(t *testing.T) {
	t.Parallel()
	for name, command := range map[string]siteCommand{"first": gcCommand, "later": laterGCCommand} {
		t.Run(name, func(t *testing.T) {
			one := roundTrips(t, siteShape{entries: 960, chains: 1}, command)
			require.LessOrEqual(t, roundTrips(t, siteShape{entries: 960, chains: 24}, command), 2*one)
		})
	}
}

// replayCommand reads the first log after a restart.
func replayCommand(s *distantSite) func() {
	s.stop()
	s.start()
	return func() {
		log, err := s.node.Client().Log(s.t.Context(), siteLogs[0])
		require.NoError(s.t, err)
		next := wpd.LSN(1)
		for e, err := range log.Read(s.t.Context(), wpd.Earliest) {
			require.NoError(s.t, err)
			require.Equal(s.t, next, e.LSN)
			next++
		}
		require.EqualValues(s.t, s.entries/len(siteLogs), next-1)
	}
}

func TestRoundTripsOfReplayWithManyChains(t *testing.T) {
	t.Parallel()
	const chains = 100
	require.LessOrEqual(t, roundTrips(t, siteShape{entries: chains * len(siteLogs), chains: chains}, replayCommand), chains/5)
}

// TestCommandsOnS3Profile runs the same commands on the model of S3, and logs how long they take on fake time.
func TestCommandsOnS3Profile(t *testing.T) {
	testenv.Slow(t)
	for _, c := range measuredCommands {
		t.Run(c.name, func(t *testing.T) {
			var times []time.Duration
			for seed := range uint64(3) {
				bubble.Test(t, func(t *testing.T) {
					s := newDistantSite(t, measuredShapes["one chain"], func(raw blobstore.Raw) blobstore.Raw { return blobtest.LikeS3(raw, seed) })
					s.fill()
					times = append(times, timeOf(c.command(s)).Round(10*time.Millisecond))
				})
			}
			slices.Sort(times)
			t.Log(times)
		})
	}
}

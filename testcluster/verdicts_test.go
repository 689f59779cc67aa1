package testcluster

import (
	"context"
	"flag"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/cluster/health"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/node"
)

var calmFlag = flag.Duration("calm", 2*time.Minute, "how much fake time TestNoTakeoverWithoutFault simulates")

// The nodes of a steady cluster, by their part in these tests.
const (
	firstLeader = 0
	follower    = 1
	bystander   = 2 // no fault is done to it
)

const verdictsTotal = "wpd_cluster_verdicts_total"

// sickBound is how long after the start of a fault of one node appends may be slow.
const sickBound = 10 * time.Second

// A nodeFault starts a fault of node i, and returns the function that ends it.
type nodeFault func(x *steady, i int) (end func())

func bucketCut(how Cutting) nodeFault {
	return func(x *steady, i int) func() {
		x.Cut(how, x.Node(i).Name, StoreHost)
		x.Cut(how, StoreHost, x.Node(i).Name)
		return x.Heal
	}
}

func bucketFault(f blobtest.Fault) nodeFault {
	return func(x *steady, i int) func() {
		rule := x.Node(i).Faults.Add(f)
		return func() {
			rule.Remove()
			rule.Release()
			require.Positive(x, rule.Hits())
			x.ledger.Fault("store", rule.Hits())
		}
	}
}

var slowBucket = bucketFault(blobtest.Fault{Delay: 2 * time.Second})

// starved pauses the node for 2 s of every 2.3.
func starved(x *steady, i int) func() {
	ctx, cancel := context.WithCancel(x.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		for ctx.Err() == nil {
			x.Pause(i)
			time.Sleep(2 * time.Second)
			x.Resume(i)
			_ = retry.Sleep(ctx, 300*time.Millisecond) // the loop notices the end
		}
	}()
	end := func() {
		cancel()
		<-done
	}
	x.Cleanup(end)
	return end
}

// hungDisk also creates a log, because nothing else makes Raft write. That must succeed in time.
func hungDisk(x *steady, i int) func() {
	x.hangDisk(i)
	client := x.Client()
	x.background.Go(func() {
		ctx, cancel := context.WithTimeout(x.Context(), sickBound)
		defer cancel()
		if _, err := OpenLog(ctx, client, "created-meanwhile"); err != nil {
			x.Errorf("while a disk hangs: %v", err)
		}
	})
	return func() { x.mendDisk(i) }
}

// requireNewClientAppends does what wpd append does, to every log and to a new one. The client
// is given the address of node i first.
func (x *steady) requireNewClientAppends(i int) {
	x.Helper()
	ctx, cancel := context.WithTimeout(x.Context(), sickBound)
	defer cancel()
	load := Load{Ledger: x.ledger, Logs: append([]string{"new"}, x.logs...), Anonymous: 1, Rounds: 1, Life: 1, Seed: 1 << 32}
	require.NoError(x, load.Run(ctx, x.Dial("newcomer", i, bystander)))
	require.NoError(x, ctx.Err())
}

// The cluster takes the logs and the leadership from a sick node, and gives it logs again once it is well.
func TestClusterGoesAroundSickNode(t *testing.T) {
	t.Parallel()
	bucket := []health.Cause{health.Bucket}
	// In fake time a paused node's timers run on, so it mostly passes for silent.
	paused := []health.Cause{health.Silent, health.Paused}
	// A leader whose disk hangs closes its Raft connections.
	disk := []health.Cause{health.DataDisk, health.JournalDisk, health.Silent}
	for _, c := range []struct {
		name     string
		sick     int
		fault    nodeFault
		causes   []health.Cause
		journals bool
		variant  bool // of another case with the same kind of fault
	}{
		{name: "bucket cut", sick: follower, fault: bucketCut(Stalled), causes: bucket, variant: true},
		{name: "bucket cut at the leader", sick: firstLeader, fault: bucketCut(Stalled), causes: bucket, journals: true},
		{name: "bucket refuses connections", sick: follower, fault: bucketCut(Broken), causes: bucket, journals: true, variant: true},
		{name: "slow bucket", sick: follower, fault: slowBucket, causes: bucket},
		{name: "slow bucket at the leader", sick: firstLeader, fault: slowBucket, causes: bucket, variant: true},
		{name: "starved", sick: follower, fault: starved, causes: paused},
		{name: "starved leader", sick: firstLeader, fault: starved, causes: paused, journals: true, variant: true},
		{name: "hung disk", sick: follower, fault: hungDisk, causes: disk[:1], variant: true},
		{name: "hung disk at the leader", sick: firstLeader, fault: hungDisk, causes: disk},
		{name: "hung disk with journals", sick: follower, fault: hungDisk, causes: disk[:2], journals: true, variant: true},
		{name: "hung disk with journals at the leader", sick: firstLeader, fault: hungDisk, causes: disk, journals: true, variant: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			if c.variant {
				testenv.Slow(t)
			}
			inSteady(t, steadySetup{journals: c.journals, pause: 250 * time.Millisecond}, func(x *steady) {
				name := x.Node(c.sick).Name
				require.Equal(x, 2, x.logsOf(c.sick, bystander))
				began := time.Now()
				end := c.fault(x, c.sick)
				time.Sleep(sickBound)
				throughout(sickBound, func() {
					verdicts := x.verdicts(bystander)
					require.Equal(x, []string{name}, slices.Collect(maps.Keys(verdicts)))
					require.Contains(x, c.causes, verdicts[name].Cause)
					require.Zero(x, x.logsOf(c.sick, bystander))
				})
				slow := x.slowUntil(began)
				x.Logf("appends were slow until %v after the fault began", slow)
				require.LessOrEqual(x, slow, sickBound)
				require.NotEqual(x, c.sick, x.Leader())
				x.requireNewClientAppends(c.sick)

				end()
				x.Await("the verdict to end", func() bool { return len(x.verdicts(bystander)) == 0 })
				x.Await("the node to get logs again", func() bool { return x.logsOf(c.sick, bystander) > 0 })
				x.audit()
			})
		})
	}
}

func TestNodeWithoutBucketStopsCleanly(t *testing.T) {
	t.Parallel()
	for name, journals := range map[string]bool{"bucket": false, "journals": true} {
		t.Run(name, func(t *testing.T) {
			inSteady(t, steadySetup{journals: journals, pause: 250 * time.Millisecond}, func(x *steady) {
				end := bucketCut(Stalled)(x, follower)
				time.Sleep(sickBound)
				require.Equal(x, health.Bucket, x.verdicts(bystander)[x.Node(follower).Name].Cause)
				began := time.Now()
				x.Stop(follower)
				require.Less(x, time.Since(began), 5*time.Second, "half of the close timeout")
				end()
				x.Start(follower)
				x.audit()
			})
		})
	}
}

// medianPause returns the median of the longest pauses in appends after node i falls silent. A single
// takeover may meet one of the model's slow requests.
func medianPause(t *testing.T, i, trials int, config func(int, *node.Config)) time.Duration {
	t.Helper()
	var pauses []time.Duration
	for trial := range trials {
		inSteady(t, steadySetup{journals: true, seed: uint64(trial), config: config}, func(x *steady) {
			time.Sleep(time.Duration(trial) * leaseTTL / 31) // the fault meets the renewals in another phase
			began := time.Now()
			x.Pause(i)
			time.Sleep(time.Second)
			pauses = append(pauses, x.longestPause(began))
			require.Zero(x, x.logsOf(i, bystander))
			x.Resume(i)
			x.checkLedger()
		})
	}
	require.Len(t, pauses, trials)
	slices.Sort(pauses)
	t.Logf("the longest pauses: %v", pauses)
	return pauses[trials/2]
}

func TestSilentWriterIsReplaced(t *testing.T) {
	t.Parallel()
	require.LessOrEqual(t, medianPause(t, follower, 5, nil), 2*time.Second)
}

func TestSilentLeaderIsReplaced(t *testing.T) {
	t.Parallel()
	require.LessOrEqual(t, medianPause(t, firstLeader, 3, nil), 3*time.Second)
}

func TestNoEarlyVerdicts(t *testing.T) {
	t.Parallel()
	off := func(_ int, c *node.Config) { c.Cluster.NoEarlyVerdicts = true }
	t.Run("a silent node keeps its lease", func(t *testing.T) {
		require.Greater(t, medianPause(t, follower, 1, off), leaseTTL*4/5, "it renewed every sixth of a lease")
	})
	t.Run("a sick node keeps its logs", func(t *testing.T) {
		inSteady(t, steadySetup{config: off, pause: 250 * time.Millisecond}, func(x *steady) {
			x.requireNothingMoves(slowBucket(x, follower))
			x.checkLedger()
		})
	})
}

// requireNothingMoves waits for twice the time in which a sick node loses its logs, ends the
// faults, and waits as long as a verdict takes. Meanwhile no log and no leadership may move.
func (x *steady) requireNothingMoves(ends ...func()) {
	x.Helper()
	writers := x.writers(bystander)
	unchanged := func() {
		require.Empty(x, x.verdicts(firstLeader))
		require.Equal(x, writers, x.writers(bystander))
		require.Equal(x, x.Node(firstLeader).Name, leaderOf(x.Context(), x.Node(bystander).Node()))
	}
	throughout(2*sickBound, unchanged)
	for _, end := range ends {
		end()
	}
	throughout(sickBound, unchanged)
	require.Zero(x, x.total(takeoversTotal))
}

func TestNothingMovesIfStoreFailsForAll(t *testing.T) {
	t.Parallel()
	throttled := &blobstore.ThrottledError{Err: blobtest.ErrFault}
	for name, fault := range map[string]nodeFault{
		"slow":      slowBucket,
		"down":      bucketCut(Stalled),
		"refuses":   bucketFault(blobtest.Fault{Before: blobtest.ErrFault}),
		"throttles": bucketFault(blobtest.Fault{Before: throttled, Match: func(op blobtest.Op) bool { return op.N%8 != 0 }}),
	} {
		t.Run(name, func(t *testing.T) {
			if name == "refuses" {
				testenv.Slow(t)
			}
			inSteady(t, steadySetup{journals: true, pause: 500 * time.Millisecond}, func(x *steady) {
				began := time.Now()
				var ends []func()
				for _, i := range x.All() {
					ends = append(ends, fault(x, i))
				}
				x.requireNothingMoves(ends...)
				require.Greater(x, x.longestPause(began), time.Second, "the fault has slowed appends")
				x.checkLedger()
			})
		})
	}
}

// A fault comes and goes. The node's probation grows from 5 s to 10 s and 20 s, and then outlasts the fault's pauses.
func TestSickNodeDoesNotFlap(t *testing.T) {
	t.Parallel()
	const (
		sickSpan = 6 * time.Second
		wellSpan = 12 * time.Second
		verdicts = 3
	)
	inSteady(t, steadySetup{pause: 500 * time.Millisecond}, func(x *steady) {
		round := func(check func()) {
			x.Net.Partition(Stalled, x.Names(follower), []string{StoreHost})
			throughout(sickSpan, check)
			x.Net.Heal()
			throughout(wellSpan, check)
		}
		// A node without logs makes no requests, and so a round may pass without a verdict.
		for rounds := 0; x.total(verdictsTotal) < verdicts; rounds++ {
			require.Less(x, rounds, 10, "the fault causes too few verdicts")
			round(func() {})
		}
		began := time.Now()
		for range 2 {
			round(func() {
				require.Contains(x, x.verdicts(bystander), x.Node(follower).Name)
				require.Zero(x, x.logsOf(follower, bystander))
			})
		}
		require.Equal(x, verdicts, x.total(verdictsTotal))
		require.Less(x, x.longestPause(began), sickSpan/2)
		x.Await("the verdict to end", func() bool { return len(x.verdicts(bystander)) == 0 })
		x.checkLedger()
	})
}

// A sick node is empty, so a leader that did not know the verdict would give it the next logs.
func TestVerdictOutlastsLeader(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(x *steady){
		"transfer": func(x *steady) { x.lead(bystander) },
		"kill":     func(x *steady) { x.Kill(firstLeader) },
	} {
		t.Run(name, func(t *testing.T) {
			if name == "transfer" {
				testenv.Slow(t)
			}
			inSteady(t, steadySetup{nodes: 5, pause: 250 * time.Millisecond}, func(x *steady) {
				name := x.Node(follower).Name
				end := slowBucket(x, follower)
				time.Sleep(sickBound)
				before, sick := x.verdicts(bystander)[name]
				require.True(x, sick)
				change(x)
				throughout(sickBound, func() {
					after := x.verdicts(bystander)[name]
					require.Equal(x, before.Cause, after.Cause)
					require.WithinDuration(x, before.Since, after.Since, time.Millisecond)
					require.Zero(x, x.logsOf(follower, bystander))
				})
				require.NotContains(x, []int{firstLeader, follower}, x.Leader())
				end()
				x.Await("the verdict to end", func() bool { return len(x.verdicts(bystander)) == 0 })
				x.checkLedger()
			})
		})
	}
}

// The model's slow, failed and hung requests alone cause no verdict. The step "verdicts" of .ci/full simulates a day.
func TestNoTakeoverWithoutFault(t *testing.T) {
	t.Parallel()
	inSteady(t, steadySetup{nodes: 3, journals: true, pause: 2 * time.Second}, func(x *steady) {
		for began := time.Now(); time.Since(began) < *calmFlag; time.Sleep(time.Minute) {
			require.Zero(x, x.total(verdictsTotal), "after %v", time.Since(began))
		}
		require.Zero(x, x.total(verdictsTotal))
		require.Equal(x, firstLeader, x.Leader())
		require.Zero(x, x.total(takeoversTotal))
		counts := x.cloud.Counts()
		x.Logf("the store in %v: %+v", *calmFlag, counts)
		if counts.Requests > 100_000 {
			require.Positive(x, counts.Failed, "the model fails 2 of 10,000 requests")
		}
		x.checkLedger()
	})
}

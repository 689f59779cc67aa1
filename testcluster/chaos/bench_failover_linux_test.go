package chaos

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
)

// The units of the benchmarks' figures.
const (
	longestAppend = "s-longest-append"
	untilQuick    = "s-until-quick" // from the start of the fault to the end of the last slow append
)

// victim returns the leader, or another node.
func (t *trial) victim(leads bool) int {
	leader := t.leader()
	if leads {
		return leader
	}
	return t.others(leader)[0]
}

// byRole runs a benchmark with a follower as its victim, and with the leader.
func byRole(b *testing.B, round func(b *testing.B, leads bool, r rounds)) {
	for _, role := range []string{"follower", "leader"} {
		b.Run(role, func(b *testing.B) {
			r := make(rounds)
			for b.Loop() {
				round(b, role == "leader", r)
			}
			r.report(b)
		})
	}
}

// BenchmarkSilentNode stops one of four nodes.
func BenchmarkSilentNode(b *testing.B) {
	byRole(b, func(b *testing.B, leads bool, r rounds) {
		t := newTrial(b, 4, nil)
		t.startLoad()
		t.pause(t.victim(leads))
		longest, _ := t.untilQuick(time.Now())
		r.add(longestAppend, longest.Seconds())
		t.finish()
	})
}

// BenchmarkSilentZone stops the 8 of 24 nodes that are in one zone. Then it kills them, starts
// them again, and measures until each writes a log.
func BenchmarkSilentZone(b *testing.B) {
	byRole(b, func(b *testing.B, leads bool, r rounds) {
		t := newTrial(b, 24, nil)
		t.startLoad()
		zone := t.leader() % trialZones
		if !leads {
			zone = (zone + 1) % trialZones
		}
		lost := slices.DeleteFunc(t.all(), func(i int) bool { return i%trialZones != zone })
		for _, i := range lost {
			t.pause(i)
		}
		longest, _ := t.untilQuick(time.Now())
		r.add(longestAppend, longest.Seconds())

		t.kill(lost...)
		t.start(lost...)
		t.await("all nodes to write logs", func() bool {
			time.Sleep(time.Second) // a query costs the cores that the nodes need
			all := t.members()
			return len(all) > 0 && !slices.ContainsFunc(all, func(n *adminv1.Node) bool { return n.GetLogs() == 0 })
		})
		longest, _ = t.untilQuick(time.Now())
		r.add(longestAppend+"-at-return", longest.Seconds())
		t.finish()
	})
}

// BenchmarkSickNode gives one of four nodes a lasting fault, beside steady appends and a visitor.
func BenchmarkSickNode(b *testing.B) {
	run := func(name string, start func(b *testing.B) (*trial, sickness)) {
		b.Run(name, func(b *testing.B) {
			byRole(b, func(b *testing.B, leads bool, r rounds) {
				t, begin := start(b)
				t.measureSickness(t.victim(leads), begin, r)
			})
		})
	}
	run("cut-bucket", func(b *testing.B) (*trial, sickness) {
		t := newTrial(b, 4, nil)
		return t, t.store.cut
	})
	run("slow-bucket", func(b *testing.B) (*trial, sickness) {
		t := newTrial(b, 4, nil)
		return t, t.store.slow
	})
	run("starved", func(b *testing.B) (*trial, sickness) {
		t := newTrial(b, 4, nil)
		return t, t.starve
	})
	run("hung-disk", func(b *testing.B) (*trial, sickness) {
		disks, err := newDiskGate(b)
		if err != nil {
			b.Skipf("no disk can hang here: %v", err)
		}
		t := newTrial(b, 4, func(cl *cluster) { cl.begin = disks.start })
		return t, func(i int) func() int { return disks.hang(t.nodes[i].dir) }
	})
}

func (t *trial) measureSickness(i int, begin sickness, r rounds) {
	stopVisitor := t.startVisitor(i)
	defer stopVisitor()
	t.startLoad()
	heal := begin(i)
	longest, slowFor := t.untilQuick(time.Now())
	r.add(longestAppend, longest.Seconds())
	r.add(untilQuick, slowFor.Seconds())
	require.Positive(t.t, heal(), "the fault took no effect")
	stopVisitor()
	t.finish()
}

// BenchmarkPausedStateless stops a stateless instance and starts its successor. The client knows
// both addresses. It measures from when the successor is ready until all logs take appends.
func BenchmarkPausedStateless(b *testing.B) {
	r := make(rounds)
	for b.Loop() {
		t := planTrial(b, 2, nil)
		start := func(i int) {
			x := t.nodes[i]
			t.launchWith(i, "serve", "--stateless", "--bucket", x.bucket, "--listen", x.grpc, "--http-listen", x.http, "--log-level", *logLevelFlag)
			x.life.waitReady(b)
		}
		start(0)
		t.createLogs(4)
		t.startLoad()
		t.pause(0)
		paused := time.Now()
		start(1)
		ready := time.Now()
		for _, load := range t.loads {
			_, err := load.After(b.Context(), paused)
			require.NoError(b, err)
		}
		r.add("s-after-ready", time.Since(ready).Seconds())
		r.add("s-until-ready", ready.Sub(paused).Seconds())
		t.finish()
	}
	r.report(b)
}

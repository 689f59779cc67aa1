package bench

import (
	"fmt"
	"slices"
	"time"

	"github.com/wpd-io/wpd/internal/cli/output"
)

// allocGoal is how many bytes may be allocated for a fragment, beyond those of its
// entries.
const allocGoal = 1 << 20

// storeCases are those of docs/reference/benchmarks.md for a bucket that the user names: with
// a node in the same process, and with a client and a server on one machine. The
// raw limit is the store at its best.
func storeCases(scale float64) []benchCase {
	s := caseSizes(scale)
	of := func(like, where, goal string, found verdict, more ...string) benchCase {
		return benchCase{
			name: like + ", " + where, args: slices.Concat(s.args(like), []string{"--raw-fastest"}, more),
			goal: goal, found: found, served: where == "served",
		}
	}
	distant := of(caseAppend64, "40 ± 20 ms late", "≥ 0.85 of in flight × size ÷ latency, up to raw", inFlightRatio(0.85, storeWindow),
		"--window", fmt.Sprint(storeWindow), "--in-flight", "96MiB")
	distant.nameWithoutDelay = caseAppend64
	distant.late = lateness{creates: 40 * time.Millisecond, jitter: 20 * time.Millisecond}
	return []benchCase{
		of(caseAppend64, "embedded", "≥ 0.9 of raw; ≤ 1 MiB allocated for a fragment", rawRatioAndAlloc(0.9, allocGoal)),
		of(caseAppend64, "served", "≥ 0.75 of raw", rawRatio(0.75)),
		of(caseAppend1, "embedded", "≥ 0.75 of raw", rawRatio(0.75)),
		of(caseAppend1, "served", "≥ 0.5 of raw", rawRatio(0.5)),
		{name: caseSync, args: s.args(caseSync), goal: "p50 ≤ 1.3 × a raw create", found: oneByOne(1.3)},
		distant,
		{name: "read 64 KiB from the start", args: []string{"read", "--size", "64KiB", "--bytes", s.mib(512), "--raw-fastest"},
			goal: "≥ 0.85 of the checksum loop", found: checksumRatio(0.85)},
	}
}

// storeWindow is how many fragments are in flight where latency counts: the
// default.
const storeWindow = 8

// rawRatioAndAlloc wants at least a share of the raw rate, and at most so many bytes
// allocated for a fragment.
func rawRatioAndAlloc(goal float64, alloc int64) verdict {
	return func(r caseResult, earlier map[string]caseResult) (string, bool) {
		text, met := rawRatio(goal)(r, earlier)
		return fmt.Sprintf("%s; %s allocated", text, output.Size(r.AllocPerCreate)), met && r.AllocPerCreate <= alloc
	}
}

// checksumRatio wants at least a share of the checksum loop's rate.
func checksumRatio(goal float64) verdict {
	return func(r caseResult, _ map[string]caseResult) (string, bool) {
		if r.ChecksumRatio == 0 {
			return output.Digits(r.MBPerS) + " MB/s; no checksum loop", false
		}
		return fmt.Sprintf("%.2f (%s of %s MB/s; %.2f of raw)", r.ChecksumRatio, output.Digits(r.MBPerS), output.Digits(r.ChecksumMBPerS), r.Ratio),
			r.ChecksumRatio >= goal
	}
}

// inFlightRatio wants at least a share of what so many creates in flight can bring,
// if each takes as long as one by itself; but not more than the store at its best.
func inFlightRatio(goal, window float64) verdict {
	return func(r caseResult, _ map[string]caseResult) (string, bool) {
		bound := min(window*r.RawOneMBPerS, r.RawMBPerS)
		if bound == 0 {
			return output.Digits(r.MBPerS) + " MB/s; no raw limit", false
		}
		return fmt.Sprintf("%.2f (%s of %s MB/s; %v × one at a time is %s)", r.MBPerS/bound, output.Digits(r.MBPerS), output.Digits(bound),
			window, output.Digits(window*r.RawOneMBPerS)), r.MBPerS/bound >= goal
	}
}

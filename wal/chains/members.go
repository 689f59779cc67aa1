package chains

import (
	"cmp"
	"fmt"
	"slices"
	"sync"

	"github.com/wpd-io/wpd/cluster/health"
	"github.com/wpd-io/wpd/segment/journal"
)

// journalMember is a node of the cluster, or a journal bucket, that can keep a chain's journal.
type journalMember struct {
	Identity string
	Boot     uint64
	Zone     string
	URL      string // of a journal bucket; empty for a node
	Up       bool   // it renews its lease and, as far as the caller knows, takes records
	Slow     bool   // the leader has found it sick in a way that delays a journal
}

func (n journalMember) String() string {
	if n.URL != "" {
		return "journal bucket " + n.URL
	}
	return "node " + n.Identity
}

// slowsJournals reports whether a node that is sick for this cause is slow to keep a journal. A journal needs
// neither the bucket nor the cache, and such a node may be the only one in its zone.
func slowsJournals(cause health.Cause) bool {
	return cause != health.Bucket && cause != health.CacheDisk
}

// chooseMembers returns the members of a new chain, the writer first. nodes must be in a fixed order
// and include the writer. It prefers nodes that are up, then those that are not slow, then further
// zones, then those that follow the writer in nodes, which spreads the journals evenly. A node that
// is down is chosen only if there is no other, and catches up when it returns.
func chooseMembers(nodes []journalMember, writer string, copies int) ([]journalMember, error) {
	at := slices.IndexFunc(nodes, func(n journalMember) bool { return n.Identity == writer })
	if at < 0 || len(nodes) < copies {
		return nil, fmt.Errorf("journals need %d nodes, the cluster has %d; a single node needs journal_copies 1", copies, len(nodes))
	}
	chosen, rest := []journalMember{nodes[at]}, slices.Concat(nodes[at+1:], nodes[:at])
	for len(chosen) < copies {
		best := 0
		for i := range rest {
			if betterMembers(append(slices.Clip(chosen), rest[i]), append(slices.Clip(chosen), rest[best])) {
				best = i
			}
		}
		chosen = append(chosen, rest[best])
		rest = slices.Delete(rest, best, best+1)
	}
	if up := scoreOf(chosen).up; up < journal.Quorum(copies) {
		return nil, fmt.Errorf("%d of %d journals must work, and %s", journal.Quorum(copies), copies, soManyDo(up))
	}
	return chosen, nil
}

func soManyDo(n int) string {
	if n == 1 {
		return "1 does"
	}
	return fmt.Sprintf("%d do", n)
}

// betterMembers reports whether a has more nodes that are up than b. If they have as many, it compares how
// many of those are not slow, and then in how many zones these are.
func betterMembers(a, b []journalMember) bool {
	x, y := scoreOf(a), scoreOf(b)
	return cmp.Or(x.up-y.up, x.quick-y.quick, x.zones-y.zones) > 0
}

type memberScore struct{ up, quick, zones int }

func scoreOf(nodes []journalMember) (s memberScore) {
	var seen []string
	for _, n := range nodes {
		if !n.Up {
			continue
		}
		s.up++
		if n.Slow {
			continue
		}
		s.quick++
		if !slices.Contains(seen, n.Zone) {
			seen = append(seen, n.Zone)
		}
	}
	s.zones = len(seen)
	return s
}

// memberFailures remembers the nodes whose journals have failed. A restart of a node clears its
// record. The zero value is ready. Safe for concurrent use.
type memberFailures struct {
	mu    sync.Mutex
	nodes map[string]memberFailure
}

type memberFailure struct {
	boot uint64
	journal.Avoidance
}

// Add records that a node's journal has failed.
func (f *memberFailures) Add(n journalMember) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.nodes == nil {
		f.nodes = make(map[string]memberFailure)
	}
	next := f.nodes[n.Identity]
	if next.boot != n.Boot {
		next = memberFailure{boot: n.Boot}
	}
	next.Add()
	f.nodes[n.Identity] = next
}

// Recent reports whether a node is to be avoided now.
func (f *memberFailures) Recent(n journalMember) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	old, ok := f.nodes[n.Identity]
	return ok && old.boot == n.Boot && old.Active()
}

// memberOfBucket returns the member that stands for a journal bucket. Each counts as a zone.
func memberOfBucket(b journal.BucketStatus) journalMember {
	return journalMember{Identity: b.ID, Zone: b.ID, URL: b.URL, Up: b.Err == nil}
}

// chooseBucketMembers returns the members of a new chain: the buckets that work, if they are a majority. Two of
// three make a chain of two. It commits with both, as a chain of three does while one is down.
func chooseBucketMembers(buckets []journal.BucketStatus) ([]journalMember, error) {
	var chosen []journalMember
	var problems []error
	for _, b := range buckets {
		if b.Err != nil {
			problems = append(problems, fmt.Errorf("%s: %w", b.URL, b.Err))
			continue
		}
		chosen = append(chosen, memberOfBucket(b))
	}
	if need := journal.Quorum(len(buckets)); len(chosen) < need {
		return nil, fmt.Errorf("%d of %d journal buckets must work, and %s: %w", need, len(buckets), soManyDo(len(chosen)), journal.JoinProblems(problems))
	}
	return chosen, nil
}

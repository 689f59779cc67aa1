package chains

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/wpd-io/wpd/segment/journal"
)

const (
	// slowFactor leaves room for journals that are only as fast as the bucket: a commit waits for the write in
	// flight, and then for its own.
	slowFactor = 3
	// slowMargin keeps small differences out, such as those between two local disks.
	slowMargin = 50 * time.Millisecond
	// slowReportedFor ends the report of a chain that gets too few records to replace its slow samples.
	slowReportedFor = 10 * time.Minute
)

// memberSpeed compares a journal chain with a bucket chain. The chain's own uploads show how long that would take, so the
// comparison needs no request and assumes no latency.
type memberSpeed struct {
	Members []journalMember
	Writes  []journal.Timings // of each member; empty for one that has failed
	Commits journal.Timings
	Uploads journal.Timings
	// Pace is the pause that flush_interval and request_budget can put between the fragments of a bucket chain.
	Pace time.Duration
}

func muchSlowerThan(upload time.Duration) time.Duration { return slowFactor*upload + slowMargin }

func mostlyAbove(t journal.Timings, limit time.Duration) bool {
	return t.CountAbove(limit) > journal.TimingsMax/2
}

// holdingUp returns the slow members, unless the others can commit without them.
func (s memberSpeed) holdingUp(isSlow func(writes journal.Timings) bool) (slow []int) {
	quick := 0
	for i, writes := range s.Writes {
		if isSlow(writes) {
			slow = append(slow, i)
		} else if len(writes) > 0 {
			quick++
		}
	}
	if quick >= journal.Quorum(len(s.Members)) {
		return nil
	}
	return slow
}

// TooSlow returns the members because of which the chain's logs would certainly be faster on a bucket chain, each
// with the reason. All their sampled writes were slow, and an upload during that time was not.
func (s memberSpeed) TooSlow() map[journalMember]error {
	newest := s.Uploads.Newest()
	upload := max(s.Uploads.Median(), newest.Took)
	slow := s.holdingUp(func(writes journal.Timings) bool {
		alwaysSlow := writes.CountAbove(muchSlowerThan(upload)+s.Pace) == journal.TimingsMax
		return alwaysSlow && newest.Began.After(writes[0].Began)
	})
	reasons := make(map[journalMember]error)
	for _, i := range slow {
		reasons[s.Members[i]] = fmt.Errorf("it is slow: a write took %v, and one to the main bucket %v", rounded(s.Writes[i].Median()), rounded(upload))
	}
	return reasons
}

// Problem says why most commits take much longer than on a bucket chain; "" if they do not.
func (s memberSpeed) Problem() string {
	// When the whole network slows down, the last uploads show it before the median of all does.
	lastThree := s.Uploads[max(len(s.Uploads)-3, 0):]
	upload := max(s.Uploads.Median(), lastThree.Median())
	limit := muchSlowerThan(upload)
	slowLately := slices.ContainsFunc(s.Commits, func(x journal.Sample) bool {
		return x.Took > limit && time.Since(x.Began) < slowReportedFor
	})
	if !slowLately || !mostlyAbove(s.Commits, limit) {
		return ""
	}
	slow := s.holdingUp(func(writes journal.Timings) bool { return mostlyAbove(writes, limit) })
	// Journal buckets may get only half of the budget.
	if len(slow) == 0 && !mostlyAbove(s.Commits, limit+2*s.Pace) {
		return ""
	}
	var writes []string
	for i, n := range s.Members {
		if len(s.Writes[i]) > 0 {
			writes = append(writes, fmt.Sprintf("%v at %s", rounded(s.Writes[i].Median()), n))
		}
	}
	text := fmt.Sprintf("a commit takes %v, and an upload to the bucket only %v; a write takes %s",
		rounded(s.Commits.Median()), rounded(upload), strings.Join(writes, ", "))
	if len(slow) == 0 {
		text += "; records also wait for earlier writes, or for request_budget"
	}
	return text
}

func rounded(d time.Duration) time.Duration { return d.Round(time.Millisecond) }

package chains

import (
	"fmt"

	"github.com/wpd-io/wpd/segment/journal"
)

// memberOfBucket returns the keeper that stands for a journal bucket. Each counts as a zone.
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

package journal

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/wpd-io/wpd/fragment"
)

// Buckets are the buckets that a node's settings name as its journals. Package bucketjournal implements them.
type Buckets interface {
	// Status describes each bucket, in the order of the settings. It does not block.
	Status() []BucketStatus
	// Members returns the members of a chain whose writer has a nonce. It does not block. A member
	// that the settings do not name fails when it is used.
	Members(nonce fragment.Nonce, buckets []fragment.JournalBucket) []Member
	// Failed reports that the member with an id takes no records. It is avoided for a while, and must pass a check.
	Failed(id string, cause error)
}

// Newest looks at the members of a chain without fencing them. Every record that was committed before the call
// belongs to the returned fragment or an earlier one, or is uploaded when the call returns. That holds only if
// the chain's seal is not committed by then.
type Newest func(ctx context.Context, epoch fragment.Epoch, nonce fragment.Nonce, members []fragment.JournalBucket) (uint64, error)

// BucketStatus describes one of the Buckets.
type BucketStatus struct {
	fragment.JournalBucket
	Err error // why it cannot take a new chain; nil if it can
	// CanSeal says that a chain can be sealed from it. Some errors only keep it from new chains.
	CanSeal bool
}

// NotConfigured returns the error for a chain's member that a node's settings do not name.
func NotConfigured(b fragment.JournalBucket) error {
	return fmt.Errorf("journal_buckets does not name %s", b.URL)
}

// JoinProblems joins errors on one line.
func JoinProblems(problems []error) error {
	texts := make([]string, len(problems))
	for i, err := range problems {
		texts[i] = err.Error()
	}
	return errors.New(strings.Join(texts, "; "))
}

// bucketGrace is the least time that a sealer with enough answers waits for the last bucket. One that has
// lost its newest objects looks intact, and another may still have them.
const bucketGrace = 500 * time.Millisecond

// RecoverFromBuckets is Cluster.Recover for a chain whose members are buckets.
func RecoverFromBuckets(ctx context.Context, c *Cluster, epoch fragment.Epoch, nonce fragment.Nonce, buckets []fragment.JournalBucket) (Held, error) {
	members := c.fencingMembers(epoch, func() (members []Member) {
		if c.Buckets != nil {
			return c.Buckets.Members(nonce, buckets)
		}
		for _, b := range buckets {
			members = append(members, Absent(NotConfigured(b)))
		}
		return members
	})
	return recoverWithGrace(ctx, epoch, members, bucketGrace)
}

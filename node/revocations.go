package node

import (
	"context"

	"github.com/wpd-io/wpd/cluster"
	"github.com/wpd-io/wpd/internal/security/auth/tokenstore"
	"github.com/wpd-io/wpd/segment/journal/bucketjournal"
)

// confirmFunc returns nil once the metadata have each revocation and erasure that was acknowledged before the call.
type confirmFunc func(context.Context) error

// confirmRevocations returns the confirmFunc for tokens and keys. Appends need both, so it must work for as long as
// journals can acknowledge.
func confirmRevocations(c *Config, m *cluster.Member, j *journalBuckets) confirmFunc {
	if c.Stateless && c.hasJournalBuckets() {
		return bucketjournal.NewSuccessorCheck(m, j.set).Confirm
	}
	return m.Confirm
}

// tokenMetadata is the auth.Metadata of a member.
type tokenMetadata struct {
	*tokenstore.Store
	confirm confirmFunc
}

func (m tokenMetadata) Confirm(ctx context.Context) error { return m.confirm(ctx) }

package groups

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// Kafka's responses leave a connection in the order of the requests, so a member's heartbeat waits for its commits.
// Clients also give their partitions up by themselves when no heartbeat is answered for a session. So it is not
// enough for the coordinator to be lenient: a commit must get out of the way in time.

// Commit checks the member and takes a place in the order of commits. wait returns nil once all
// offsets are durable. They are stored together or not at all. A caller that is no member can
// commit only while the group has none. The metadata must have passed CheckMetadata.
//
// A commit waits at most for patience, and for half of its member's session timeout. Then the error is ErrStalled.
// The caller must call wait unless there is an error.
func (s *Service) Commit(ctx context.Context, who Identity, token string, offsets []Offset, patience time.Duration) (wait func() error, err error) {
	err = s.inGroup(ctx, who.Group, func(c *coordinator, g *group) error {
		if m := g.committer(who); m != nil {
			g.heard(m)
			patience = min(patience, m.Session/2)
		}
		// Clients repeat a commit at once. If each attempt waited, nearly every heartbeat would.
		if age := c.shard.RoundAge(); age > patience {
			return fmt.Errorf("%w: an earlier entry of %s has been waiting for %v", ErrStalled, c.shard.Name, age.Round(time.Millisecond))
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	end := func(err error) error {
		defer cancel()
		if err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
			return fmt.Errorf("%w: %v", ErrStalled, err)
		}
		return err
	}
	stored, err := s.beginCommit(ctx, who, token, offsets)
	if err != nil {
		return nil, end(err)
	}
	return func() error { return end(stored()) }, nil
}

// committer returns the member that a commit is from; nil if there is none, or it may not commit.
func (g *group) committer(who Identity) *member {
	m, err := g.member(who.Member, who.Instance)
	if err != nil || g.mayCommit(who) != nil {
		return nil
	}
	return m
}

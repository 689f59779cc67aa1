package groups

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/wpd-io/wpd/wal/topics"
)

// patternsCached bounds the patterns whose topics a coordinator remembers.
const patternsCached = 64

// matches is the topics that a pattern has matched.
type matches struct {
	logs   logsVersion
	topics []*topics.Topic
}

// match finds the topics of a member's pattern. Each member gets only those that its own caller
// may know of. The topics are listed again only after a log was created or deleted.
func (c *coordinator) match(ctx context.Context, b *beat) (err error) {
	var found matches
	current := false // the member's topics are those of this version
	b.logs = c.service.logsVersion()
	c.locked(func() {
		if b.Pattern != nil {
			b.pattern = *b.Pattern
		} else if m, _ := c.active[b.Group].member(b.Member, ""); m != nil && m.Consumer != nil && b.Generation != epochJoin {
			b.pattern = m.Consumer.Pattern
			current = m.logs == b.logs
			if current {
				b.matched = m.Consumer.Matched
			}
		}
		found = c.patterns[b.pattern]
	})
	if b.pattern == "" || current {
		return nil
	}
	if found.logs != b.logs {
		if found.topics, err = c.service.matching(ctx, b.pattern); err != nil {
			return err
		}
		c.locked(func() {
			if len(c.patterns) >= patternsCached {
				clear(c.patterns)
			}
			c.patterns[b.pattern] = matches{b.logs, found.topics}
		})
	}
	for _, t := range found.topics {
		if b.Caller.Sees(t.Log) {
			b.matched = append(b.matched, t.Name)
		}
	}
	slices.Sort(b.matched)
	return nil
}

// matching returns the topics whose whole name a pattern matches. Kafka also uses RE2's syntax.
func (s *Service) matching(ctx context.Context, pattern string) ([]*topics.Topic, error) {
	if len(pattern) > patternBytesMax {
		return nil, fmt.Errorf("%w: it has %d bytes, want at most %d", ErrPattern, len(pattern), patternBytesMax)
	}
	re, err := regexp.Compile(pattern)
	if err != nil {
		return nil, fmt.Errorf("%w %.300q: %v", ErrPattern, pattern, err)
	}
	re.Longest()
	prefix, _ := re.LiteralPrefix()
	prefix, _, _ = strings.Cut(prefix, ".") // from there on, the log's name may differ from the topic's
	var all []*topics.Topic
	err = s.cfg.Topics.Walk(ctx, topics.Listing{Prefix: prefix}, func(t *topics.Topic) bool {
		if re.FindString(t.Name) == t.Name {
			all = append(all, t)
		}
		return ctx.Err() == nil
	})
	return all, cmp.Or(err, ctx.Err())
}

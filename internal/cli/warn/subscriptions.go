package warn

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/cli/output"
)

// AddSubscriptions adds the subscriptions that may not have done entries which go. The LSNs from before up to
// tail stay. The node's preview does not know subscriptions.
func (p *Preview) AddSubscriptions(ctx context.Context, c *wpd.Client, before, tail wpd.LSN) {
	if !p.Examined() || !p.releases() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, patience(ctx, p.cmd))
	defer cancel()
	err := p.findSubscriptions(ctx, c, before, tail)
	clusterHasNone := errs.Has[*wpd.LevelError](err) || errors.Is(err, wpd.ErrInvalid) // an earlier release does not know the call
	if !clusterHasNone {
		p.subscriptionsErr = err
	}
}

func (p *Preview) findSubscriptions(ctx context.Context, c *wpd.Client, before, tail wpd.LSN) error {
	for s, err := range c.Subscriptions(ctx, p.target.Name[:1]) {
		if err != nil {
			return err
		}
		// Only reading on would tell how far the subscription of a prefix is in this log.
		if s.Ref.Prefix != "" && strings.HasPrefix(p.target.Name, s.Ref.Prefix) && (s.Backlog > 0 || s.Unread) {
			p.subscriptions = append(p.subscriptions, unreadBy{Kind: "subscription", Name: s.Ref.Name})
		}
		if s.Ref.Log != p.target.Name {
			continue
		}
		behind := s.Backlog > uint64(tail-before)
		if !behind && s.Stuck > 0 {
			if s, err = c.Service().Subscription(ctx, s.Ref); err != nil {
				return err
			}
			behind = slices.ContainsFunc(s.StuckEntries, func(e wpd.StuckEntry) bool { return e.LSN < before })
		}
		if behind {
			p.subscriptions = append(p.subscriptions, unreadBy{Kind: "subscription", Name: s.Ref.Name, Entries: new(min(s.Backlog, uint64(before-1))), AtMost: true})
		}
	}
	return nil
}

func (p *Preview) subscriptionLines() (lines []string) {
	named := p.subscriptions[:min(len(p.subscriptions), namedMax)]
	for _, s := range named {
		if s.Entries == nil {
			lines = append(lines, fmt.Sprintf("subscription %q of a prefix is behind, and may not have done entries that would go", s.Name))
			continue
		}
		lines = append(lines, fmt.Sprintf("subscription %q has not done %s that would go", s.Name, p.target.count(*s.Entries, s.AtMost)))
	}
	if more := len(p.subscriptions) - len(named); more > 0 {
		lines = append(lines, "further subscriptions that are behind: "+output.Count(more))
	}
	if p.subscriptionsErr != nil {
		lines = append(lines, fmt.Sprintf("whether subscriptions are behind is unknown: %v", p.subscriptionsErr))
	}
	return lines
}

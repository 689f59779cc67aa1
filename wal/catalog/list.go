package catalog

import (
	"context"
	"slices"
	"strings"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/topics"
)

// topicsAtOnce is how many topics Walk describes in one view of the metadata, during which no command is applied.
const topicsAtOnce = 256

// Walk implements topics.Admin.
func (c *Catalog) Walk(ctx context.Context, l topics.Listing, yield func(*topics.Topic) bool) (err error) {
	refresh := c.Meta.Refresh
	if l.Confirmed {
		refresh = c.Meta.ConfirmListing
	}
	if err := refresh(ctx); err != nil {
		return err
	}
	for {
		var page []*topics.Topic
		c.Meta.View(func(s *fsm.State) { page, err = c.page(s, l.Prefix, l.After) })
		if err != nil {
			return err
		}
		for _, t := range page {
			if !yield(t) {
				return nil
			}
			l.After = t.Log
		}
		if len(page) < topicsAtOnce {
			return nil
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
	}
}

// page returns the next topics by Topic.Log. It has fewer than topicsAtOnce only if they are the last.
func (c *Catalog) page(s *fsm.State, prefix, after string) (page []*topics.Topic, _ error) {
	add := func(first *fsm.Log) error {
		t, err := c.topicOf(s, first)
		if t != nil && t.Log > after && strings.HasPrefix(t.Log, prefix) {
			page = append(page, t)
		}
		return err
	}
	var last string
	for l := range s.LogsFrom(prefix, after) {
		if err := add(l); err != nil {
			return nil, err
		}
		if len(page) == topicsAtOnce {
			last = l.Name
			break
		}
	}
	// The topic "a" comes before "ab", but its log "a~0" comes after. So the page may lack topics whose names begin the last one.
	for n := 1; n <= len(last); n++ {
		l, ok := s.LogByName(fsm.PartitionName(last[:n], 0))
		if !ok || l.Name <= last {
			continue
		}
		if err := add(l); err != nil {
			return nil, err
		}
	}
	slices.SortFunc(page, func(a, b *topics.Topic) int { return strings.Compare(a.Log, b.Log) })
	return page, nil
}

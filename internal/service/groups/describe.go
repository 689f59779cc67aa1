package groups

import (
	"context"
	"slices"

	"github.com/wpd-io/wpd/fragment"
)

// Description is a group as it is now.
type Description struct {
	Name  string
	State State
	Generation

	used    fragment.Micros // 0: it is not stored yet
	serial  uint64
	offsets []Offset
	token   string
	bytes   usage
	stored  int // members in the table
}

// Type returns Kafka's name for the group's protocol.
func (d *Description) Type() string {
	if d.Incremental {
		return "consumer"
	}
	return "classic"
}

func (g *group) describe() Description {
	d := Description{Name: g.name, State: g.state, Generation: *g.snapshot()}
	if g.incremental && slices.ContainsFunc(d.Members, func(m Member) bool { return !m.Consumer.reached(d.Number) }) {
		d.State = Reconciling
	}
	return d
}

// Describe returns a group without its offsets. Errors: api.ErrNotFound.
func (s *Service) Describe(ctx context.Context, name string) (d Description, err error) {
	err = s.inGroup(ctx, name, func(_ *coordinator, g *group) error {
		if g.hasMembers() {
			d = g.describe()
		}
		return nil
	})
	if err != nil || d.Name != "" {
		return d, err
	}
	return s.describe(ctx, name)
}

// describe is Describe with the offsets.
func (s *Service) describe(ctx context.Context, name string) (d Description, _ error) {
	if s.cfg.ReadOnly {
		return s.describeStored(ctx, name)
	}
	c, err := s.coordinatorOf(ctx, name)
	if err != nil {
		return d, err
	}
	d, err = start(ctx, c, false, func(t *table) (Description, error) { return t.describe(name, true), nil })()
	if err == nil {
		err = c.lock()
	}
	if err != nil {
		return d, err
	}
	defer c.mu.Unlock()
	if !c.overlay(&d) {
		return d, notFound(name)
	}
	return d, nil
}

// describe returns what the table has of a group, as if it had no members. overlay adds those.
func (t *table) describe(name string, offsets bool) Description {
	d := Description{Name: name, State: Empty}
	g := t.groups[name]
	if g == nil {
		return d
	}
	d.Number = g.generation.Number
	d.ProtocolType = g.generation.ProtocolType
	d.Incremental = g.generation.Incremental
	d.stored = len(g.generation.Members)
	d.used = g.used
	d.token = g.token
	d.bytes = g.usage(name)
	d.serial = g.identity()
	if offsets {
		d.offsets = g.list()
	}
	return d
}

// overlay adds the members to what the table has said, and reports whether the group exists.
func (c *coordinator) overlay(d *Description) bool {
	g := c.active[d.Name]
	if g.hasMembers() {
		live := g.describe()
		d.State, d.Generation = live.State, live.Generation
	}
	return g.hasMembers() || d.used != 0
}

func (s *Service) listShard(ctx context.Context, shard int, offsets bool) (all []Description, _ error) {
	if s.cfg.ReadOnly {
		return s.listStored(ctx, shard, offsets)
	}
	c, err := s.coordinator(ctx, shard)
	if err != nil {
		return nil, err
	}
	byName, err := start(ctx, c, false, func(t *table) (map[string]Description, error) {
		byName := make(map[string]Description, len(t.groups))
		for name := range t.groups {
			byName[name] = t.describe(name, offsets)
		}
		return byName, nil
	})()
	if err == nil {
		err = c.lock()
	}
	if err != nil {
		return nil, err
	}
	defer c.mu.Unlock()
	for name := range c.active {
		if _, ok := byName[name]; !ok {
			byName[name] = Description{Name: name}
		}
	}
	for _, d := range byName {
		if c.overlay(&d) {
			all = append(all, d)
		}
	}
	return all, nil
}

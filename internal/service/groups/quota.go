package groups

import (
	"cmp"
	"fmt"
	"time"

	"github.com/wpd-io/wpd/internal/limits/memlimit"
)

// A group counts against the token that last made it larger. In each shard, a token may use a
// percentage of the room that all other groups leave. So one token can have large groups, and
// several that use all they can still leave room for the rest.

// Caller is who makes a call. A nil *auth.Call is a Caller that sees everything.
type Caller interface {
	// Creator returns the name of the caller's token; empty if it has none, or the root token.
	Creator() string
	Sees(log string) bool
}

// usage is bytes that count against the two limits of a shard.
type usage struct {
	offsets int // with the groups themselves
	members int
}

func (u usage) plus(v usage) usage { return usage{u.offsets + v.offsets, u.members + v.members} }
func (u usage) times(n int) usage  { return usage{u.offsets * n, u.members * n} }

// accounts is what the groups of a shard use, in all and by token.
type accounts struct {
	total  usage
	tokens map[string]usage
}

func newAccounts() accounts { return accounts{tokens: map[string]usage{}} }

func (a *accounts) add(token string, more usage) {
	a.total = a.total.plus(more)
	own := a.tokens[token].plus(more)
	if token == "" || own == (usage{}) {
		delete(a.tokens, token)
	} else {
		a.tokens[token] = own
	}
}

// quota returns what a token may have in all, if own is what it has now.
func (a *accounts) quota(own, limits usage, percent int) usage {
	room := limits.plus(a.total.times(-1)).plus(own).times(percent)
	return usage{max(room.offsets/100, 1), max(room.members/100, 1)}
}

// check returns an *api.LimitError unless a token can add more to a group, whose present size
// counts against owner. What does not grow is never refused.
func (a *accounts) check(token, owner string, size, more, limits usage, percent int) error {
	own := a.tokens[token]
	if token != owner {
		own = own.plus(size)
	}
	quota := a.quota(own, limits, percent)
	check := func(what string, of func(usage) int) error {
		if of(more) <= 0 {
			return nil
		} else if token != "" && of(own)+of(more) > of(quota) {
			return within(fmt.Sprintf("bytes of %s of token %q in one of the 16 shards (kafka_group_token_percent)", what, token), of(own)+of(more), of(quota))
		}
		return within("bytes of "+what+" in one of the 16 shards", of(a.total)+of(more), of(limits))
	}
	return cmp.Or(check("groups and offsets", func(u usage) int { return u.offsets }), check("members", func(u usage) int { return u.members }))
}

// admit returns an *api.LimitError unless the table has room for a group, and for more in it.
// It returns the token that the group counts against after that change.
func (s *Service) admit(t *table, name, token string, more usage) (owner string, _ error) {
	g := t.groups[name]
	if g == nil {
		more.offsets += groupBytes + len(name)
	} else {
		owner = g.token
		if more.offsets <= 0 && more.members <= 0 {
			return owner, nil
		}
	}
	most := s.capacity()
	// A group stays with its owner unless its offsets fit the caller's quota. Otherwise a second
	// token could clear the first one's account by joining its groups.
	own := t.accounts.tokens[token].plus(g.usage(name))
	overQuota := own.offsets > t.accounts.quota(own, most.shard, s.cfg.TokenPercent).offsets
	if token == "" || owner != "" && overQuota {
		token = owner
	}
	check := func() error {
		size := g.usage(name)
		return cmp.Or(
			most.checkOffsets(size.offsets+more.offsets-groupBytes-len(name)),
			t.accounts.check(token, owner, size, more, most.shard, s.cfg.TokenPercent))
	}
	if check() != nil && time.Since(t.dropped) >= time.Second {
		s.shards.Drop(t)
	}
	return token, check()
}

// checkMemory refuses a client's new group while the node's memory is full. It is no part of admit,
// because a restore must not lose the offsets that it brings back.
func (t *table) checkMemory(name string) error {
	if t.groups[name] != nil {
		return nil
	}
	return memlimit.Admit("new group", 0)
}

func (g *group) grow(bytes int) {
	g.bytes += bytes
	g.c.accounts.add(g.token, usage{members: bytes})
}

// room returns an *api.LimitError unless the members can have so many more bytes. Otherwise the
// group counts against the token from now on. This bounds the members that are not stored yet.
func (g *group) room(token string, more int) error {
	if more <= 0 {
		return nil
	}
	token, size := cmp.Or(token, g.token), usage{members: g.bytes + groupBytes + len(g.name)}
	most := g.c.service.capacity()
	err := cmp.Or(most.checkMembers(g.bytes+more), g.c.accounts.check(token, g.token, size, usage{members: more}, most.shard, g.c.service.cfg.TokenPercent))
	if err == nil {
		g.c.accounts.add(g.token, size.times(-1))
		g.c.accounts.add(token, size)
		g.token = token
	}
	return err
}

// roomFor is room for a member, in the place of old if that is not nil.
func (g *group) roomFor(as Member, old *member, token string) error {
	more := as.size()
	if old != nil {
		more += len(old.Assignment) - old.size()
	} else if g.invited[as.ID] == nil {
		if err := within("members of a group", len(g.members)+len(g.invited)+1, membersMax); err != nil {
			return err
		}
	}
	return g.room(token, more)
}

package groups

import (
	"cmp"
	"context"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/service/shardlog"
	"github.com/wpd-io/wpd/wal/txn"
)

// A shard of groups takes part in transactions as a log does. Offsets that a transaction commits are
// pending until its decision arrives.

// pending is the offsets of one open transaction. It is not changed once a table has it.
type pending struct {
	fragment.OpenTxn // without First
	token            string
	offsets          []pendingOffset // none: the transaction is gone
}

type pendingOffset struct {
	Offset
	group string
	order fragment.LSN // of the entry that stored it
}

func (p pending) usage() (u usage) {
	for _, o := range p.offsets {
		u.offsets += o.size() + len(o.group)
	}
	if u.offsets > 0 {
		u.offsets += groupBytes
	}
	return u
}

func (b *encoder) pending(p pending) {
	for _, n := range []uint64{0, flagPending, uint64(p.Producer), uint64(p.Epoch), p.Serial, uint64(p.Time)} {
		b.number(n)
	}
	put(b, p.token)
	b.count(len(p.offsets))
	for _, o := range p.offsets {
		for _, n := range []uint64{uint64(o.Log), uint64(o.Next), uint64(o.Epoch), uint64(o.order)} {
			b.number(n)
		}
		put(b, o.Metadata, o.group)
	}
}

func (d *decoder) pending() (p pending) {
	p.OpenTxn = fragment.OpenTxn{Producer: int64(d.number()), Epoch: int16(d.number()), Serial: d.number(), Time: fragment.Micros(d.number())}
	p.token = d.text()
	p.offsets = list(d, d.pendingOffset)
	return p
}

func (d *decoder) pendingOffset() (o pendingOffset) {
	o.Log = d.log()
	o.Next = int64(d.number())
	o.Epoch = uint32(d.number())
	o.order = fragment.LSN(d.number())
	o.Metadata = d.text()
	o.group = d.text()
	return o
}

func (t *table) putPending(producer int64, p pending) {
	old := t.pending[producer]
	t.accounts.add(old.token, old.usage().times(-1))
	t.accounts.add(p.token, p.usage())
	t.pending[producer] = p
	if len(p.offsets) == 0 {
		delete(t.pending, producer)
	}
}

// setPending is putPending as a change of the round.
func (t *table) setPending(p pending) {
	old := t.pending[p.Producer]
	t.putPending(p.Producer, p)
	t.changedPending = append(t.changedPending, p)
	t.undo = append(t.undo, func() { t.putPending(p.Producer, old) })
}

// supersede drops the pending offsets that a later write has replaced. So the order of the writes counts,
// as in Kafka, and not that in which the decisions arrive.
func (t *table) supersede(replaced func(pendingOffset) bool) {
	for _, p := range t.pending {
		if slices.ContainsFunc(p.offsets, replaced) {
			p.offsets = slices.DeleteFunc(slices.Clone(p.offsets), replaced)
			t.setPending(p)
		}
	}
}

// end applies a decision. The offsets have had their room since they were stored.
func (t *table) end(d txn.Decision) {
	p, open := t.pending[d.Producer]
	ends, commit := d.Ends(p.OpenTxn)
	if !open || !ends {
		return
	}
	t.setPending(pending{OpenTxn: p.OpenTxn})
	if !commit {
		return
	}
	type key struct {
		group string
		log   fragment.LogID
	}
	orders := map[key]fragment.LSN{}
	for _, o := range p.offsets {
		g := t.use(o.group)
		o.Time = g.used
		orders[key{o.group, o.Log}] = o.order
		t.setToken(o.group, cmp.Or(g.token, p.token))
		t.setOffset(o.group, o.Log, o.Offset)
	}
	t.supersede(func(o pendingOffset) bool { return o.order < orders[key{o.group, o.Log}] })
}

// Stage stores offsets as a part of a transaction. A caller that names a member is checked as for Commit,
// but may be in a rebalance. Further errors: those of join.
func (s *Service) Stage(ctx context.Context, who Identity, token string, producer txn.Producer, join txn.Join, offsets []Offset) error {
	c, err := s.coordinatorOf(ctx, who.Group)
	if err == nil {
		err = s.recordEmpty(ctx, offsets)
	}
	if err != nil {
		return err
	}
	ticket := c.tickets.Take(producer.ID)
	defer c.tickets.Return(ticket)
	grant, err := join(ctx, c.shard.Log)
	if err == nil {
		err = c.lock()
	}
	if err != nil {
		return err
	}
	if who.Generation >= 0 || who.Member != "" {
		if err := c.checked(who.Group).mayCommit(who); err != nil && err != ErrRebalancing {
			c.mu.Unlock()
			return err
		}
	}
	stored := start(ctx, c, true, func(t *table) (none struct{}, _ error) {
		s.end(t, grant.Last)
		old, open := t.pending[producer.ID]
		if !ticket.Allows(grant) || open && old.Serial != grant.Serial {
			return none, txn.ErrOvertaken
		}
		next := pending{OpenTxn: fragment.OpenTxn{Producer: producer.ID, Epoch: producer.Epoch, Serial: grant.Serial, Time: cmp.Or(old.Time, now())}}
		if err := t.checkMemory(who.Group); err != nil {
			return none, err
		}
		return none, s.stage(t, who.Group, token, next, offsets)
	})
	c.mu.Unlock()
	_, err = stored()
	return err
}

func (s *Service) stage(t *table, name, token string, next pending, offsets []Offset) (err error) {
	old := t.pending[next.Producer]
	given := map[fragment.LogID]Offset{}
	for _, o := range offsets {
		given[o.Log] = o
	}
	next.offsets = filter(old.offsets, func(o pendingOffset) bool { return o.group != name || given[o.Log].Log == 0 })
	for _, o := range given {
		next.offsets = append(next.offsets, pendingOffset{o, name, t.Tail()})
	}
	growth := next.usage().plus(old.usage().times(-1))
	next.token, err = s.admit(t, name, token, growth)
	if err != nil || len(given) == 0 {
		return err
	}
	t.use(name)
	t.setToken(name, next.token)
	t.setPending(next)
	return nil
}

// End implements txn.Participants.
func (s *Service) End(ctx context.Context, log fragment.LogID, e txn.End) (fragment.Micros, error) {
	shard := 0
	for shard < shardlog.Count-1 && s.shards.Log(shard) != log {
		shard++
	}
	c, err := s.coordinator(ctx, shard)
	if err != nil {
		return 0, err
	}
	c.tickets.End(e)
	return start(ctx, c, true, func(t *table) (fragment.Micros, error) {
		s.end(t, e.Decision)
		if e.Probe != 0 {
			// This forces an entry, which keeps an earlier one with an unknown outcome from being stored later.
			t.SetTerm(t.Term())
		}
		return t.pending[e.Probe].Time, nil
	})()
}

// AllOpen implements txn.Participants.
func (s *Service) AllOpen(ctx context.Context) map[fragment.LogID][]fragment.OpenTxn {
	all := map[fragment.LogID][]fragment.OpenTxn{}
	for _, sh := range s.shards.Choose(false) {
		open, err := shardlog.Do(ctx, sh, false, func(_ context.Context, t *table) (open []fragment.OpenTxn, _ error) {
			for _, p := range t.pending {
				open = append(open, p.OpenTxn)
			}
			return open, nil
		})
		if err != nil {
			s.cfg.Logger.Debug("cannot look for pending offsets", "shard", sh.Name, "err", err)
		}
		all[sh.Log] = open
	}
	return all
}

// Unstable is the offsets of a group that open transactions may replace.
type Unstable struct {
	Shard        fragment.LogID
	Transactions []fragment.OpenTxn
	Offsets      []Committed
}

// fetched is what Service.Offsets reads from a table.
type fetched struct {
	offsets, pending []Offset
	open             []fragment.OpenTxn
}

func (t *table) fetch(name string) fetched {
	f := fetched{offsets: t.groups[name].list()}
	for _, p := range t.pending {
		for i, o := range filter(p.offsets, func(o pendingOffset) bool { return o.group == name }) {
			f.pending = append(f.pending, o.Offset)
			if i == 0 {
				f.open = append(f.open, p.OpenTxn)
			}
		}
	}
	return f
}

// setBackPending is SetBack for the offsets of transactions, which may be committed already.
func (t *table) setBackPending(limit shardlog.Limit) error {
	for _, p := range t.pending {
		p.offsets = slices.Clone(p.offsets)
		for i, o := range p.offsets {
			lsn, err := limit(o.group, o.Log, o.LSN())
			if err != nil {
				return err
			}
			if lsn < o.LSN() {
				p.offsets[i].Next, p.offsets[i].Epoch = int64(lsn)-1, 0
			}
		}
		t.setPending(p)
	}
	return nil
}

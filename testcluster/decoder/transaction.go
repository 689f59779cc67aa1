package decoder

import (
	"cmp"
	"slices"
)

type (
	// Txns is the transactions of a log.
	Txns struct {
		Version uint64
		Open    []OpenTxn
		Floor   uint64
		Aborted []uint64
	}
	// OpenTxn is a transaction without a marker.
	OpenTxn struct {
		First, Producer, Epoch, Serial uint64
		Time                           int64
	}
	// Membership says which transaction an entry belongs to. It is zero if there is none.
	Membership struct {
		First           uint64
		Marker, Commits bool
	}
)

// transactions reads the section that adds them to the states.
func (o *Object) transactions(c *cursor) {
	for _, states := range [][]State{o.States, cmp.Or(o.Index, &Index{}).States} {
		sparse(c, states, func(s *State) {
			var lsn uint64
			next := func() uint64 {
				lsn += c.uvarint()
				return lsn
			}
			s.Txns = &Txns{Version: c.uvarint()}
			s.Txns.Open = list(c, func() OpenTxn { return OpenTxn{next(), c.uvarint(), c.uvarint(), c.uvarint(), c.zigzag()} })
			s.Txns.Floor, lsn = c.uvarint(), 0
			s.Txns.Aborted = list(c, next)
		})
	}
}

// join gives the entries their transaction, by the batch's optional feature bits.
func (b *Batch) join(bits byte) {
	for i := 0; i < len(b.Entries) && b.Producer == 0 && bits&0x10 != 0; i++ {
		b.Entries[i].Txn = Membership{b.FirstSequence, bits&0x20 != 0, bits&0x40 != 0}
	}
}

// Committed returns the entries that are in no transaction, or whose transaction has a commit marker in the log.
func (l *Log) Committed() []Entry {
	committed := map[uint64]bool{0: true}
	for _, e := range l.Entries {
		if e.Txn.Marker {
			committed[e.Txn.First] = e.Txn.Commits
		}
	}
	return slices.DeleteFunc(slices.Clone(l.Entries), func(e Entry) bool { return e.Txn.Marker || !committed[e.Txn.First] })
}

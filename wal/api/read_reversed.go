package api

import "github.com/wpd-io/wpd/fragment"

// reversedMax bounds the entries that Reversed has decoded. Only a Kafka batch or a sparse one has more.
const reversedMax = 4 * fragment.BatchEntriesMax

// Reversed gives the entries of a batch, newest first. The zero Reversed is empty.
type Reversed struct {
	from    fragment.LSN
	decoded []Match
	left    int                // of decoded, from its start
	earlier []fragment.Entries // each continues with reversedMax entries
}

// Reset takes the entries that have the LSNs [from, to). At damage, it has those before it, and returns the
// LSN after them together with the error.
func (r *Reversed) Reset(entries fragment.Entries, from, to fragment.LSN) (intactTo fragment.LSN, _ error) {
	r.from = from
	r.earlier = nil
	intactTo = from
	for {
		start := entries
		r.decode(&entries, to)
		if n := len(r.decoded); n > 0 {
			intactTo = r.decoded[n-1].LSN + 1
		}
		if len(r.decoded) < reversedMax {
			return intactTo, entries.Err()
		}
		r.earlier = append(r.earlier, start)
	}
}

// decode replaces r.decoded by the next entries before an LSN.
func (r *Reversed) decode(entries *fragment.Entries, to fragment.LSN) {
	clear(r.decoded)
	r.decoded = r.decoded[:0]
	defer func() { r.left = len(r.decoded) }()
	for len(r.decoded) < reversedMax {
		e, ok := entries.Next()
		lsn := entries.LSN()
		if !ok || lsn >= to {
			return
		}
		if lsn >= r.from {
			r.decoded = append(r.decoded, Match{Entry: e, LSN: lsn, Time: entries.Time()})
		}
		if lsn+1 == to { // what follows may be damaged
			return
		}
	}
}

// Last returns the newest entry that is left, or nil. It is valid until the next call of Last.
func (r *Reversed) Last() *Match {
	if n := len(r.earlier); n > 0 && r.left == 0 {
		r.decode(&r.earlier[n-1], ^fragment.LSN(0))
		r.earlier = r.earlier[:n-1]
	}
	if r.left == 0 {
		return nil
	}
	return &r.decoded[r.left-1]
}

// Drop removes the entry that Last has returned.
func (r *Reversed) Drop() { r.left-- }

// Clear lets go of the batch.
func (r *Reversed) Clear() {
	clear(r.decoded)
	*r = Reversed{decoded: r.decoded[:0]}
}

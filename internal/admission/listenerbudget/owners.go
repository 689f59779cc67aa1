package listenerbudget

// A request may keep its bytes for long, for example while it waits for its quota or for the bucket. A fair order of
// the waiters does not help then, because nothing is given back. So the end of a pool is a reserve, of which an owner
// may use the less, the more it already has.

// Owner says on whose behalf a Hold takes its bytes.
type Owner struct {
	Tenant string // for example a token, as auth.Call.Tenant names it
	Flow   string // within the tenant, for example a log
}

// rank says how much of a pool a request must leave free. It passes the waiters of higher ranks. A tenant or a flow is
// heavy if its other Holds have more than half a reserve.
type rank int

const (
	rankLight       rank = iota // it has no owner, or its tenant is not heavy
	rankSmall                   // its tenant is heavy, and the request is small
	rankHeavyTenant             // its tenant is heavy
	rankHeavyFlow               // its flow is heavy
	ranks
)

// halfReserves is what each rank leaves free.
var halfReserves = [ranks]int{rankLight: 0, rankSmall: 1, rankHeavyTenant: 2, rankHeavyFlow: 4}

// Reserving sets the pool's reserve, which is otherwise an eighth of it, and returns p. One tenant leaves a reserve
// to the others, and one flow leaves two. It must be called before the pool is used.
func (p *Pool) Reserving(bytes int) *Pool {
	p.reserve = bytes
	return p
}

// HoldFor is Hold for an owner's request.
func (p *Pool) HoldFor(o Owner, c Client) *Hold {
	h := p.Hold(c)
	h.SetOwner(o)
	return h
}

// SetOwner says whose bytes the Hold takes from here on. The Hold must be empty.
func (h *Hold) SetOwner(o Owner) {
	h.owner = o
	h.owned = true
}

// rankOf returns the rank of a request for n more bytes of h.
func (p *Pool) rankOf(h *Hold, n int) rank {
	light := p.charge(h.bytes) + p.reserve/2
	switch {
	case !h.owned || p.tenants[h.owner.Tenant] <= light:
		return rankLight
	case p.flows[h.owner] > light:
		return rankHeavyFlow
	case p.small(h.bytes + n):
		return rankSmall
	}
	return rankHeavyTenant
}

// tally is the bytes that each key has. It keeps nothing for a key without any.
type tally[K comparable] map[K]int

func (t tally[K]) add(key K, bytes int) {
	t[key] += bytes
	if t[key] == 0 {
		delete(t, key)
	}
}

package listenerbudget

import "github.com/wpd-io/wpd/fragment"

// A request may keep its bytes for long, for example while it waits for its quota or for the bucket. A fair order of
// the waiters does not help then, because nothing is given back. So the end of a pool is a reserve, of which an owner
// may use the less, the more it already has.

// Owner says on whose behalf a Hold takes its bytes.
type Owner struct {
	Tenant string // for example a token, as auth.Call.Tenant names it
	// Flow and Log together name a flow within the tenant. One of them is enough.
	Flow string // for example a log's name
	Log  fragment.LogID
	// Journal says that the bytes come back without the bucket, as those of an append to a journal log do. A tenant's
	// journal logs count as another tenant, so no number of its logs that wait for the bucket keeps them out.
	// It matters only near the reserves, so a caller need not find it out until the pool is Crowded.
	Journal bool
}

// tenant returns the Owner that stands for all flows of o's tenant.
func (o Owner) tenant() Owner { return Owner{Tenant: o.Tenant, Journal: o.Journal} }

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
	case !h.owned || p.tenants[h.owner.tenant()] <= light:
		return rankLight
	case p.flows[h.owner] > light:
		return rankHeavyFlow
	case p.small(h.bytes + n):
		return rankSmall
	}
	return rankHeavyTenant
}

// tally is the bytes that each owner has. It keeps nothing for an owner without any.
type tally map[Owner]int

func (t tally) add(o Owner, bytes int) {
	t[o] += bytes
	if t[o] == 0 {
		delete(t, o)
	}
}

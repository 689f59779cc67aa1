package segment

import (
	"context"
	"sync"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
)

// listedMax is how many keys one request of a listing returns on most stores.
const listedMax = 1000

// FindEnd first probes so many objects at this distance, which covers the fragments between two cuts. A listing takes
// longer with each key, and its pages come one after the other.
const (
	endProbes        = 15
	endProbeDistance = 256
)

// End is how far a chain reached at some moment.
type End struct {
	// Durable is a number up to which all objects were durable.
	Durable uint64
	// Last is the head of the highest object; zero if there is none, or it is damaged or foreign.
	Last fragment.Head
}

// FindEnd searches for the end of a chain after its cuts, and writes nothing.
func FindEnd(ctx context.Context, store Store, c Chain, cuts []fragment.Cut) (End, error) {
	c = c.valid()
	near, err := lastProbed(ctx, store, c, cutsEnd(cuts))
	if err != nil {
		return End{}, err
	}
	last, err := lastObject(ctx, store, c, near)
	if err != nil || last == 0 {
		return End{}, err
	}
	head, err := readHead(ctx, store, c, last)
	if errs.Damaged(err) { // the sealer judges that
		return End{}, nil
	}
	if err != nil {
		return End{}, err
	}
	return End{Durable: last - min(last, c.Window), Last: head}, nil
}

// lastProbed probes objects at a fixed distance after from. It returns one that exists, or from, whose next probe is
// missing. It does not wait for the other answers, because the slowest of many takes long.
func lastProbed(ctx context.Context, store Store, c Chain, from uint64) (uint64, error) {
	type answer struct {
		n     uint64
		there bool
		err   error
	}
	ctx, cancel := context.WithCancel(ctx)
	var probing sync.WaitGroup
	defer probing.Wait()
	defer cancel()
	answers := make(chan answer, endProbes)
	last := from + endProbes*endProbeDistance
	for n := from + endProbeDistance; n <= last; n += endProbeDistance {
		probing.Go(func() {
			there, err := exists(ctx, store, c, n)
			answers <- answer{n, there, err}
		})
	}
	highest := from
	missing := map[uint64]bool{last + endProbeDistance: true}
	for !missing[highest+endProbeDistance] {
		a := <-answers
		switch {
		case a.err != nil:
			return 0, a.err
		case a.there:
			highest = max(highest, a.n)
		default:
			missing[a.n] = true
		}
	}
	return highest, nil
}

// listEnd is gallop with listings.
func listEnd(ctx context.Context, store Store, c Chain, from uint64) (uint64, error) {
	last, err := lastObject(ctx, store, c, from)
	if err != nil || last < from+c.Window {
		return from, err
	}
	return last - c.Window + 1, nil
}

// lastObject returns the number of the highest object from a number on; 0 if there is none. It lists
// one page. If the chain is longer, it gallops to near the end and lists the rest.
func lastObject(ctx context.Context, store Store, c Chain, from uint64) (uint64, error) {
	last, listed, err := listPage(ctx, store, c, from)
	if err != nil || listed < listedMax {
		return last, err
	}
	near, err := gallop(ctx, store, c, max(last, from))
	if err != nil {
		return 0, err
	}
	later, _, err := listPage(ctx, store, c, near)
	return max(last, later), err
}

func listPage(ctx context.Context, store Store, c Chain, from uint64) (last uint64, listed int, _ error) {
	for key, err := range store.List(ctx, fragment.ChainPrefix(c.Epoch), fragment.ChainKey(c.Epoch, from-1)) {
		if err != nil {
			return 0, 0, err
		}
		if _, n, err := fragment.ParseChainKey(key); err == nil {
			last = n
		}
		listed++
		if listed == listedMax {
			break
		}
	}
	return last, listed, nil
}

package sim

import (
	"errors"
	"fmt"
	"io/fs"
	"time"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/checkpoint"
)

// store has the store do badly to some nodes, or to all.
func (d dice) store() fault {
	kinds := []struct {
		name  string
		fault blobtest.Fault
	}{
		{"refuses", blobtest.Fault{Before: blobtest.ErrFault}},
		{"throttles", blobtest.Fault{Before: &blobstore.ThrottledError{Err: blobtest.ErrFault}}},
		{"loses-replies", blobtest.Fault{After: blobtest.ErrFault}},
		{"delays", blobtest.Fault{Delay: 100*time.Millisecond + d.under(4*time.Second)}},
		{"hangs", blobtest.Fault{Hang: true}},
		// What it says is there already is what it has just stored.
		{"tells-conflicts", blobtest.Fault{Kind: blobtest.Create, After: fs.ErrExist}},
	}
	k := kinds[d.IntN(len(kinds))]
	one := 1 + d.IntN(3) // in so many calls is hit
	k.fault.Match = func(op blobtest.Op) bool { return op.N%one == 0 }
	if creates := d.IntN(2) == 0; creates && k.fault.Kind == blobtest.Any {
		k.fault.Kind = blobtest.Create
	}
	some := d.pick()
	if d.IntN(3) == 0 {
		some = d.Perm(d.nodes)
	}
	return d.rules("store-"+k.name, fmt.Sprintf("one in %d, %v", one, k.fault.Kind), k.fault, some)
}

// denial has the store deny one kind of request to all nodes, as a wrong bucket policy does.
func (d dice) denial() fault {
	kind := []blobtest.Kind{blobtest.Create, blobtest.Read, blobtest.List}[d.IntN(3)]
	return d.rules("store-denies-"+string(kind), "", blobtest.Fault{Kind: kind, Before: fs.ErrPermission}, d.Perm(d.nodes))
}

// noBucket has the store say for a while that there is no such bucket.
func (d dice) noBucket() fault {
	return d.rules("no-bucket", "", blobtest.Fault{Before: errNoBucket}, d.Perm(d.nodes))
}

var errNoBucket = errors.New("the bucket does not exist")

// lateCreates holds creates of a node back, which land when others may have taken
// its logs over.
func (d dice) lateCreates() fault {
	f := blobtest.Fault{Kind: blobtest.Create, Prefix: "chains/", Late: true, Count: 1 + d.IntN(4)}
	return d.rules("late-create", fmt.Sprintf("%d of them", f.Count), f, []int{d.IntN(d.nodes)})
}

// latePacks holds back creates of packs or checkpoints. They land when their retries may have
// been collected already.
func (d dice) latePacks() fault {
	prefix := []string{fragment.PacksPrefix(), checkpoint.Prefix, checkpoint.PartsPrefix}[d.IntN(3)]
	f := blobtest.Fault{Kind: blobtest.Create, Prefix: prefix, Late: true, Count: 1 + d.IntN(4)}
	return d.rules("late-pack-or-checkpoint", fmt.Sprintf("%d under %s", f.Count, prefix), f, d.pick())
}

// stalledCycle stops the cycles of some nodes in the middle of a compaction or a collection,
// while those of the others go on.
func (d dice) stalledCycle() fault {
	f := []blobtest.Fault{{Kind: blobtest.Delete}, {Kind: blobtest.Create, Prefix: fragment.PacksPrefix()}}[d.IntN(2)]
	f.Hang = true
	return d.rules("stalled-cycle", fmt.Sprintf("at a %v", f.Kind), f, d.pick())
}

// rules has a fault of the store hit some nodes.
func (d dice) rules(kind, what string, f blobtest.Fault, nodes []int) fault {
	x := fault{kind: kind}
	for _, i := range nodes {
		x.parts = append(x.parts, "store of "+name(i))
	}
	x.what = fmt.Sprintf("%v %s", x.parts, what)
	var rules []*blobtest.Rule
	x.begin = func(w *world) {
		for _, i := range nodes {
			rules = append(rules, w.Node(i).Faults.Add(f))
		}
	}
	x.end = func(*world) (hits int) {
		for _, r := range rules {
			r.Remove()
			r.Release()
			hits += r.Hits()
		}
		return hits
	}
	return x
}

package sim

import (
	"fmt"
	"time"

	"github.com/wpd-io/wpd/testcluster"
)

// way is from one host to another.
type way struct{ from, to string }

// name is what the network calls node i.
func name(i int) string { return fmt.Sprintf("n%d", i+1) }

// between returns the ways between hosts of a and of b, both ways.
func between(a, b []string) (all []way) {
	for _, x := range a {
		for _, y := range b {
			all = append(all, way{x, y}, way{y, x})
		}
	}
	return all
}

// split draws two groups of nodes.
func (d dice) split() (a, b []string) {
	some := make(map[int]bool)
	for _, i := range d.pick() {
		some[i] = true
	}
	for i := range d.nodes {
		if some[i] {
			a = append(a, name(i))
		} else {
			b = append(b, name(i))
		}
	}
	return a, b
}

func (d dice) disconnection() testcluster.Link {
	return testcluster.Link{Cut: []testcluster.Cutting{testcluster.Stalled, testcluster.Stalled, testcluster.Broken}[d.IntN(3)]}
}

// links makes links such as they should not be.
func links(kind, what string, rule testcluster.Link, ways []way) fault {
	f := fault{kind: kind, what: what}
	for _, x := range ways {
		f.parts = append(f.parts, x.from+">"+x.to)
	}
	before := make([]testcluster.Counts, len(ways))
	f.begin = func(w *world) {
		for i, x := range ways {
			before[i] = w.Net.Counts(x.from, x.to)
			w.Net.Set(x.from, x.to, rule)
		}
	}
	f.end = func(w *world) (hits int) {
		for i, x := range ways {
			c := w.Net.Counts(x.from, x.to).Since(before[i])
			if hits += c.Hit(); rule.Delay > 0 {
				hits += c.Packets + c.Requests
			}
			w.Net.Mend(x.from, x.to)
		}
		return hits
	}
	return f
}

// partition parts the nodes in two.
func (d dice) partition() fault {
	a, b := d.split()
	rule := d.disconnection()
	return links("partition", fmt.Sprintf("%v | %v, %v", a, b, rule.Cut), rule, between(a, b))
}

// oneWay has some nodes not hear the others.
func (d dice) oneWay() fault {
	a, b := d.split()
	var ways []way
	for _, x := range a {
		for _, y := range b {
			ways = append(ways, way{x, y})
		}
	}
	rule := d.disconnection()
	return links("one-way", fmt.Sprintf("%v -> %v, %v", a, b, rule.Cut), rule, ways)
}

// triangle has two nodes not hear each other, while all others hear both.
func (d dice) triangle() fault {
	two := d.Perm(d.nodes)[:2]
	a, b := name(two[0]), name(two[1])
	rule := d.disconnection()
	return links("triangle", fmt.Sprintf("%s | %s, %v", a, b, rule.Cut), rule, between([]string{a}, []string{b}))
}

// noStore has a node not reach the store, or not hear its answers.
func (d dice) noStore() fault {
	i := name(d.IntN(d.nodes))
	ways, rule := between([]string{i}, []string{testcluster.StoreHost}), d.disconnection()
	if d.IntN(3) == 0 {
		ways = ways[1:] // of the answers
	}
	return links("cut-from-store", fmt.Sprintf("%v, %v", ways, rule.Cut), rule, ways)
}

// noClients has the clients not reach some nodes.
func (d dice) noClients() fault {
	some, _ := d.split()
	rule := d.disconnection()
	return links("cut-from-clients", fmt.Sprintf("%v, %v", some, rule.Cut), rule, between(some, []string{testcluster.ClientHost}))
}

// badLinks has everything between some nodes come late, and packets not at all,
// twice, or in another order.
func (d dice) badLinks() fault {
	a, b := d.split()
	rule := testcluster.Link{
		Delay: time.Millisecond + d.under(50*time.Millisecond), Jitter: d.under(200 * time.Millisecond),
		Drop: d.Float64() / 2, Duplicate: d.Float64() / 2, Reorder: d.Float64() / 2,
	}
	return links("bad-links", fmt.Sprintf("%v | %v, %+v", a, b, rule), rule, between(a, b))
}

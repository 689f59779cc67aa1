package chaos

import (
	"math"
	"net/http"
	"slices"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/testcluster/tamper"
)

// happen has faults begin, one soon after the other and in any order, until
// enough of each have taken effect.
func (c *chaos) happen(want map[string]int) {
	c.Helper()
	begin := map[string]func(){
		"kill": c.kills, "pause beyond the lease": c.pauses, "outage": c.outage,
		"death of all": c.death, "late create": c.lateCreate, "late create behind a seal": c.lateCreate,
		"kill of a client": c.killClient,
	}
	for name, s := range c.sicknesses() {
		begin[name] = func() { c.sicken(name, s) }
	}
	for fewest := math.MaxInt; ; {
		var missing []string // each as often as it is
		for name, n := range want {
			missing = append(missing, slices.Repeat([]string{name}, max(0, n-c.faults[name]))...)
		}
		if len(missing) < fewest {
			fewest = len(missing)
			c.late = time.Now().Add(chaosStallMax)
		}
		if len(missing) == 0 {
			return
		}
		slices.Sort(missing)
		name := missing[c.rnd.IntN(len(missing))]
		c.note(name)
		begin[name]()
		c.pass(c.draw(0, 2*leaseTTL))
	}
}

// victims are some of the nodes that serve, often one that writes a log. There is
// always one: otherwise time passes first.
func (c *chaos) victims(most int) []int {
	serving := c.serving()
	for ; len(serving) == 0; serving = c.serving() {
		c.pass(leaseTTL / 10)
	}
	c.rnd.Shuffle(len(serving), func(i, j int) { serving[i], serving[j] = serving[j], serving[i] })
	writer := c.tryWriter(c.users[c.rnd.IntN(len(c.users))].log)
	if k := slices.Index(serving, writer); k >= 0 && c.rnd.IntN(2) == 0 {
		serving[0], serving[k] = serving[k], serving[0]
	}
	return serving[:min(len(serving), most)]
}

// kills kills one node or two.
func (c *chaos) kills() { c.killFor(2*leaseTTL, c.victims(1+c.rnd.IntN(2))...) }

// killFor kills nodes, and starts each again at a time of its own.
func (c *chaos) killFor(most time.Duration, which ...int) {
	c.kill(which...)
	c.fault("kill", len(which))
	c.revive(most, which...)
}

// death kills all nodes, so that none runs, not even one that had only begun to.
func (c *chaos) death() {
	for len(c.serving()) == 0 || slices.ContainsFunc(c.nodes, func(x *clusterNode) bool { return x.paused }) {
		c.pass(leaseTTL / 10) // a pause is to last
	}
	which := c.up()
	for _, i := range which {
		c.nodes[i].end()
	}
	c.fault("death of all", 1)
	c.revive(leaseTTL, which...)
}

// revive starts nodes, each at a time of its own.
func (c *chaos) revive(within time.Duration, which ...int) {
	for _, i := range which {
		c.in(c.draw(0, within), func() { c.launch(i) })
	}
}

// pauses stops a node for longer than its lease lasts.
func (c *chaos) pauses() { c.pauseFor(c.victims(1)[0], c.draw(leaseTTL+leaseTTL/4, 3*leaseTTL)) }

func (c *chaos) pauseFor(i int, d time.Duration) {
	c.pause(i)
	start := time.Now()
	c.in(d, func() {
		require.Greater(c, time.Since(start), leaseTTL)
		c.resume(i) // it looks whether it was stopped all the time
		c.fault("pause beyond the lease", 1)
	})
}

// outage is one of the store, for all nodes.
func (c *chaos) outage() {
	rules := c.store.fail([]tamper.Fault{
		{Do: tamper.Refuse}, {Do: tamper.Cut}, {Do: tamper.Hang}, {Do: tamper.Drop, Kind: tamper.Create},
	}[c.rnd.IntN(4)])
	var over func()
	over = func() {
		hits := 0
		for _, r := range rules {
			hits += r.Count().Hits
		}
		if hits == 0 { // no request has met the outage yet
			c.in(100*time.Millisecond, over)
			return
		}
		for _, r := range rules {
			r.Remove()
			r.Release()
		}
		c.fault("outage", 1)
	}
	c.in(c.draw(leaseTTL/2, 2*leaseTTL), over)
}

// lateCreate holds fragments of a node back on their way to the store, kills or
// stops it, and lets them land when others may have taken over.
func (c *chaos) lateCreate() {
	i := c.victims(1)[0]
	var late []string
	// A hedged request usually overtakes one that is held, so one fault in four holds them all.
	rule := c.store.ways[i].Add(tamper.Fault{Do: tamper.Late, Kind: tamper.Create, Key: "/chains/", Count: c.rnd.IntN(4),
		Match: func(r *http.Request) bool {
			late = append(late, r.URL.Path)
			return true
		}})
	c.in(c.draw(leaseTTL/5, leaseTTL/2), func() {
		if slices.Contains(c.serving(), i) {
			if c.rnd.IntN(2) == 0 {
				c.killFor(4*leaseTTL, i)
			} else {
				c.pauseFor(i, c.draw(leaseTTL+leaseTTL/4, 4*leaseTTL))
			}
		}
		c.in(c.draw(leaseTTL, 3*leaseTTL), func() {
			rule.Remove()
			rule.Release()
			c.fault("late create", rule.Count().Hits)
			c.fault("late create behind a seal", c.store.behindSeals(late))
		})
	})
}

// killClient kills a client, which has a next life at once.
func (c *chaos) killClient() {
	x := c.users[c.rnd.IntN(len(c.users))]
	x.kill()
	c.fault("kill of a client", 1)
	x.start()
}

package chaos

import (
	"slices"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/kafkaload"
)

// liveWithin bounds how long a sick node may hold up the clients. It includes the end of the
// faults that began earlier, which takes up to eight leases, and leaves room for a busy machine.
const liveWithin = waitMax

// sicknesses returns the lasting faults of a node, by name.
func (c *chaos) sicknesses() map[string]sickness {
	all := map[string]sickness{
		"silent node":  c.silence,
		"starved node": c.starve,
		"cut bucket":   c.store.cut,
		"slow bucket":  c.store.slow,
	}
	if c.disks != nil {
		all["hung disk"] = func(i int) func() int { return c.disks.hang(c.nodes[i].dir) }
	}
	return all
}

// sicken makes the writer of a log sick, and checks liveness. Earlier faults run out and no new
// one begins, so a majority is soon well. The others must then take the node's logs, and every client
// must be served, while the node is still sick. Its recovery overlaps with later faults.
func (c *chaos) sicken(name string, begin sickness) {
	c.Helper()
	if c.sick {
		return // the last one is not counted yet, and happen will draw again
	}
	i := -1
	c.passUntil("a writer to make sick", func() bool {
		i = c.tryWriter(c.log([]string{"a", "b"}[c.rnd.IntN(2)])) // these always need the bucket
		return slices.Contains(c.serving(), i)
	})
	c.sick = true
	heal := begin(i)
	began := time.Now()
	about := ", beside " + c.nodes[i].name + " with the fault " + name

	c.passUntilOthersWrite(i, about)
	moved := time.Since(began)
	c.passUntilServed(about)
	require.Less(c, time.Since(began), liveWithin, "the time until all clients were served"+about)
	c.Logf("%s had lost its logs after %v, and all clients were served after %v", c.nodes[i].name, moved, time.Since(began))

	c.in(c.draw(0, leaseTTL), func() {
		c.fault(name, min(heal(), 1))
		c.sick = false
	})
}

// passUntilOthersWrite lets time pass until no log is left with the sick node, and logs what it waits for.
func (c *chaos) passUntilOthersWrite(sick int, about string) {
	c.Helper()
	probe := c.newWriterProbe()
	defer probe.close()
	var said string
	c.passUntil("other writers of all logs"+about, func() bool {
		err := probe.othersWrite(sick)
		if err != nil && err.Error() != said {
			said = err.Error()
			c.note(said)
		}
		return err == nil
	})
}

// passUntilServed lets time pass until every log has taken appends, and the Kafka clients have
// produced, consumed and committed.
func (c *chaos) passUntilServed(about string) {
	c.Helper()
	counters := make(map[string]func() int)
	for _, x := range c.users {
		counters["appends to "+x.log] = func() int { return c.ledgers[x.log].Entries(testcluster.Acknowledged) }
	}
	for _, what := range []string{kafkaload.Produced, kafkaload.Consumed, kafkaload.Commits, kafkaload.TxnCommitted} {
		counters[what] = func() int { return c.kafkaLoad.Count(what) }
	}
	before := make(map[string]int)
	for what, count := range counters {
		before[what] = count()
	}
	for what, count := range counters {
		c.passUntil("more "+what+about, func() bool { return count() > before[what] })
	}
}

// passUntil is like await, but does what becomes due in the meantime.
func (c *chaos) passUntil(what string, so func() bool) {
	c.Helper()
	for began := time.Now(); !so(); c.pass(leaseTTL / 10) {
		require.Less(c, time.Since(began), liveWithin, "waiting for "+what)
	}
}

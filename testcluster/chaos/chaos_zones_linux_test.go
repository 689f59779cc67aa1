package chaos

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/testcluster/kafkaload"
)

// TestChaosWithJournalBuckets has three directories as journal buckets. Between random faults, all nodes die
// together with one of those: first it returns, and then it is empty.
func TestChaosWithJournalBuckets(t *testing.T) {
	testenv.FullOnly(t, "faults on real processes, in real time")
	var zones []string
	c := newChaos(t, func(cl *cluster) {
		var urls []string
		for _, name := range []string{"zone1", "zone2", "zone3"} {
			zone := filepath.Join(cl.dir, name)
			zones = append(zones, zone)
			urls = append(urls, connect.FileURL(zone))
		}
		cl.more = []string{"--journal-buckets", strings.Join(urls, ",")}
		// A journal bucket admits only nodes that reach the main bucket at one endpoint.
		url := cl.seen(0)
		cl.seen = func(int) string { return url }
	})
	c.underLoad(func(*kafkaload.Running) {
		c.happen(map[string]int{"kill": 2, "pause beyond the lease": 1, "outage": 1})
		c.dieWithLostZone(zones[c.rnd.IntN(len(zones))])
		c.happen(map[string]int{"kill": 3, "pause beyond the lease": 2, "kill of a client": 1})
		c.dieWithEmptiedZone(zones[c.rnd.IntN(len(zones))])
	})
	c.audit()
	require.Positive(t, c.store.recovered(), "chains that got entries from journal buckets")

	c.stop(0)
	c.start(0) // a start sweeps what a killed sealer has left
	for _, zone := range zones {
		c.await("the sweep of "+zone, func() bool { return !slices.ContainsFunc(c.fencedChains(zone), hasMarker(zone)) })
	}
}

// dieWithLostZone makes a directory unusable while all nodes are dead. They must serve without it.
func (c *chaos) dieWithLostZone(zone string) {
	c.dieWith("lost zone", func() {
		require.NoError(c, os.Rename(zone, zone+".lost"))
		require.NoError(c, os.Symlink(zone, zone)) // a node would create a missing directory, and refuse a file
	})
	require.Contains(c, c.nodes[0].life.said(), "starts without one of its journal buckets")
	// A node must not find the place free, and take it for a new member.
	c.whileStopped(func() {
		require.NoError(c, os.Remove(zone))
		require.NoError(c, os.Rename(zone+".lost", zone))
	})
}

func (c *chaos) dieWithEmptiedZone(zone string) {
	c.dieWith("emptied zone", func() { require.NoError(c, os.RemoveAll(zone)) })
	require.FileExists(c, filepath.Join(zone, "member.json"))
}

// dieWith lets the earlier faults end, kills all nodes, calls lose, and waits until all clients are served again.
func (c *chaos) dieWith(name string, lose func()) {
	c.passUntil("the end of the earlier faults", func() bool { return len(c.dues) == 0 && len(c.serving()) == len(c.nodes) })
	c.passUntilServed(", before the " + name)
	c.note("death of all, " + name)
	c.death() // the nodes start again only while time passes
	lose()
	c.passUntil("all nodes to serve", func() bool { return len(c.serving()) == len(c.nodes) })
	c.passUntilServed(", after the " + name)
	c.fault(name, 1)
}

// whileStopped calls f while no node runs.
func (c *chaos) whileStopped(f func()) {
	up := c.up()
	for _, i := range up {
		c.pause(i)
	}
	f()
	for _, i := range up {
		c.resume(i)
	}
}

// fencedChains returns the names of the chains that a sealer has fenced in a directory.
func (c *chaos) fencedChains(zone string) (chains []string) {
	stops, err := filepath.Glob(filepath.Join(zone, "slots", "*", "stop"))
	require.NoError(c, err)
	for _, path := range stops {
		chains = append(chains, filepath.Base(filepath.Dir(path)))
	}
	return chains
}

func hasMarker(zone string) func(chain string) bool {
	return func(chain string) bool {
		_, err := os.Stat(filepath.Join(zone, "open", chain))
		return err == nil
	}
}

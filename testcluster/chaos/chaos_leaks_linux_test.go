package chaos

// growths are what a node may not need more and more of, and by how much it may differ
// all the same between two looks. What leaks with every append is thousands.
var growths = map[string]float64{
	"go_goroutines":                 48,
	"process_open_fds":              48,
	"process_resident_memory_bytes": 48 << 20,
}

// usageEntries are acknowledged between two looks.
const usageEntries = 4000

// uses is what each node uses, by metric.
func (cl *cluster) uses() (all []map[string]float64) {
	for i := range cl.nodes {
		m := make(map[string]float64)
		for name := range growths {
			m[name] = cl.metric(i, name)
		}
		all = append(all, m)
	}
	return all
}

// steady waits until the nodes need no more for some thousand entries than for as many
// before: caches fill and connections come after a start, but that ends.
func (c *chaos) steady() {
	c.Helper()
	c.acked(usageEntries)
	before := c.uses()
	c.await("nodes to need no more and more", func() bool {
		c.acked(usageEntries)
		now, grows := c.uses(), false
		for i, m := range now {
			c.Logf("%s used %v, and uses %v", c.nodes[i].name, before[i], m)
			for name, most := range growths {
				grows = grows || m[name] > before[i][name]+most
			}
		}
		before = now
		return !grows
	})
}

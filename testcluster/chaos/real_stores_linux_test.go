package chaos

import (
	"testing"

	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/testcluster/stores"
)

// TestWeatherStores kills nodes of clusters whose buckets are on real object
// stores.
func TestWeatherStores(t *testing.T) {
	testenv.FullOnly(t, "faults on real processes, in real time")
	stores.Each(t, func(t *testing.T, server *stores.Server) {
		cl := newCluster(t, 3, func(cl *cluster) { cl.bucket, cl.enough = server.URL(t), 3000 })
		cl.runScenario(t, "kill the writer and then all", map[string]int{"kill": 4}, func(sc *scenario) {
			sc.killAndGoOn(sc.log("a"), sc.writer(sc.log("a")))
			all := sc.up()
			sc.kill(all...)
			sc.fault("kill", len(all))
			sc.start(all...)
			sc.acked(someEntries)
		})
	})
}

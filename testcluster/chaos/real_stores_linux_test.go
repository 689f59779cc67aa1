package chaos

import (
	"testing"

	"github.com/wpd-io/wpd/internal/testlevel"
	"github.com/wpd-io/wpd/testcluster/stores"
)

// TestWeatherStores kills nodes of clusters whose buckets are on real object
// stores.
func TestWeatherStores(t *testing.T) {
	testlevel.FullOnly(t, "faults on real processes, in real time")
	stores.Each(t, func(t *testing.T, server *stores.Server) {
		s := newSky(t, 3, func(s *sky) { s.bucket, s.enough = server.URL(t), 3000 })
		s.weather(t, "kill the writer and then all", map[string]int{"kill": 4}, func(w *storm) {
			w.killAndGoOn(w.log("a"), w.writer(w.log("a")))
			all := w.up()
			w.kill(all...)
			w.fault("kill", len(all))
			w.start(all...)
			w.acked(stormSome)
		})
	})
}

package chaos

import (
	"cmp"
	"net/http"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/testcluster/tamper"
)

// heldMost is how many creates a proxy holds back. A load that waits for their
// acknowledgements may have no more to send.
const heldMost = 2

// requestTakes makes the store one with latency: fragments are fewer and larger.
const requestTakes = 20 * time.Millisecond

// TestWeatherStore holds creates of a writer back in a proxy in front of the
// store, and lets them land after the take-over, the last one first.
func TestWeatherStore(t *testing.T) {
	testenv.FullOnly(t, "faults on real processes, in real time")
	store := newMemoryStore(t)
	proxies := make(map[int]*storeProxy) // by the node behind it
	cl := newCluster(t, 3, func(cl *cluster) {
		cl.bucket, cl.more = store.url, []string{"--window", strconv.Itoa(heldMost)}
		cl.seen = func(i int) string {
			p, url := store.addWay()
			proxies[i] = newStoreProxy(p, store)
			return url
		}
	})
	cl.runScenario(t, "late creates of one that was killed", map[string]int{"late create": heldMost, "kill": 1}, func(sc *scenario) {
		log := sc.log("a")
		writer := sc.writer(log)
		held := proxies[writer].holdAndWait(sc, log)
		sc.kill(writer)
		sc.fault("kill", 1)
		sc.awaitOther(log, writer)
		sc.ackedTo(log, someEntries)
		proxies[writer].release(sc, held)
		sc.start(writer)
		sc.whole()
		sc.ackedTo(log, someEntries)
	})
	cl.runScenario(t, "late creates of one that was stopped", map[string]int{"late create": heldMost, "stop": 1}, func(sc *scenario) {
		log := sc.log("a")
		writer := sc.writer(log)
		held := proxies[writer].holdAndWait(sc, log)
		sc.pause(writer)
		sc.awaitOther(log, writer)
		sc.ackedTo(log, someEntries)
		proxies[writer].release(sc, held)
		sc.resume(writer)
		sc.fault("stop", 1)
		sc.ackedTo(log, someEntries)
		sc.whole()
	})
}

// storeProxy is the way of one node to the store. It can hold creates of
// fragments back, which land when they are released, whatever has become of the
// node meanwhile.
type storeProxy struct {
	*tamper.Proxy
	store   *chaosStore
	holding atomic.Bool
	// newest is the last fragment that was sent before the hold. Only later ones are held: an earlier
	// one is a hedge, whose first request lands anyway. The proxy's lock guards it.
	newest string
}

// heldCreate is a create that is held back, with all its repetitions.
type heldCreate struct {
	path string // set before the rule's first hit
	rule *tamper.Rule
}

const chainsPath = "/wpd/chains/"

func newStoreProxy(way *tamper.Proxy, store *chaosStore) *storeProxy {
	p := &storeProxy{Proxy: way, store: store}
	p.SetLine(tamper.Line{Latency: requestTakes})
	p.Add(tamper.Fault{Kind: tamper.Create, Key: chainsPath, Match: func(r *http.Request) bool {
		if !p.holding.Load() {
			p.newest = max(p.newest, r.URL.Path)
		}
		return false
	}})
	return p
}

// holdOne holds the first new fragment that no earlier rule has taken.
func (p *storeProxy) holdOne() *heldCreate {
	h := new(heldCreate)
	h.rule = p.Add(tamper.Fault{Do: tamper.Late, Kind: tamper.Create, Key: chainsPath, Match: func(r *http.Request) bool {
		if h.path == "" && r.URL.Path > p.newest {
			h.path = r.URL.Path
		}
		return h.path == r.URL.Path
	}})
	return h
}

// holdAndWait holds the next creates back, and waits until they are there. It
// goes on appending to a log meanwhile: what the load has sent may be waiting for
// the first of them.
func (p *storeProxy) holdAndWait(sc *scenario, log string) (held []*heldCreate) {
	sc.Helper()
	drop := sc.drip(log)
	for range heldMost {
		held = append(held, p.holdOne())
	}
	p.holding.Store(true)
	sc.await("creates to be held back", func() bool {
		drop()
		return !slices.ContainsFunc(held, func(h *heldCreate) bool { return h.rule.Count().Hits == 0 })
	})
	return held
}

// release lets the creates land, the last one first. The take-over has put its
// seal where the first would be; those beyond find their places free, and count
// for nothing.
func (p *storeProxy) release(sc *scenario, held []*heldCreate) {
	sc.Helper()
	slices.SortFunc(held, func(a, b *heldCreate) int { return cmp.Compare(a.path, b.path) })
	first := held[0]
	seal, err := http.Head("http://" + p.store.addr + first.path)
	require.NoError(sc, err)
	require.NoError(sc, seal.Body.Close())
	require.Equal(sc, http.StatusOK, seal.StatusCode, "the seal at %s", first.path)
	for i, h := range slices.Backward(held) {
		h.rule.Remove()
		h.rule.Release()
		stored := 1
		if h == first {
			stored = 0
		}
		require.Equal(sc, stored, h.rule.Count().Applied, "create %d of those held back, %s", i, h.path)
	}
	p.holding.Store(false)
	sc.fault("late create", len(held))
}

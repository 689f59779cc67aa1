package chaos

import (
	"errors"
	"flag"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/testcluster/stores"
	"github.com/wpd-io/wpd/testcluster/tamper"
)

// outageLasts is how long the stores of TestOutage are slow, full or gone. For the
// black hole of five minutes:
//
//	go test -run '^TestOutage$' -v ./testcluster/chaos -machines -outage 5m -outages 'black hole'
var (
	outageLasts = flag.Duration("outage", 20*time.Second, "how long the stores of TestOutage are out")
	outageNames = flag.String("outages", "", "part of the names of those that TestOutage tries; empty: all")
	outageTurn  = flag.Int("outage-turn", 0, "each is tried on the store that comes so many places later; 0, 1 and 2 try all on all")
)

// takesAtOnce is how many requests one of the stores takes at a time.
const takesAtOnce = 2

// outages is what happens to stores, each to one of its own and with the node that
// works on it.
func outages() []*outage {
	refuse := func(status int, code string, kind tamper.Kind) tamper.Fault {
		return tamper.Fault{Do: tamper.Refuse, Status: status, Code: code, Kind: kind}
	}
	return []*outage{
		{name: "unreachable", on: stores.Azure, fault: tamper.Fault{Do: tamper.Cut}},
		{name: "half throttled", on: stores.GCS, fault: tamper.Fault{Do: tamper.Refuse, Status: http.StatusServiceUnavailable, Chance: 0.5}, goesOn: true},
		// Without hedges: they have their own budget instead of a place in a round, so refusedEarlyMax does not cover them.
		{name: "two at a time", on: stores.S3, fault: tamper.Fault{Do: tamper.Refuse, Status: http.StatusServiceUnavailable, Kind: tamper.Create, Above: takesAtOnce}, goesOn: true, line: tamper.Line{Latency: 700 * time.Millisecond}, flood: 1, flags: []string{"--hedge-percent", "0"}},
		{name: "1 MB/s", on: stores.S3, line: tamper.Line{BytesPerSecond: 1 << 20}, goesOn: true, flood: 1},
		{name: "black hole", on: stores.S3, fault: tamper.Fault{Do: tamper.Hang}, flood: 3},
		{name: "credentials expired", on: stores.S3, fault: refuse(http.StatusBadRequest, "ExpiredToken", tamper.Any)},
		{name: "bucket deleted", on: stores.S3, away: true},
		{name: "creates denied", on: stores.GCS, fault: refuse(http.StatusForbidden, "", tamper.Create)},
		{name: "reads denied", on: stores.Azure, fault: refuse(http.StatusForbidden, "", tamper.Read), goesOn: true, flags: []string{"--cache", "0"}, unread: true},
		{name: "reads denied by GCS", on: stores.GCS, fault: refuse(http.StatusForbidden, "", tamper.Read), goesOn: true, flags: []string{"--cache", "0"}, unread: true},
	}
}

// TestOutage makes stores slow, full or unreachable, all at the same time. Each has one node,
// with 512 MiB of memory and more to write than it can hold. The node acknowledges only what is
// durable. An appending client waits, and is then told when to retry. Cached entries stay
// readable. When the store is back, the appends go on by themselves, in order and without duplicates.
func TestOutage(t *testing.T) {
	needsMachines(t)
	servers := stores.StartAll(t)
	binary := clitest.Built(t)
	var all []*outage
	for _, o := range outages() {
		if !o.away { // which takes the server's directory away, and only that of S3 has one
			o.on = stores.Kinds[(slices.Index(stores.Kinds, o.on)+*outageTurn)%len(stores.Kinds)]
		}
		if server := servers[o.on]; server != nil && strings.Contains(o.name, *outageNames) {
			o.open(t, server, binary)
			all = append(all, o)
		}
	}
	require.NotEmpty(t, all)
	together := func(what string, do func(o *outage) error) {
		t.Helper()
		began := time.Now()
		var wg sync.WaitGroup
		errs := make([]error, len(all))
		for i, o := range all {
			wg.Go(func() {
				if err := do(o); err != nil {
					errs[i] = fmt.Errorf("%s: %w", o.name, err)
				}
			})
		}
		wg.Wait()
		t.Logf("%s: %v", what, time.Since(began).Round(time.Millisecond))
		if err := errors.Join(errs...); err != nil {
			for i, o := range all {
				if said := o.node.said(); errs[i] != nil {
					t.Logf("%s, the node says:\n%s", o.name, said[max(0, len(said)-4000):])
				}
			}
			t.Fatalf("%s: %v", what, err)
		}
	}
	together("all is well", (*outage).warm)
	together("the stores are out, and come back", (*outage).endure)
	for _, o := range all {
		t.Log(o.report())
	}
	together("what is there", (*outage).audit)
}

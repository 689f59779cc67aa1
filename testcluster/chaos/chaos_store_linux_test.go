package chaos

import (
	"context"
	"errors"
	"flag"
	"io/fs"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/drivers"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/testcluster/fakes3"
	"github.com/wpd-io/wpd/testcluster/stores"
	"github.com/wpd-io/wpd/testcluster/tamper"
)

var cloudFlag = flag.Bool("cloud", false, "put limited links and the model of S3 in front of the store of the chaos tests")

// With -cloud, each node's link to the store has this rate, in bytes a second, and this queue.
const (
	chaosLinkRate  = 5e6
	chaosLinkQueue = 1200 * time.Millisecond
)

// chaosWindow is how many creates of a chain are under way at most.
const chaosWindow = 8

// chaosStore is a bucket on an S3, and the way of each node to it.
type chaosStore struct {
	t         testing.TB
	addr, url string
	ways      []*tamper.Proxy // by node
	links     []*relay        // by node, in front of the ways; only with -cloud
}

// newChaosStore starts a versitygw, or, where there is none, an S3 in memory.
func newChaosStore(t *testing.T) *chaosStore {
	if stores.Installed(stores.S3) {
		server := stores.Start(t, stores.S3)
		server.Setenv(t)
		return &chaosStore{t: t, addr: server.Addr(), url: server.URL(t)}
	}
	t.Log("versitygw is not installed: the store is in memory")
	return newMemoryStore(t)
}

func newMemoryStore(t testing.TB) *chaosStore {
	server := httptest.NewServer(fakes3.New())
	t.Cleanup(func() {
		server.CloseClientConnections()
		server.Close()
	})
	fakes3.Setenv(t)
	addr := server.Listener.Addr().String()
	return &chaosStore{t: t, addr: addr, url: fakes3.URL(addr, "wpd")}
}

// way makes the way of the next node, on which requests take a while and some
// replies are lost, and returns the URL by it.
func (s *chaosStore) way(int) string {
	p, url := s.addWay()
	if *cloudFlag {
		p.ModelS3()
		link := startRelay(s.t, p.Addr())
		link.shape(chaosLinkRate, chaosLinkQueue)
		s.links = append(s.links, link)
		url = strings.ReplaceAll(url, p.Addr(), link.listener.Addr().String())
	} else {
		p.SetLine(tamper.Line{Latency: 5 * time.Millisecond, Jitter: 5 * time.Millisecond})
	}
	p.Add(tamper.Fault{Do: tamper.Drop, Kind: tamper.Create, Chance: 0.01, Name: "lost reply"})
	return url
}

// modelWay is like way, with only the latencies and faults of the model of S3.
func (s *chaosStore) modelWay(int) string {
	p, url := s.addWay()
	p.ModelS3()
	return url
}

func (s *chaosStore) addWay() (p *tamper.Proxy, url string) {
	p, err := tamper.Start(s.addr, nil)
	require.NoError(s.t, err)
	s.t.Cleanup(func() { _ = p.Close() }) // nothing depends on it
	s.ways = append(s.ways, p)
	return p, strings.ReplaceAll(s.url, s.addr, p.Addr())
}

// fail puts a fault on all ways.
func (s *chaosStore) fail(f tamper.Fault) (rules []*tamper.Rule) {
	for _, p := range s.ways {
		rules = append(rules, p.Add(f))
	}
	return rules
}

// calm ends all that happens on the ways.
func (s *chaosStore) calm() {
	for i, p := range s.ways {
		counts := p.Counts()
		s.t.Logf("between node %d and the store: %+v", i+1, counts)
		require.Positive(s.t, counts[tamper.Latency].Hits, "delayed requests")
		p.Clear()
	}
	var longest time.Duration
	for i, link := range s.links {
		up, down := link.up.longestWait(), link.down.longestWait()
		s.t.Logf("the longest waits in the queues of node %d's link: %v up, %v down", i+1, up, down)
		longest = max(longest, up, down)
		link.shape(0, 0)
	}
	if len(s.links) > 0 {
		require.Greater(s.t, longest, 50*time.Millisecond, "no link was ever full")
	}
}

// behindSeals counts those fragments, by the paths of their requests, whose place is
// that of their chain's seal, or behind it.
func (s *chaosStore) behindSeals(paths []string) (behind int) {
	ctx := context.Background() // it may be the last thing that a test does
	b, err := drivers.Open(ctx, s.url, blobstore.Options{})
	require.NoError(s.t, err)
	defer b.Close() //nolint:errcheck // it was only read
	for _, path := range paths {
		e, n, err := fragment.ParseChainKey(path[strings.Index(path, "chains/"):])
		require.NoError(s.t, err)
		for at := n; at > 0 && n-at <= chaosWindow; at-- {
			body, _, err := b.ReadRange(ctx, fragment.ChainKey(e, at), 0, 64<<20)
			if errors.Is(err, fs.ErrNotExist) {
				continue // behind the seal, others were never sent
			}
			require.NoError(s.t, err)
			f, err := fragment.Decode(body)
			require.NoError(s.t, err)
			if f.Head.Kind == fragment.KindSeal {
				behind++
				break
			}
		}
	}
	return behind
}

// keep copies the bucket into a directory, as a file:// bucket.
func (s *chaosStore) keep(dir string) {
	ctx := context.Background() // the test's is over
	from, err := drivers.Open(ctx, s.url, blobstore.Options{})
	require.NoError(s.t, err)
	defer from.Close() //nolint:errcheck // it was only read
	to, err := drivers.Open(ctx, connect.FileURL(dir), blobstore.Options{})
	require.NoError(s.t, err)
	defer to.Close() //nolint:errcheck // every create was checked
	for key, err := range from.List(ctx, "", "") {
		require.NoError(s.t, err)
		body, _, err := from.ReadRange(ctx, key, 0, 64<<20)
		if errors.Is(err, fs.ErrNotExist) {
			continue // the nodes still run, and have collected it
		}
		require.NoError(s.t, err)
		require.NoError(s.t, to.Create(ctx, key, body))
	}
}

//go:build !wpd_no_http

package node_test

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/internal/base/jobs"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
)

// meteredStore counts the reads of entries and indexes.
type meteredStore struct {
	blobstore.Raw
	requests, bytes atomic.Int64
	indexRequests   atomic.Int64
	delay           atomic.Int64 // of each such read, as a time.Duration
}

func (m *meteredStore) ReadRange(ctx context.Context, key string, offset, length int64) ([]byte, int64, error) {
	data, size, err := m.Raw.ReadRange(ctx, key, offset, length)
	folder, _, _ := strings.Cut(key, "/")
	switch folder {
	case "index":
		m.indexRequests.Add(1)
	case "chains", "packs":
	default:
		return data, size, err
	}
	m.requests.Add(1)
	m.bytes.Add(int64(len(data)))
	select {
	case <-time.After(time.Duration(m.delay.Load())):
		return data, size, err
	case <-ctx.Done():
		return nil, 0, ctx.Err()
	}
}

// costRig is a node without periodic jobs, on a store that counts.
type costRig struct {
	testing.TB
	cluster *testcluster.Cluster
	bucket  *blobtest.Mem
	store   *meteredStore
	web     *http.Client // set by serveHTTP
}

func newCostRig(t testing.TB, configure func(*node.Config)) *costRig {
	r := &costRig{TB: t, bucket: blobtest.NewMem()}
	r.store = &meteredStore{Raw: r.bucket}
	r.cluster = testcluster.New(t, 1, testcluster.WithStore(r.store), testcluster.WithConfig(func(_ int, c *node.Config) {
		c.Jobs = jobs.Held()
		if configure != nil {
			configure(c)
		}
	}))
	return r
}

func (r *costRig) node() *node.Node { return r.cluster.Node(0).Node() }

// restart empties the caches, and begins a new chain.
func (r *costRig) restart() {
	r.cluster.Stop(0)
	r.cluster.Start(0)
	r.cluster.AwaitReady()
}

// compact puts all entries into packs, and leaves the caches empty.
func (r *costRig) compact() {
	r.restart()
	_, err := r.node().Client().RunGC(r.Context())
	require.NoError(r, err)
	r.restart()
}

// writers creates logs, whose ids are in the order of their numbers.
func (r *costRig) writers(logs int, name func(int) string) (writers []*wpd.Writer) {
	for i := range logs {
		log, err := r.node().Client().Create(r.Context(), name(i), wpd.LogConfig{})
		require.NoError(r, err)
		w, err := log.Writer(r.Context(), wpd.Linger(0))
		require.NoError(r, err)
		writers = append(writers, w)
	}
	return writers
}

func namesUnder(prefix string) func(int) string {
	return func(i int) string { return fmt.Sprint(prefix, i) }
}

// appendRounds appends one entry to each log, so many times. No two rounds share a fragment.
func (r *costRig) appendRounds(writers []*wpd.Writer, rounds, entryBytes int) {
	entry := wpd.Entry{Data: []byte(strings.Repeat("x", entryBytes))}
	pending := make([]*wpd.Pending, len(writers))
	for range rounds {
		for i, w := range writers {
			pending[i] = w.AppendAsync(r.Context(), entry)
		}
		for _, p := range pending {
			_, err := p.Wait(r.Context())
			require.NoError(r, err)
		}
	}
}

// fill creates logs and appends to them.
func (r *costRig) fill(logs int, name func(int) string, rounds, entryBytes int) {
	writers := r.writers(logs, name)
	r.appendRounds(writers, rounds, entryBytes)
	r.closeWriters(writers)
}

func (r *costRig) closeWriters(writers []*wpd.Writer) {
	var closing errgroup.Group
	for _, w := range writers {
		closing.Go(w.Close)
	}
	require.NoError(r, closing.Wait())
}

// serveHTTP serves the API of the running node on the cluster's network, until the test ends.
func (r *costRig) serveHTTP() {
	listener, err := r.cluster.Net.Host("web").Listen("web:0")
	require.NoError(r, err)
	server := &http.Server{Handler: node.APIHandler(r.node())}
	go server.Serve(listener) //nolint:errcheck // it ends with Close
	r.web = &http.Client{Transport: &http.Transport{
		DisableCompression: true,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return r.cluster.Net.Host(testcluster.ClientHost).Dial(ctx, listener.Addr().String())
		},
	}}
	r.Cleanup(func() {
		r.web.CloseIdleConnections()
		require.NoError(r, server.Close())
	})
}

// getEntries begins a read of a prefix. Safe for concurrent use.
func (r *costRig) getEntries(query string) (*http.Response, error) {
	request, err := http.NewRequestWithContext(r.Context(), "GET", "http://localhost/v1/entries?"+query, nil)
	if err != nil {
		return nil, err
	}
	return r.web.Do(request)
}

// prefixProgress is how far a reader has got.
type prefixProgress struct {
	entries  int
	Position string `json:"position"`
	CaughtUp bool   `json:"caught_up"`
}

// readLines reads until the response ends or has caught up. It calls took with the size of each entry's line.
func (p *prefixProgress) readLines(body io.Reader, took func(bytes int)) error {
	lines := bufio.NewScanner(body)
	lines.Buffer(nil, 4<<20)
	for !p.CaughtUp && lines.Scan() {
		line := lines.Bytes()
		if strings.HasPrefix(string(line[:min(len(line), 8)]), `{"log"`) {
			p.entries++
			took(len(line))
			continue
		}
		p.Position = ""
		if err := json.Unmarshal(line, p); err != nil || p.Position == "" {
			return fmt.Errorf("the line %.300s has no position: %v", line, err)
		}
	}
	return lines.Err()
}

// poll makes one request for the prefix "p/".
func (r *costRig) poll(p *prefixProgress, took func(bytes int)) {
	r.Helper()
	response, err := r.getEntries("prefix=p/&from=" + p.Position)
	require.NoError(r, err)
	defer response.Body.Close()
	require.Equal(r, http.StatusOK, response.StatusCode)
	p.CaughtUp = false
	require.NoError(r, p.readLines(response.Body, took))
}

func atFullSpeed(int) {}

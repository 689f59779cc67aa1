//go:build unix

package main

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/http/httptrace"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/node"
)

const (
	clientsPerPrimary = 4
	// Clients use liveKeys keys, and each round replaces two of them. That bounds the operations with unknown
	// outcome on a key, each of which can double the checker's work.
	liveKeys = 6
)

// TestFailover checks that the history of concurrent clients is linearizable while primaries replace each other.
// Each primary has its own clients, which go on until it has exited.
func TestFailover(t *testing.T) {
	t.Parallel()
	t.Run("bucket", func(t *testing.T) { testFailover(t) })
	t.Run("journal buckets", func(t *testing.T) {
		members, flag := newJournalBuckets(t)
		testFailover(t, flag)
		for _, dir := range members {
			fenced, err := filepath.Glob(filepath.Join(dir, "slots", "*", "stop"))
			require.NoError(t, err)
			require.NotEmpty(t, fenced, "no primary was replaced while it used %s", dir)
		}
	})
}

// newJournalBuckets returns three directories, and the flag that names them.
func newJournalBuckets(t *testing.T) (dirs []string, flag string) {
	dirs = []string{t.TempDir(), t.TempDir(), t.TempDir()}
	return dirs, "-journal-buckets=file://" + strings.Join(dirs, ",file://")
}

// The primary is killed as soon as it has saved a snapshot, and the reader does not know the journal buckets.
func TestSnapshotDoesNotDependOnJournalBuckets(t *testing.T) {
	t.Parallel()
	bucket := t.TempDir()
	_, flag := newJournalBuckets(t)
	p := startProcess(t, bucket, t.TempDir(), flag)
	p.awaitLog(servingPrimary)
	const writes = 20 // those of one snapshot
	for range writes {
		p.want(http.StatusOK, "PUT /kv/key", "value")
	}
	p.awaitLog(saved)
	p.kill()

	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	n, err := node.Open(ctx, node.Config{Bucket: "file://" + bucket, ReadOnly: true})
	require.NoError(t, err)
	defer func() { require.NoError(t, n.Close()) }()
	log, err := n.Client().Log(ctx, logName)
	require.NoError(t, err)
	tail, err := log.Tail(ctx, wpd.AtLeast(writes))
	require.NoError(t, err)
	require.EqualValues(t, writes+1, tail)
}

func testFailover(t *testing.T, flags ...string) {
	cycles := 1
	if os.Getenv("WPD_TEST_FULL") == "1" {
		cycles = 34 // more than 100 kills, and more than 100 overlapping starts
	}
	d := &deployment{t: t, bucket: t.TempDir(), flags: flags, counts: map[string]int{}}
	d.history = &history{t: t, began: time.Now(), byKey: map[string][]porcupine.Operation{}, counts: map[string]int{}}
	t.Cleanup(d.clients.Wait)
	d.lead(d.start())
	d.replica = d.start("-replica")
	for range cycles {
		for _, fault := range []func(){d.kill, d.pause, d.killTwice, d.race, d.overtakeReplica, d.promote} {
			d.round.Add(1)
			fault()
			d.readOwnWrite()
		}
	}
	d.finish()
	d.history.check()

	for _, p := range d.all {
		d.counts["snapshots saved"] += p.count(saved)
		d.counts["snapshots restored"] += p.count(restored)
	}
	maps.Copy(d.counts, d.history.counts)
	for _, name := range slices.Sorted(maps.Keys(d.counts)) {
		t.Logf("%7d %s", d.counts[name], name)
	}
	for _, name := range []string{"snapshots restored", "writes with unknown outcome", "compare-and-swap with status 200", "compare-and-swap with status 412"} {
		require.Positive(t, d.counts[name], name)
	}
	if cycles > 1 {
		require.GreaterOrEqual(t, d.counts["kills of a serving primary"], 100)
		require.GreaterOrEqual(t, d.counts["starts that overlapped a serving primary"], 100)
		require.Positive(t, d.counts["primaries on an old disk that went on from it"])
		require.Positive(t, d.counts["primaries on an old disk that had to restore"])
	}
}

// deployment is the servers of one bucket. Only the test's goroutine calls its methods, except for runClient.
type deployment struct {
	t       *testing.T
	bucket  string
	flags   []string // of every server
	history *history
	counts  map[string]int

	all     []*process
	primary *process
	replica *process
	oldDirs []string // of processes that have exited, the newest last

	round   atomic.Int64
	values  atomic.Int64 // makes each written value unique
	clients sync.WaitGroup
	quiet   atomic.Bool             // tells the clients to stop
	idle    atomic.Pointer[process] // its clients only read
}

// start starts every second server on the disk of an earlier one, and the others on empty disks.
func (d *deployment) start(flags ...string) *process {
	var dir string
	if n := len(d.oldDirs); n > 0 && len(d.all)%2 == 0 {
		i := n - 1 - rand.N(min(n, 2))
		dir = d.oldDirs[i]
		d.oldDirs = slices.Delete(d.oldDirs, i, i+1)
		d.counts["starts on an old disk"]++
	} else {
		dir = d.t.TempDir()
		d.counts["starts on an empty disk"]++
	}
	p := startProcess(d.t, d.bucket, dir, append(flags, d.flags...)...)
	d.all = append(d.all, p)
	return p
}

// lead gives a new primary its clients, and waits until they have written enough for a snapshot.
func (d *deployment) lead(p *process) {
	p.awaitLog(servingPrimary)
	d.primary = p
	usedBefore := slices.ContainsFunc(d.all, func(q *process) bool { return q != p && q.dir == p.dir })
	switch {
	case !usedBefore || p.count(servingReplica) > 0:
	case p.count(restored) > 0:
		d.counts["primaries on an old disk that had to restore"]++
	default:
		d.counts["primaries on an old disk that went on from it"]++
	}
	url := p.url()
	var writes atomic.Int64
	for i := range clientsPerPrimary {
		d.clients.Go(func() { d.runClient(p, url, i == 0, &writes) })
	}
	p.await("writes", func() bool { return writes.Load() >= 30 })
}

func (d *deployment) liveKey(i int64) string { return strconv.FormatInt(2*d.round.Load()+i, 10) }

// runClient makes random requests at one server. A client that only reads is not held up by a write when the
// server is superseded, so it would see stale values.
func (d *deployment) runClient(p *process, url string, onlyReads bool, writes *atomic.Int64) {
	client := &http.Client{Transport: &http.Transport{}}
	defer client.CloseIdleConnections()
	seen := map[string]string{}
	for !d.quiet.Load() && !p.hasExited() {
		onlyReads = onlyReads || d.idle.Load() == p
		o := operation{key: d.liveKey(rand.Int64N(liveKeys)), read: onlyReads || rand.N(4) == 0}
		if !o.read && rand.N(6) > 0 {
			o.value = fmt.Sprint("v", d.values.Add(1))
		}
		if !o.read && rand.N(2) == 0 {
			o.cas, o.expected = true, seen[o.key]
		}
		o, _ = d.history.do(d.t.Context(), client, url, o)
		switch {
		case o.status == 0: // the server is about to exit, and its port must not be called after that
			return
		case o.status != http.StatusPreconditionFailed:
			seen[o.key] = o.value
		}
		if !o.read {
			writes.Add(1)
		}
		time.Sleep(rand.N(4 * time.Millisecond)) // keeps the history short enough to check
	}
}

func (d *deployment) killPrimary() {
	d.primary.kill()
	d.oldDirs = append(d.oldDirs, d.primary.dir)
	d.counts["kills of a serving primary"]++
}

func (d *deployment) awaitSuperseded(p *process) {
	p.awaitExit(exitSuperseded)
	d.oldDirs = append(d.oldDirs, p.dir)
	d.counts["exits as superseded"]++
}

func (d *deployment) kill() {
	d.killPrimary()
	d.lead(d.start())
}

// killTwice also kills the successor, at about the time when it takes the bucket and restores.
func (d *deployment) killTwice() {
	d.killPrimary()
	p := d.start()
	p.awaitLog("listening")
	time.Sleep(rand.N(60 * time.Millisecond))
	p.kill()
	d.oldDirs = append(d.oldDirs, p.dir)
	if p.count(servingPrimary) == 0 {
		d.counts["kills of a starting primary"]++
	}
	d.lead(d.start())
}

// pause lets the old primary wake up with reads waiting, after its successor has changed their keys.
func (d *deployment) pause() {
	old, url := d.primary, d.primary.url()
	old.pause()
	d.lead(d.start())
	d.counts["starts that overlapped a serving primary"]++
	d.counts["pauses of a primary"]++

	var sent, answered sync.WaitGroup
	for i := range int64(liveKeys) {
		sent.Add(1)
		noteSent := sync.OnceFunc(sent.Done)
		ctx := httptrace.WithClientTrace(d.t.Context(), &httptrace.ClientTrace{WroteRequest: func(httptrace.WroteRequestInfo) { noteSent() }})
		answered.Go(func() {
			defer noteSent()
			d.history.do(ctx, &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}, url, operation{key: d.liveKey(i), read: true})
		})
	}
	sent.Wait()
	old.signal(syscall.SIGCONT)
	answered.Wait()
	d.awaitSuperseded(old)
}

// race starts two primaries at once against a busy one. Exactly one of the three must remain.
func (d *deployment) race() {
	old := d.primary
	loser, winner := d.start(), d.start()
	loser.await("the exit of one of two", func() bool { return loser.hasExited() || winner.hasExited() })
	if winner.hasExited() {
		loser, winner = winner, loser
	}
	d.awaitSuperseded(loser)
	d.lead(winner)
	d.awaitSuperseded(old)
	d.counts["starts that overlapped a serving primary"]++
	d.counts["races of two starts"]++
}

// overtakeReplica pauses the replica while a new primary trims the entries that it needs next.
func (d *deployment) overtakeReplica() {
	d.replica.pause()
	restores := d.replica.count(restored)
	d.kill()
	d.primary.await("three snapshots", func() bool { return d.primary.count(saved) >= 3 })
	d.replica.signal(syscall.SIGCONT)
	d.replica.await("another restore", func() bool { return d.replica.count(restored) > restores })
	d.counts["replicas overtaken by a trim"]++
}

// promote makes the replica the primary while the old one only serves reads. No failed write tells that one of
// its successor, so only the confirmation keeps its reads from being stale.
func (d *deployment) promote() {
	old := d.primary
	d.idle.Store(old)
	d.replica.want(http.StatusAccepted, "POST /promote", "")
	d.lead(d.replica)
	d.replica = d.start("-replica")
	d.awaitSuperseded(old)
	d.counts["starts that overlapped a serving primary"]++
	d.counts["promotions"]++
}

func (d *deployment) readOwnWrite() {
	value := fmt.Sprint("round ", d.round.Load())
	lsn := d.primary.want(http.StatusOK, "PUT /kv/own", value)
	require.Equal(d.t, value, d.replica.want(http.StatusOK, "GET /kv/own?lsn="+lsn, ""))
}

// finish adds a read of every key to the history, and compares the replica with those reads.
func (d *deployment) finish() {
	d.quiet.Store(true)
	d.clients.Wait()
	lsn := d.primary.want(http.StatusOK, "PUT /kv/own", "end")
	for _, key := range slices.Collect(maps.Keys(d.history.byKey)) {
		o, answer := d.history.do(context.Background(), http.DefaultClient, d.primary.url(), operation{key: key, read: true})
		require.NotZero(d.t, o.status, answer)
		require.Equal(d.t, o.value, d.replica.want(o.status, "GET /kv/"+key+"?lsn="+lsn, ""), "key %s", key)
		d.counts["keys compared with the replica"]++
	}
	d.replica.stop()
	d.primary.stop()
}

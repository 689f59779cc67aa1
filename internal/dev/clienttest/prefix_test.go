package clienttest

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// accounts appends to the logs under the prefix "a/", and checks readers against what it has appended.
type accounts struct {
	t      *testing.T
	ctx    context.Context
	client *wpd.Client
	stored map[string][]string // the data of each log's entries
}

func newAccounts(t *testing.T, client *wpd.Client) accounts {
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	t.Cleanup(cancel)
	return accounts{t: t, ctx: ctx, client: client, stored: make(map[string][]string)}
}

// withBothClients runs a test with an embedded client, and with a dialled one.
func withBothClients(t *testing.T, test func(*testing.T, *testcluster.Cluster, accounts)) {
	for _, name := range []string{"embedded", "dialled"} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				c := testcluster.New(t, 1)
				client := c.Client()
				if name == "embedded" {
					client = c.Node(0).Client()
				}
				test(t, c, newAccounts(t, client))
			})
		})
	}
}

// add appends one entry to each of the logs, and creates those that are missing.
func (a accounts) add(logs ...string) {
	a.t.Helper()
	for _, log := range logs {
		lsn := wpd.LSN(len(a.stored[log]) + 1)
		data := fmt.Sprint(log, "@", lsn)
		_, err := a.client.AppendIf(a.ctx, log, wpd.Conditional{Entries: entriesOf(data), IfTail: lsn, ID: rand.Text(), Create: &wpd.LogConfig{}})
		require.NoError(a.t, err)
		a.stored[log] = append(a.stored[log], data)
	}
}

// projection is a read model. It skips repeats.
type projection struct {
	*wpd.PrefixReader
	a        accounts
	seen     map[string][]string
	last     map[wpd.LogID]wpd.LSN
	repeats  int
	caughtUp int // the pages that have said so
}

func (a accounts) open(o wpd.PrefixOptions) *projection {
	a.t.Helper()
	r, err := a.client.ReadPrefix(a.ctx, "a/", o)
	require.NoError(a.t, err)
	a.t.Cleanup(func() { require.NoError(a.t, r.Close()) })
	return &projection{PrefixReader: r, a: a, seen: make(map[string][]string), last: make(map[wpd.LogID]wpd.LSN)}
}

func (p *projection) applyNext() error {
	page, err := p.Next(p.a.ctx)
	if err != nil {
		return err
	}
	require.Equal(p.a.t, page.Position, p.Position())
	for _, e := range page.Entries {
		if e.LSN <= p.last[e.LogID] {
			p.repeats++
			continue
		}
		p.last[e.LogID] = e.LSN
		p.seen[e.Log] = append(p.seen[e.Log], string(e.Data))
	}
	if page.CaughtUp {
		p.caughtUp++
	}
	return nil
}

// toError applies pages until there is an error, and returns that.
func (p *projection) toError() error {
	for {
		if err := p.applyNext(); err != nil {
			return err
		}
	}
}

// await applies pages until the reader has caught up, and has as many entries as want.
func (p *projection) await(want map[string][]string) {
	p.a.t.Helper()
	for p.caughtUp == 0 || countEntries(p.seen) < countEntries(want) {
		require.NoError(p.a.t, p.applyNext())
	}
	require.Equal(p.a.t, want, p.seen)
	require.Equal(p.a.t, 1, p.caughtUp)
}

func countEntries(logs map[string][]string) (n int) {
	for _, entries := range logs {
		n += len(entries)
	}
	return n
}

func TestPrefixFromEachStart(t *testing.T) {
	withBothClients(t, func(t *testing.T, _ *testcluster.Cluster, a accounts) {
		a.add("a/1", "a/2", "a/1", "a", "ab")
		all := a.open(wpd.PrefixOptions{})
		all.await(map[string][]string{"a/1": {"a/1@1", "a/1@2"}, "a/2": {"a/2@1"}})
		require.ErrorIs(t, all.applyNext(), io.EOF)
		require.ErrorIs(t, all.applyNext(), io.EOF)

		follower := a.open(wpd.PrefixOptions{From: wpd.PrefixTail, Follow: true})
		start := follower.Position()
		a.add("a/2", "ab", "a/new")
		later := map[string][]string{"a/2": {"a/2@2"}, "a/new": {"a/new@1"}}
		follower.await(later)
		require.Zero(t, all.repeats+follower.repeats)
		a.open(wpd.PrefixOptions{From: start}).await(later)
		a.open(wpd.PrefixOptions{From: all.Position()}).await(later)
	})
}

func TestPrefixEntryEqualsThatOfItsLog(t *testing.T) {
	withBothClients(t, func(t *testing.T, _ *testcluster.Cluster, a accounts) {
		l := newValueLog(t, a.client, "a/1", smallEntries)
		headers := []wpd.Header{{Key: "type", Value: []byte("opened")}, {Key: "\xff", Value: []byte{0}}}
		_, err := l.w.AppendBatch(a.ctx, []wpd.Entry{{Headers: headers, Data: []byte("small")}})
		require.NoError(t, err)
		l.abandon()
		value := randomBytes(2*chunkBytes + 1)
		l.appendValue(bytes.NewReader(value), headers...)
		wide := newValueLog(t, a.client, "a/2", wpd.LogConfig{EntryBytesMax: 8 << 20})
		wide.append(string(randomBytes(5 << 20))) // more than gRPC receives by default
		var want []wpd.PrefixEntry
		for _, log := range []valueLog{l, wide} {
			for e, err := range log.Read(a.ctx, wpd.Earliest, wpd.LargeValues()) {
				require.NoError(t, err)
				want = append(want, wpd.PrefixEntry{Entry: e, Log: log.Name(), LogID: log.ID()})
			}
		}
		wantLines := describeEntries(want)
		require.Len(t, want, 3)

		for range 2 { // the second read shows that the first had its own bytes
			r := a.open(wpd.PrefixOptions{From: wpd.PrefixEarliest})
			var got []wpd.PrefixEntry
			for page := (wpd.PrefixPage{}); !page.CaughtUp; {
				page, err = r.Next(a.ctx)
				require.NoError(t, err)
				got = append(got, page.Entries...)
			}
			slices.SortStableFunc(got, func(x, y wpd.PrefixEntry) int { return cmp.Compare(x.Log, y.Log) })
			require.Equal(t, wantLines, describeEntries(got))
			size, large := got[1].LargeValue()
			require.True(t, large)
			require.EqualValues(t, len(value), size)
			l.wantValue(got[1].LSN, value)
			for _, e := range got {
				clear(e.Data)
				for _, h := range e.Headers {
					clear(h.Value)
				}
			}
		}
	})
}

// describeEntries has a checksum in the place of the data, so that a failure prints little.
func describeEntries(entries []wpd.PrefixEntry) (lines []string) {
	for _, e := range entries {
		lines = append(lines, fmt.Sprintf("%s %d %d %v %q %x", e.Log, e.LogID, e.LSN, e.Time, e.Headers, sha256.Sum256(e.Data)))
	}
	return lines
}

func TestPrefixRefusesWrongInput(t *testing.T) {
	withBothClients(t, func(t *testing.T, _ *testcluster.Cluster, a accounts) {
		a.add("a/1")
		position := a.open(wpd.PrefixOptions{From: wpd.PrefixTail}).Position()
		foreign := newAccounts(t, testcluster.New(t, 1, testcluster.WithSeed(2)).Client()).open(wpd.PrefixOptions{From: wpd.PrefixTail}).Position()
		for _, c := range []struct{ prefix, from, want string }{
			{"a/*", "", "without a wildcard"},
			{"\xff", "", "no log's name begins"},
			{"a/", "latest", "position"},
			{"a/", "\xff", "position"},
			{"a/", position[:len(position)-1], "position"},
			{"a/1", position, "prefix"},
			{"a/", foreign, "cluster"},
		} {
			_, err := a.client.ReadPrefix(a.ctx, c.prefix, wpd.PrefixOptions{From: c.from})
			require.ErrorIs(t, err, wpd.ErrInvalid, c)
			require.ErrorContains(t, err, c.want, c)
		}
	})
}

func TestPrefixReaderEnds(t *testing.T) {
	withBothClients(t, func(t *testing.T, _ *testcluster.Cluster, a accounts) {
		follower := a.open(wpd.PrefixOptions{Follow: true})
		follower.await(a.stored)
		brief, cancel := context.WithTimeout(a.ctx, time.Second)
		defer cancel()
		var err error
		for err == nil {
			_, err = follower.Next(brief)
		}
		require.ErrorIs(t, err, context.DeadlineExceeded)
		a.add("a/1")
		follower.await(a.stored)

		closed := a.open(wpd.PrefixOptions{})
		start := closed.Position()
		require.NoError(t, closed.Close())
		require.ErrorIs(t, closed.applyNext(), wpd.ErrClosed)
		require.Equal(t, start, closed.Position())

		closing := make(chan error, 1)
		time.AfterFunc(time.Second, func() { closing <- a.client.Close() })
		require.ErrorIs(t, follower.toError(), wpd.ErrClosed)
		require.NoError(t, <-closing)
		_, err = a.client.ReadPrefix(a.ctx, "a/", wpd.PrefixOptions{})
		require.ErrorIs(t, err, wpd.ErrClosed)
	})
}

func TestPrefixGoesOnAfterALoss(t *testing.T) {
	withBothClients(t, func(t *testing.T, c *testcluster.Cluster, a accounts) {
		fragments := func() (keys []string) {
			for key, err := range c.Store.List(a.ctx, "chains/", "") {
				require.NoError(t, err)
				keys = append(keys, key)
			}
			return keys
		}
		a.add("a/1", "a/2")
		before := fragments()
		a.add("a/1")
		lost := slices.DeleteFunc(fragments(), func(key string) bool { return slices.Contains(before, key) })
		require.Len(t, lost, 1)
		a.add("a/1", "a/2")
		c.Stop(0)
		require.NoError(t, c.Store.Delete(a.ctx, lost[0]))
		c.Start(0)
		c.AwaitReady()
		if a.client != c.Client() {
			a.client = c.Node(0).Client()
		}

		r := a.open(wpd.PrefixOptions{})
		err := r.toError()
		loss, ok := errors.AsType[*wpd.PrefixLossError](err)
		require.True(t, ok, err)
		require.Equal(t, "a/1", loss.Name)
		require.Equal(t, r.Position(), loss.Position)
		entries, ok := errors.AsType[*wpd.DataLossError](err)
		require.True(t, ok)
		require.Equal(t, [2]wpd.LSN{2, 3}, [2]wpd.LSN{entries.From, entries.To})
		require.Equal(t, []string{"a/1@1"}, r.seen["a/1"])
		r.await(map[string][]string{"a/1": {"a/1@1", "a/1@3"}, "a/2": {"a/2@1", "a/2@2"}})

		behind := a.open(wpd.PrefixOptions{From: loss.Position})
		require.ErrorIs(t, behind.toError(), io.EOF)
		require.Contains(t, behind.seen["a/1"], "a/1@3")
	})
}

// The follower's node also writes a log. Each node fails in turn, so the follower's does too.
func TestPrefixFollowerOutlastsItsNode(t *testing.T) {
	for name, fault := range map[string]struct {
		begin, end func(*testcluster.Cluster, ...int)
	}{
		"kill":   {(*testcluster.Cluster).Kill, (*testcluster.Cluster).Start},
		"stop":   {(*testcluster.Cluster).Stop, (*testcluster.Cluster).Start},
		"freeze": {(*testcluster.Cluster).Pause, (*testcluster.Cluster).Resume},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				c := testcluster.New(t, 3)
				a := newAccounts(t, c.Client())
				follower := newAccounts(t, c.Dial("follower")).open(wpd.PrefixOptions{From: wpd.PrefixTail, Follow: true})
				for i := range 3 {
					log := fmt.Sprint("a/", i)
					a.add(log)
					_, err := c.Node(i).Node().MoveLog(a.ctx, log, c.Node(i).Name)
					require.NoError(t, err)
					a.add(log)
					fault.begin(c, i)
					a.add(log, "a/shared")
					appended := time.Now()
					follower.await(a.stored)
					require.Less(t, time.Since(appended), 10*time.Second, "it does not wait for the keepalive")
					fault.end(c, i)
					c.AwaitReady()
				}
			})
		})
	}
}

func TestPrefixFollowerOutlastsAStatelessNode(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := &testcluster.World{Raw: blobtest.NewMem(), Config: node.Config{Stateless: true}, Network: &testcluster.Network{}}
		instance, err := w.Start(t.Context())
		require.NoError(t, err)
		defer func() { require.NoError(t, instance.Stop()) }()
		client, err := w.Dial(t.Context())
		require.NoError(t, err)
		defer func() { require.NoError(t, client.Close()) }()
		a := newAccounts(t, client)
		a.add("a/1")
		follower := a.open(wpd.PrefixOptions{Follow: true})
		follower.await(a.stored)
		for _, end := range []func(){func() { instance.Crash() }, func() { require.NoError(t, instance.Stop()) }} {
			end()
			instance, err = w.Start(t.Context())
			require.NoError(t, err)
			a.add("a/1", "a/2")
			follower.await(a.stored)
		}
	})
}

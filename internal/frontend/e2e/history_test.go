package e2e

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
)

// startStateless starts a stateless node that has the log "a". stop may be called before the test ends.
func startStateless(t *testing.T, bucket *blobtest.Mem) (a *linesAPI, stop func()) {
	n, err := node.Open(t.Context(), node.Config{
		Store: bucketOn(bucket), Stateless: true, HTTPListen: "127.0.0.1:0", HTTPAPI: node.HTTPAPIConfig{Enabled: true},
	})
	require.NoError(t, err)
	a = &linesAPI{Node: n, t: t, client: &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}}
	stop = func() { require.NoError(t, n.Close()) }
	t.Cleanup(stop)
	a.log, err = n.Client().CreateOrOpen(t.Context(), "a", wpd.LogConfig{})
	require.NoError(t, err)
	return a, stop
}

// keptPositions are the ways to keep the position at the end of the log "a".
type keptPositions struct {
	next                              wpd.LSN
	offset, tag, life, origin, prefix string
}

func (a *linesAPI) keepPositions() (p keptPositions) {
	ctx := a.t.Context()
	_, h := a.want(200, "GET", "stream/a?offset=-1", "")
	p.offset = h.Get("Stream-Next-Offset")
	p.tag = h.Get("ETag")
	_, h = a.want(200, "GET", "entries/a", "")
	p.life = h.Get("Log-Life")
	require.Equal(a.t, p.offset, h.Get("Stream-Next-Offset"))

	r, err := a.log.Reader(ctx, wpd.Tail)
	require.NoError(a.t, err)
	p.next = r.Position()
	p.origin = r.Origin()
	require.NoError(a.t, r.Close())

	prefix, err := a.Client().ReadPrefix(ctx, "a", wpd.PrefixOptions{From: api.PrefixTail})
	require.NoError(a.t, err)
	p.prefix = prefix.Position()
	require.NoError(a.t, prefix.Close())
	return p
}

func (a *linesAPI) requireAccepted(p keptPositions) {
	a.t.Helper()
	a.want(200, "GET", "stream/a?offset="+p.offset, "")
	a.want(200, "GET", "entries/a?from="+p.offset, "")
	a.want(200, "GET", fmt.Sprintf("entries/a?from=%d&life=%s", p.next, p.life), "")
	origin, err := a.log.CheckOrigin(a.t.Context(), p.origin, p.next)
	require.NoError(a.t, err)
	require.Equal(a.t, p.origin, origin)
	prefix, err := a.Client().ReadPrefix(a.t.Context(), "a", wpd.PrefixOptions{From: p.prefix})
	require.NoError(a.t, err)
	require.NoError(a.t, prefix.Close())
}

func (a *linesAPI) requireRefused(p keptPositions) {
	a.t.Helper()
	a.says(410, "GET", "stream/a?offset="+p.offset, "", "read from offset -1")
	a.want(410, "GET", "stream/a?offset=-1&live=sse", "", "Last-Event-ID", p.offset)
	a.says(410, "GET", "entries/a?from="+p.offset, "", "from=earliest")
	a.want(410, "GET", fmt.Sprintf("entries/a?from=%d&life=%s", p.next, p.life), "")
	a.want(410, "PUT", "cursor/c/a?offset="+p.offset, "")
	a.want(200, "GET", "stream/a?offset=-1", "", "If-None-Match", p.tag)
	for _, tag := range []string{p.offset, p.tag} {
		a.want(412, "POST", "stream/a", "x", "If-Match", tag, "Content-Type", "application/octet-stream")
	}
	_, err := a.log.CheckOrigin(a.t.Context(), p.origin, p.next)
	require.ErrorIs(a.t, err, wpd.ErrOtherLog)
	_, err = a.Client().ReadPrefix(a.t.Context(), "a", wpd.PrefixOptions{From: p.prefix})
	require.ErrorIs(a.t, err, wpd.ErrInvalid)
	require.ErrorContains(a.t, err, "start over from earliest")
}

func TestPositionsFromBeforeABucketWasPutBackAreRefused(t *testing.T) {
	for name, stopped := range map[string]bool{"a copy of a stopped node": true, "a copy of a running node": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			bucket := blobtest.NewMem()
			a, stop := startStateless(t, bucket)
			a.want(200, "POST", "entries/a", numbered(1, 2))
			shared := a.keepPositions()
			if stopped {
				stop()
			}
			copied := bucket.Clone()
			if stopped {
				a, _ = startStateless(t, bucket)
			}
			_, h := a.want(200, "POST", "entries/a", numbered(3, 5))
			lost := a.keepPositions()
			require.Equal(t, lost.offset, h.Get("Stream-Next-Offset"), "a position has one offset")
			a.requireAccepted(lost)

			a, _ = startStateless(t, copied)
			for _, count := range []int{3, 5} { // up to the position, and past it
				for range count {
					a.want(200, "POST", "entries/a", numbered(9, 9))
				}
				a.requireRefused(lost)
				a.requireAccepted(shared)
			}
			unmarked, _, marked := strings.Cut(lost.offset, "h")
			require.True(t, marked)
			a.want(200, "GET", "stream/a?offset="+unmarked, "") // as 0.8.0 gave it
		})
	}
}

func TestPositionsOutlastRestartsTrimsAndForks(t *testing.T) {
	bucket := blobtest.NewMem()
	var kept []keptPositions
	for i := range 4 {
		a, stop := startStateless(t, bucket)
		kept = append(kept, a.keepPositions())
		a.want(200, "POST", "entries/a", numbered(2*i+1, 2*i+2))
		kept = append(kept, a.keepPositions())
		stop()
	}
	a, _ := startStateless(t, bucket)
	for _, p := range kept {
		a.requireAccepted(p)
	}
	require.IsNonDecreasing(t, []string{kept[0].offset, kept[1].offset, kept[3].offset, kept[5].offset})
	require.Equal(t, kept[1].offset, kept[2].offset, "a restart changes no offset")

	_, err := a.log.Fork(t.Context(), "fork", wpd.ForkOptions{At: kept[3].next})
	require.NoError(t, err)
	a.want(200, "POST", "entries/fork", numbered(1, 9))
	a.want(200, "GET", "stream/fork?offset="+kept[3].offset, "")
	a.want(200, "GET", "entries/fork?from=2&life="+kept[7].life, "")

	for _, p := range []keptPositions{kept[3], kept[7]} { // the first drops extents, the second leaves no entry
		require.NoError(t, a.log.Trim(t.Context(), p.next))
		a.requireAccepted(p)
	}
}

func appendEach(t *testing.T, log *wpd.Log, n int) {
	w, err := log.Writer(t.Context())
	require.NoError(t, err)
	for range n {
		_, err := w.Append(t.Context(), []byte("x"))
		require.NoError(t, err)
	}
	require.NoError(t, w.Close())
}

// followers returns readers of both kinds of stream, which have reached a log's tail.
func followers(ctx context.Context, t *testing.T, c *wpd.Client, name string) (all []*wpd.Reader) {
	log, err := c.Log(ctx, name)
	require.NoError(t, err)
	for _, where := range []string{"", "size > 0"} {
		r, err := log.Reader(ctx, wpd.Tail, wpd.Follow(), wpd.Linearizable(), wpd.Where(where))
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, r.Close()) })
		all = append(all, r)
	}
	return all
}

func TestReaderNoticesThatItsMachineWasPutBack(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		bucket := blobtest.NewMem()
		c := testcluster.New(t, 1, testcluster.WithStore(bucket))
		log, err := c.Client().Create(t.Context(), "a", wpd.LogConfig{})
		require.NoError(t, err)
		appendEach(t, log, 2)
		c.Stop(0)
		dir, copied := c.SaveDir(0), bucket.Clone()
		c.Start(0)
		client := c.Dial("reader", 0)
		readers := followers(t.Context(), t, client, "a")
		appendEach(t, log, 3)
		for _, r := range readers {
			for r.Position() < 6 {
				_, err := r.NextBatch(t.Context())
				require.NoError(t, err)
			}
		}

		c.Kill(0)
		c.RestoreDir(0, dir)
		for _, key := range bucket.Keys("") {
			bucket.Lose(key)
		}
		for _, key := range copied.Keys("") {
			body, _ := copied.Object(key)
			bucket.Put(key, body)
		}
		c.Start(0)
		appendEach(t, log, 8)
		for _, r := range readers {
			_, err := r.Next(t.Context())
			require.ErrorIs(t, err, wpd.ErrInvalid)
			require.True(t, api.IsOtherHistory(err), "%v", err)
			log, err := client.Log(t.Context(), "a")
			require.NoError(t, err)
			_, err = log.CheckOrigin(t.Context(), r.Origin(), r.Position())
			require.ErrorIs(t, err, wpd.ErrOtherLog)
		}
	})
}

func TestReadersAtAnotherNodeGetTheMarksOfTheWriter(t *testing.T) {
	for _, durability := range []wpd.Durability{wpd.DurabilityBucket, wpd.DurabilityJournal} {
		t.Run(fmt.Sprint(durability), func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				w := newWorld(t, 3)
				log, err := w.Client().Create(w.ctx, "a", wpd.LogConfig{Durability: durability})
				require.NoError(t, err)
				readers := followers(w.ctx, t, w.client(2, w.root()), "a")
				marks := map[api.HistoryMark]bool{}
				for _, at := range []int{0, 1, 0} {
					_, err := w.Node(0).Node().MoveLog(w.ctx, "a", w.Node(at).Name)
					require.NoError(t, err)
					appendEach(t, log, 1)
					mark := w.Node(at).Client().Service().Embedded().HistoryAt(log.ID(), wpd.LSN(len(marks)+2))
					marks[mark] = true
					for _, r := range readers {
						_, err := r.Next(w.ctx)
						require.NoError(t, err)
						require.Contains(t, r.Origin(), mark.String())
						_, err = log.CheckOrigin(w.ctx, r.Origin(), r.Position())
						require.NoError(t, err)
					}
				}
				require.Len(t, marks, 3)
			})
		})
	}
}

package node_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// Followers and Log.Info learn of a close at every node, also if no entry comes with it.
func TestClosedLog(t *testing.T) {
	withBothDurabilities(t, func(t *testing.T, d wpd.Durability) {
		c := newStreamCluster(t, 3)
		writer, other := c.create("s", d)
		at := func(i int) *wpd.Log {
			l, err := c.Node(i).Client().Log(t.Context(), "s")
			require.NoError(t, err)
			return l
		}
		follow := func(l *wpd.Log, opts ...wpd.ReadOption) func() {
			var data string
			ended := make(chan error, 1)
			go func() {
				var last error
				for e, err := range l.Read(t.Context(), wpd.Earliest, append(opts, wpd.Follow())...) {
					data, last = data+string(e.Data), err
				}
				ended <- last
			}()
			return func() {
				select {
				case err := <-ended:
					require.NoError(t, err)
					require.Equal(t, "01", data)
				case <-time.After(time.Minute):
					t.Fatal("a follower still waits")
				}
			}
		}
		followers := []func(){follow(at(writer)), follow(at(other)), follow(c.log("s")), follow(c.log("s"), wpd.Where("size > 0"))}
		appended := time.Now()
		c.want(204, other, "POST", "s", "1")
		time.Sleep(10 * time.Second)
		info, err := at(other).Info(t.Context())
		require.NoError(t, err)
		require.False(t, info.Closed)
		require.WithinDuration(t, appended, info.LastAppend, time.Second)
		require.False(t, info.LastAppend.Before(appended))

		c.want(204, other, "POST", "s", "", "Stream-Closed", "true")
		for _, ends := range followers {
			ends()
		}
		closed := func(nodes ...int) {
			for _, i := range nodes {
				follow(at(i))()
				info, err := at(i).Info(t.Context())
				require.NoError(t, err)
				require.True(t, info.Closed)
			}
		}
		closed(0, 1, 2)
		c.Kill(writer)
		c.Start(writer)
		c.AwaitReady()
		closed(writer)

		fork, err := c.log("s").Fork(t.Context(), "fork", wpd.ForkOptions{})
		require.NoError(t, err)
		info, err = fork.Info(t.Context())
		require.NoError(t, err)
		require.False(t, info.Closed)
	})
}

func TestCloseLog(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, ctx := newStreamCluster(t, 3), t.Context()
		writer, other := c.create("s", wpd.DurabilityBucket)
		for _, client := range []*wpd.Client{c.Node(other).Client(), c.Node(writer).Client(), c.Client()} {
			require.NoError(t, client.CloseLog(ctx, "s"), "a repeat changes nothing")
			c.want(409, other, "POST", "s", "1")
		}

		l, err := c.Client().Create(ctx, "primary", wpd.LogConfig{EntryBytesMax: 1024})
		require.NoError(t, err)
		fenced, err := l.Writer(ctx, wpd.Exclusive())
		require.NoError(t, err)
		primary, err := l.Writer(ctx, wpd.Exclusive())
		require.NoError(t, err)
		require.ErrorAs(t, c.Client().CloseLog(ctx, "primary"), new(*wpd.FencedError))
		require.ErrorAs(t, fenced.CloseLog(ctx), new(*wpd.FencedError))
		require.Error(t, fenced.Err())

		primary.AppendAsync(ctx, wpd.Entry{Data: make([]byte, 2000)})
		require.ErrorAs(t, primary.CloseLog(ctx), new(*wpd.LimitError), "the log would lack that entry for ever")
		last := primary.AppendAsync(ctx, wpd.Entry{Data: []byte("last")})
		c.Kill(c.Writer("primary"))
		require.NoError(t, primary.CloseLog(ctx))
		_, err = last.Wait(ctx)
		require.NoError(t, err)
		_, err = primary.Append(ctx, []byte("too late"))
		require.ErrorIs(t, err, wpd.ErrLogClosed)
	})
}

// Only the HTTP API checks that what it appends to a JSON stream is JSON.
func TestLogForJSONIsServedAsJSON(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, ctx := newStreamCluster(t, 1), t.Context()
		entries := []wpd.Entry{{Data: []byte(`{"a":1}`)}, {Data: []byte(`1],[2`)}, {}}
		_, err := c.Client().AppendIf(ctx, "s", wpd.Conditional{Entries: entries, IfTail: 1, ID: "first", Create: &wpd.LogConfig{ContentType: "application/json"}})
		require.NoError(t, err)
		w, err := c.log("s").Writer(ctx)
		require.NoError(t, err)
		_, err = w.AppendBatch(ctx, entries)
		require.NoError(t, err)
		_, err = c.Client().AppendAtomic(ctx, wpd.Atomic{Parts: []wpd.Part{{Log: c.log("s"), Entries: entries}}})
		require.NoError(t, err)

		const each = `{"a":1},"1],[2",""`
		got := c.want(200, 0, "GET", "s", "")
		require.Equal(t, "application/json", got.Header().Get("Content-Type"))
		require.JSONEq(t, "["+each+","+each+","+each+"]", got.Body.String())
	})
}

func TestContentType(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, ctx := newStreamCluster(t, 1), t.Context()
		_, err := c.Client().Create(ctx, "s", wpd.LogConfig{ContentType: "json"})
		require.ErrorIs(t, err, wpd.ErrInvalid)
		l, err := c.Client().Create(ctx, "s", wpd.LogConfig{ContentType: "text/plain"})
		require.NoError(t, err)
		served := func() string { return c.want(200, 0, "HEAD", "s", "").Header().Get("Content-Type") }
		require.Equal(t, "text/plain", served())

		require.NoError(t, l.Configure(ctx, func(c *wpd.LogConfig) { c.Zone = "z" }))
		require.NoError(t, l.Configure(ctx, func(c *wpd.LogConfig) { *c = wpd.LogConfig{} }), "as a program that knows no content type may")
		require.Equal(t, "text/plain", served())

		retype := func(c *wpd.LogConfig) { c.ContentType = "application/json" }
		require.NoError(t, l.Configure(ctx, retype))
		require.Equal(t, "application/json", served())

		c.want(201, 0, "PUT", "expiring", "", "Stream-Expires-At", "2200-01-01T00:00:00Z")
		require.NoError(t, c.log("expiring").Configure(ctx, func(c *wpd.LogConfig) { c.ContentType = "text/csv" }))
		info, err := c.log("expiring").Info(ctx)
		require.NoError(t, err)
		require.Equal(t, "text/csv", info.Config.ContentType)
		require.Equal(t, 2200, info.ExpiresAt.UTC().Year(), "the other attributes stay")
	})
}

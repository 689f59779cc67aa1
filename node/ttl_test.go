package node_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/streams"
	"github.com/wpd-io/wpd/wal/topics"
)

// exists does not count as use of the log, and does not make it expire.
func (c *streamCluster) exists(name string) bool {
	_, err := c.Client().Log(c.t.Context(), name)
	if err != nil {
		require.ErrorIs(c.t, err, wpd.ErrNotFound)
	}
	return err == nil
}

func (c *streamCluster) setTTL(name string, ttl time.Duration) error {
	return c.log(name).Configure(c.t.Context(), func(config *wpd.LogConfig) { config.TTL = ttl })
}

func TestLogIsCreatedWithATimeToLive(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, ctx := newStreamCluster(t, 1), t.Context()
		for _, ttl := range []time.Duration{-time.Second, 1500 * time.Millisecond, 200 * 365 * 24 * time.Hour} {
			_, err := c.Client().Create(ctx, "wrong", wpd.LogConfig{TTL: ttl})
			require.ErrorIs(t, err, wpd.ErrInvalid, "%v", ttl)
		}
		config := wpd.LogConfig{TTL: 100 * time.Second, ContentType: "application/json"}
		_, err := c.Node(0).Node().Logs().Topics().Create(ctx, "topic", 2, topics.Config{LogConfig: config}, false)
		require.ErrorIs(t, err, wpd.ErrInvalid)

		l, err := c.Client().Create(ctx, "created", config)
		require.NoError(t, err)
		_, err = c.Client().AppendIf(ctx, "appended", wpd.Conditional{Entries: make([]wpd.Entry, 1), IfTail: 1, ID: "first", Create: &config})
		require.NoError(t, err)
		_, err = l.Fork(ctx, "forked", wpd.ForkOptions{Config: &config})
		require.NoError(t, err)
		_, err = l.Fork(ctx, "lasting", wpd.ForkOptions{})
		require.NoError(t, err)

		expiring := []string{"created", "appended", "forked"}
		time.Sleep(99 * time.Second)
		for _, name := range expiring {
			require.Equal(t, "100", c.want(200, 0, "HEAD", name, "").Header().Get("Stream-TTL"))
		}
		time.Sleep(2 * time.Minute)
		for _, name := range expiring {
			require.False(t, c.exists(name), name)
		}
		require.True(t, c.exists("lasting"))
	})
}

func TestTimeToLiveCountsFromItsChange(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newStreamCluster(t, 1)
		c.want(201, 0, "PUT", "added", "1")
		c.want(201, 0, "PUT", "shortened", "1", "Stream-TTL", "86400")
		c.want(201, 0, "PUT", "extended", "1", "Stream-TTL", "610")
		c.want(201, 0, "PUT", "removed", "1", "Stream-TTL", "610")
		c.want(201, 0, "PUT", "fixed", "1", "Stream-Expires-At", "2200-01-01T00:00:00Z")
		time.Sleep(600 * time.Second)
		require.NoError(t, c.setTTL("added", 300*time.Second))
		require.NoError(t, c.setTTL("shortened", 300*time.Second))
		require.NoError(t, c.setTTL("extended", time.Hour))
		require.NoError(t, c.setTTL("removed", 0))
		require.ErrorIs(t, c.setTTL("fixed", time.Hour), wpd.ErrInvalid)

		time.Sleep(299 * time.Second)
		c.want(200, 0, "HEAD", "added", "")
		c.want(200, 0, "HEAD", "shortened", "")
		time.Sleep(2 * time.Minute)
		require.False(t, c.exists("added"))
		require.False(t, c.exists("shortened"))
		c.want(200, 0, "HEAD", "extended", "")
		require.Equal(t, "application/json", c.want(200, 0, "HEAD", "removed", "").Header().Get("Content-Type"))
	})
}

func TestOpenFollowerKeepsToANewTimeToLive(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newStreamCluster(t, 3)
		c.want(201, 0, "PUT", "added", "1")
		c.want(201, 0, "PUT", "shortened", "1", "Stream-TTL", "86400")
		c.want(201, 0, "PUT", "polled", "1")
		names := []string{"added", "shortened", "polled"}
		reading, stop := context.WithCancel(t.Context())
		defer stop()
		for _, name := range names[:2] {
			r, err := c.log(name).Reader(reading, wpd.Tail, wpd.Follow())
			require.NoError(t, err)
			context.AfterFunc(reading, func() { _ = r.Close() }) // it only frees
		}
		polled := make(chan struct{})
		go func() {
			defer close(polled)
			for reading.Err() == nil && c.do(0, "GET", "polled?offset=now&live=long-poll", "").Code == 204 {
			}
		}()
		time.Sleep(time.Second)
		for _, name := range names {
			require.NoError(t, c.setTTL(name, 6*time.Second))
		}

		time.Sleep(streams.ChangeGrace + 20*time.Second)
		for _, name := range names {
			c.want(200, 0, "HEAD", name, "")
		}
		stop()
		<-polled
		time.Sleep(30 * time.Second)
		for _, name := range names {
			c.want(404, 0, "HEAD", name, "")
		}
	})
}

func TestReadDeletesALogThatHasExpired(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newStreamCluster(t, 3)
		for name, header := range map[string]func() []string{
			"fixed": func() []string {
				return []string{"Stream-Expires-At", time.Now().Add(2 * time.Second).Format(time.RFC3339)}
			},
			"unused": func() []string { return []string{"Stream-TTL", "2"} },
		} {
			c.want(201, 0, "PUT", name, "1", header()...)
			l, err := c.Node((c.Writer(name)+1)%3).Client().Log(t.Context(), name)
			require.NoError(t, err)
			time.Sleep(13 * time.Second) // the sweep comes only once a minute
			require.True(t, c.exists(name))
			_, err = l.Get(t.Context(), 1)
			require.ErrorIs(t, err, wpd.ErrDeleted, name)
		}
	})
}

func TestChangeOfATimeToLiveWaitsForItsLevel(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newStreamCluster(t, 1, testcluster.WithConfig(func(_ int, c *node.Config) { c.FoundingLevel = fsm.LevelChangedTTL - 1 }))
		l, err := c.Client().Create(t.Context(), "s", wpd.LogConfig{TTL: time.Hour})
		require.NoError(t, err)
		require.ErrorAs(t, c.setTTL("s", time.Minute), new(*wpd.LevelError))
		require.NoError(t, l.Configure(t.Context(), func(config *wpd.LogConfig) { config.Zone = "east" }))
	})
}

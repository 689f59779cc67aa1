package node_test

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// inMemoryAddr is on the loopback, so that clients send their tokens without TLS. A testcluster.Network ignores it.
const inMemoryAddr = "127.0.0.1:1"

func dialInMemory(t *testing.T, network *testcluster.Network, opts ...wpd.Option) *wpd.Client {
	c, err := wpd.Dial(t.Context(), inMemoryAddr, append(opts, wpd.WithDialer(network.DialContext))...)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	return c
}

func adminInMemory(t *testing.T, network *testcluster.Network) *client.Admin {
	a, err := client.DialAdmin(t.Context(), client.Config{Addrs: []string{inMemoryAddr}, Dialer: network.DialContext})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, a.Close()) })
	return a
}

func errOf[T any](_ T, err error) error { return err }

// writesOf makes every call of package wpd that changes something, and returns the outcomes.
func writesOf(ctx context.Context, c *wpd.Client, log *wpd.Log) map[string]error {
	entries := []wpd.Entry{{Data: []byte("x")}}
	subscription := c.Subscription("s", wpd.OfLog(log.Name()))
	return map[string]error{
		"create":           errOf(c.Create(ctx, "new", wpd.LogConfig{})),
		"create or open":   errOf(c.CreateOrOpen(ctx, "new", wpd.LogConfig{})),
		"delete":           c.Delete(ctx, log.Name()),
		"writer":           errOf(log.Writer(ctx)),
		"exclusive writer": errOf(log.Writer(ctx, wpd.Exclusive())),
		"release":          log.ReleaseExclusive(ctx),
		"delete producer":  log.DeleteProducer(ctx, "p"),
		"atomic":           errOf(c.AppendAtomic(ctx, wpd.Atomic{Parts: []wpd.Part{{Log: log, Entries: entries}}})),
		"configure":        log.Configure(ctx, func(c *wpd.LogConfig) { c.RetentionAge = time.Hour }),
		"trim":             log.Trim(ctx, 2),
		"trim by time":     errOf(log.TrimBefore(ctx, time.Now())),
		"hold":             errOf(log.Hold(ctx, "h", 1)),
		"release hold":     log.Release(ctx, "h"),
		"fork":             errOf(log.Fork(ctx, "fork", wpd.ForkOptions{})),
		"snapshot":         errOf(log.SaveSnapshot(ctx, wpd.Through(1), strings.NewReader("x"), wpd.SnapshotOptions{})),
		"delete snapshot":  log.DeleteSnapshot(ctx, 99),
		"cursor reader":    errOf(log.CursorReader(ctx, "c", wpd.Earliest)),
		"set cursor":       errOf(log.SetCursor(ctx, "c", wpd.Earliest)),
		"delete cursor":    log.DeleteCursor(ctx, "c"),
		"work":             subscription.Work(ctx, wpd.WorkOptions{}, doNothing),
		"reset":            errOf(subscription.Reset(ctx, wpd.ResetOptions{})),
		"skip":             subscription.Skip(ctx, 0, 1),
		"unsubscribe":      subscription.Delete(ctx),
		"create token": func() error {
			_, _, err := c.CreateToken(ctx, "t", wpd.TokenConfig{Allow: []string{"admin"}})
			return err
		}(),
		"revoke token": c.RevokeToken(ctx, "t"),
		"run gc":       errOf(c.RunGC(ctx)),
		"start gc":     c.StartGC(ctx),
		"pause gc":     c.SetGCPaused(ctx, true),
	}
}

func TestReadOnlyRefusesWrites(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx := t.Context()
		b := newStatelessBucket(t)
		var toWriter, toReader testcluster.Network
		b.config.Listener = toWriter.Listen()
		writer := b.writer()
		writer.put(t, "a", "1")
		writer.put(t, "never-written")
		atWriter := adminInMemory(t, &toWriter)
		_, err := atWriter.CreateTopic(ctx, &logv1.CreateTopicRequest{Name: "topic", Partitions: 1})
		require.NoError(t, err)
		reset := &logv1.ResetGroupRequest{Name: "g", Topics: []*logv1.TopicPartitions{{Topic: "topic"}}, To: &logv1.ResetGroupRequest_Earliest{Earliest: true}}
		_, err = atWriter.Groups().ResetGroup(ctx, reset)
		require.NoError(t, err)
		reader := b.reader(node.Config{Listener: toReader.Listen()})

		for _, c := range []*wpd.Client{reader.Client(), dialInMemory(t, &toReader)} {
			for _, name := range []string{"a", "never-written"} {
				for call, err := range writesOf(ctx, c, openLog(t, c, name)) {
					require.ErrorIs(t, err, wpd.ErrReadOnly, call)
					require.NotErrorIs(t, err, wpd.ErrUnavailable, call)
				}
			}
			require.Equal(t, []string{"1"}, dataOf(t, openLog(t, c, "a"), wpd.Earliest))
		}

		a := adminInMemory(t, &toReader)
		_, _, upgradeErr := a.UpgradeCluster(ctx)
		for call, err := range map[string]error{
			"create topic":           errOf(a.CreateTopic(ctx, &logv1.CreateTopicRequest{Name: "new", Partitions: 1})),
			"grow topic":             errOf(a.GrowTopic(ctx, "topic", 2)),
			"delete topic":           a.DeleteTopic(ctx, "topic", 0),
			"reset group":            errOf(a.Groups().ResetGroup(ctx, reset)),
			"delete group":           errOf(a.Groups().DeleteGroup(ctx, &logv1.DeleteGroupRequest{Name: "g"})),
			"move":                   errOf(a.MoveLog(ctx, "a", "n1")),
			"drain":                  a.DrainNode(ctx, "n1", func(uint64) {}),
			"remove":                 errOf(a.RemoveNode(ctx, "n1")),
			"accept loss":            errOf(a.AcceptJournalLoss(ctx, 1)),
			"accept a bucket's loss": errOf(a.AcceptLoss(ctx, &adminv1.AcceptLossRequest{ChainEpoch: 1})),
			"backup":                 errOf(a.SaveMoment(ctx, io.Discard)),
			"upgrade":                upgradeErr,
		} {
			require.ErrorIs(t, err, wpd.ErrReadOnly, call)
		}

		require.NoError(t, writer.Close())
		groups, err := a.Groups().ListGroups(ctx, &logv1.ListGroupsRequest{})
		require.NoError(t, err)
		require.Len(t, groups.GetGroups(), 1, groups.GetUnavailable())
		group, err := a.Groups().GetGroup(ctx, &logv1.GetGroupRequest{Name: "g"})
		require.NoError(t, err)
		require.Equal(t, "topic", group.GetGroup().GetTopics()[0].GetName())
	})
}

func TestReadOnlyOverHTTP(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := newStatelessBucket(t)
		writer := b.writer()
		var network testcluster.Network
		reader := b.reader(node.Config{Listener: network.Listen()}) // the console calls the gRPC server
		atWriter, atReader := node.APIHandler(writer.Node), node.APIHandler(reader.Node)
		do := func(h http.Handler, method, path, body string, headers ...string) *httptest.ResponseRecorder {
			got, r := httptest.NewRecorder(), httptest.NewRequest(method, "http://localhost"+path, strings.NewReader(body))
			r.Header.Set("Content-Type", "application/json")
			if len(headers) > 0 {
				r.Header.Set(headers[0], headers[1])
			}
			h.ServeHTTP(got, r)
			return got
		}
		require.Equal(t, http.StatusCreated, do(atWriter, "PUT", "/v1/stream/s", "[1]", "Stream-TTL", "3600").Code)
		got := do(atReader, "GET", "/v1/stream/s?offset=-1", "")
		require.Equal(t, "[1]", got.Body.String())

		polled := make(chan *httptest.ResponseRecorder)
		poll := func(after *httptest.ResponseRecorder) {
			polled <- do(atReader, "GET", "/v1/stream/s?live=long-poll&offset="+after.Header().Get("Stream-Next-Offset"), "")
		}
		go poll(got)
		time.Sleep(5 * time.Second)
		require.Equal(t, http.StatusNoContent, do(atWriter, "POST", "/v1/stream/s", "2").Code)
		got = <-polled
		require.Equal(t, "[2]", got.Body.String())

		for _, r := range [][3]string{
			{"PUT", "/v1/stream/new", ""}, {"POST", "/v1/stream/s", "3"}, {"DELETE", "/v1/stream/s", ""},
			{"POST", "/v1/entries/s", `{"data":"3"}`}, {"DELETE", "/v1/cursor/c/s", ""},
		} {
			refused := do(atReader, r[0], r[1], r[2])
			require.Equal(t, http.StatusForbidden, refused.Code, "%v: %s", r, refused.Body)
			require.Contains(t, refused.Body.String(), "read-only")
		}
		require.Contains(t, do(atReader, "POST", "/ui/api/wpd.log.v1.LogService/CreateLog", `{"name":"new"}`).Body.String(), "read-only")
		require.Contains(t, do(atReader, "POST", "/ui/api/console/Overview", "{}").Body.String(), `"health":"ok"`)

		go poll(got)
		time.Sleep(5 * time.Second)
		require.Equal(t, http.StatusNoContent, do(atWriter, "POST", "/v1/stream/s", "", "Stream-Closed", "true").Code)
		require.Equal(t, "true", (<-polled).Header().Get("Stream-Closed"))
	})
}

func TestReadOnlyEnforcesTokens(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx := t.Context()
		b := newStatelessBucket(t)
		writer := b.writer()
		var network testcluster.Network
		reader := b.reader(node.Config{Listener: network.Listen(), Auth: node.AuthConfig{RootTokenFile: rootTokenFile(t)}})
		writer.put(t, "a", "1")
		writer.put(t, "hidden", "1")
		dialAs := func(name string) *wpd.Client {
			_, secret, err := writer.Client().CreateToken(ctx, name, wpd.TokenConfig{Allow: []string{"read:a"}})
			require.NoError(t, err)
			return dialInMemory(t, &network, wpd.WithToken(secret))
		}
		c := dialAs("app")
		_, err := c.Log(ctx, "hidden")
		require.ErrorIs(t, err, wpd.ErrNotAllowed)
		follower := followLog(t, c, "a")
		follower.expect(t, "1")
		time.Sleep(time.Minute)
		writer.put(t, "a", "2")
		follower.expect(t, "2")

		require.NoError(t, writer.Client().RevokeToken(ctx, "app"))
		revoked := time.Now()
		end := follower.next(t)
		require.ErrorIs(t, end.err, wpd.ErrUnauthenticated)
		require.Less(t, end.at.Sub(revoked), 2*time.Second)

		// An instance that cannot look for revocations stops trusting its tokens.
		log := openLog(t, dialAs("other"), "a")
		defer reader.pause()()
		time.Sleep(30 * time.Second)
		bounded, cancel := context.WithTimeout(ctx, 10*time.Second)
		defer cancel()
		_, err = log.Tail(bounded, wpd.MaxLag(time.Hour))
		require.ErrorIs(t, err, wpd.ErrUnavailable)
	})
}

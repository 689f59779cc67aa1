package node_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/cluster/metalog"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/topics"
)

func TestReadOnlyFindsNameThatWasCreatedAgain(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx := t.Context()
		b := newStatelessBucket(t)
		writer := b.writer()
		var network testcluster.Network
		reader := b.reader(node.Config{Listener: network.Listen()})
		remote := dialInMemory(t, &network)
		create := func(entries ...string) {
			_, err := writer.put(t, "a", entries...).SetCursor(ctx, "at-"+entries[0], wpd.Earliest)
			require.NoError(t, err)
		}
		get := func(path string) string {
			got := serve(reader, "GET", path, "")
			require.Equal(t, http.StatusOK, got.Code, got.Body)
			return got.Body.String()
		}
		create("old")
		for name, check := range map[string]func(){
			"Go":           func() { require.Equal(t, []string{"new"}, reader.get(t, "a")) },
			"gRPC":         func() { require.Equal(t, []string{"new"}, readWithLosses(t, remote, "a")) },
			"HTTP stream":  func() { require.Equal(t, "new", get("/v1/stream/a?offset=-1")) },
			"HTTP poll":    func() { require.Equal(t, "new", get("/v1/stream/a?offset=-1&live=long-poll")) },
			"HTTP entries": func() { require.Contains(t, get("/v1/entries/a"), "new") },
			"HTTP cursor":  func() { require.Contains(t, get("/v1/cursor/at-new/a"), "at-new") },
		} {
			t.Log(name)
			require.NoError(t, writer.Client().Delete(ctx, "a"))
			create("old")
			require.Equal(t, []string{"old"}, reader.get(t, "a"))
			require.Contains(t, get("/v1/cursor/at-old/a"), "at-old")
			resume := reader.pause()
			require.NoError(t, writer.Client().Delete(ctx, "a"))
			create("new")
			resume()
			check()
		}
	})
}

func TestReadOnlyDescribesNothingFromOldMetadata(t *testing.T) {
	withReader(t, func(t *testing.T, b *statelessBucket, writer, reader *instance) {
		ctx := t.Context()
		_, err := writer.Logs().Topics().Create(ctx, "t", 1, topics.Config{}, false)
		require.NoError(t, err)
		written := writer.put(t, "a", "1")
		log := openLog(t, reader.Client(), "a")
		outage := reader.faults.Add(blobtest.Fault{Prefix: metalog.Prefix, Hang: true})
		_, err = written.SaveSnapshot(ctx, wpd.Through(1), strings.NewReader("state"), wpd.SnapshotOptions{})
		require.NoError(t, err)

		require.ErrorIs(t, errOf(reader.Logs().Lookup(ctx, "a")), wpd.ErrUnavailable)
		require.ErrorIs(t, errOf(reader.Client().Service().List(ctx, logservice.Listing{Prefix: "b", AllowStale: true})), wpd.ErrUnavailable)
		require.ErrorIs(t, errOf(reader.Logs().Topics().Describe(ctx, "t")), wpd.ErrUnavailable)
		require.ErrorIs(t, reader.Logs().Topics().Walk(ctx, topics.Listing{}, func(*topics.Topic) bool { return true }), wpd.ErrUnavailable)
		require.ErrorIs(t, errOf(log.OpenSnapshot(ctx)), wpd.ErrUnavailable)
		outage.Remove()
		outage.Release()
	})
}

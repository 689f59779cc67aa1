package e2e

import (
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/node"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/importing"
)

// everyClient has the ways to reach one node.
type everyClient struct {
	*linesAPI
	t       *testing.T
	conn    *grpc.ClientConn
	dialled *wpd.Client
}

func newEveryClient(t *testing.T) *everyClient {
	a := newLinesAPI(t, node.Config{Listen: "127.0.0.1:0"})
	conn, err := grpc.NewClient(a.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	require.NoError(t, err)
	dialled, err := wpd.Dial(t.Context(), a.Addr().String())
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, errors.Join(conn.Close(), dialled.Close())) })
	return &everyClient{linesAPI: a, t: t, conn: conn, dialled: dialled}
}

func (c *everyClient) handle(client *wpd.Client, name string) *wpd.Log {
	log, err := client.Log(c.t.Context(), name)
	require.NoError(c.t, err)
	return log
}

// errOfStream returns the error that ends a call, or nil.
func errOfStream[T any](stream grpc.ServerStreamingClient[T], err error) error {
	for err == nil {
		_, err = stream.Recv()
	}
	if err == io.EOF {
		return nil
	}
	return err
}

// requireReads reads a name in every way. The strict reads must fail with a text, unless that is empty.
func (c *everyClient) requireReads(name, refusal string) {
	t, ctx := c.t, c.t.Context()
	t.Helper()
	for _, strict := range []bool{true, false} {
		var field *bool
		var accept []wpd.ReadOption
		var query string
		if !strict {
			field = new(false)
			accept = append(accept, wpd.AllowIncomplete())
			query = "?strict=false"
		}
		results := []error{
			errOfStream(logv1.NewEntryServiceClient(c.conn).ReadEntries(ctx, &logv1.ReadEntriesRequest{Log: name, Strict: field})),
			errOfStream(logv1.NewFilterServiceClient(c.conn).FilterEntries(ctx, &logv1.FilterEntriesRequest{Log: name, Strict: field})),
		}
		for _, client := range []*wpd.Client{c.Client(), c.dialled} {
			for _, where := range []string{"", "true"} {
				results = append(results, errOfAll(c.handle(client, name).Read(ctx, wpd.Earliest, append(accept, wpd.Where(where))...)))
			}
		}
		refused := strict && refusal != ""
		for i, err := range results {
			if refused {
				require.ErrorContains(t, err, refusal, i)
				require.ErrorContains(t, err, "strict=false", i)
			} else {
				require.NoError(t, err, i)
			}
		}
		for _, path := range []string{"entries/", "stream/"} {
			if refused {
				c.says(409, "GET", path+name+query, "", refusal)
			} else {
				c.want(200, "GET", path+name+query, "")
			}
		}
	}
}

func TestNoClientTakesAGrownTopicForItsFirstPartition(t *testing.T) {
	c, ctx := newEveryClient(t), t.Context()
	c.create("views", wpd.LogConfig{})
	c.want(200, "POST", "entries/views", `{"data":1}`)
	c.requireReads("views", "")
	log := c.handle(c.dialled, "views")
	_, err := log.SaveSnapshot(ctx, wpd.Before(1), strings.NewReader("state"), wpd.SnapshotOptions{})
	require.NoError(t, err)
	follower, err := log.Reader(ctx, wpd.Tail, wpd.Follow())
	require.NoError(t, err)
	defer func() { require.NoError(t, follower.Close()) }()

	_, err = logv1.NewTopicServiceClient(c.conn).GrowTopic(ctx, &logv1.GrowTopicRequest{Name: "views", Partitions: 4})
	require.NoError(t, err)
	c.requireReads("views", "views~0 to views~3")
	c.requireReads("views~0", "")

	writer, err := log.Writer(ctx)
	require.NoError(t, err)
	lsn, err := writer.Append(ctx, []byte("2"))
	require.NoError(t, errors.Join(err, writer.Close()))
	require.NoError(t, errOf(log.Get(ctx, lsn)))
	require.NoError(t, errOfClosing(log.OpenSnapshot(ctx)))
	for err == nil {
		_, err = follower.Next(ctx)
	}
	require.ErrorIs(t, err, wpd.ErrInvalid)
	require.ErrorContains(t, err, "views~0")
}

func TestIdleFollowersOverHTTPFailWhenTheirTopicGrows(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	c := newEveryClient(t)
	c.create("views", wpd.LogConfig{})
	var bodies []io.ReadCloser
	for _, path := range []string{"entries/views?follow", "stream/views?offset=now&live=sse"} {
		bodies = append(bodies, c.open(200, "GET", path, "").Body)
	}
	_, err := logv1.NewTopicServiceClient(c.conn).GrowTopic(t.Context(), &logv1.GrowTopicRequest{Name: "views", Partitions: 2})
	require.NoError(t, err)
	for _, body := range bodies {
		text, _ := io.ReadAll(body) // a read that fails after its status is broken off
		require.NoError(t, body.Close())
		require.Contains(t, string(text), "views~0 to views~1")
	}
}

func TestNoClientTakesAnUnfinishedRestoreForTheWholeLog(t *testing.T) {
	c, ctx := newEveryClient(t), t.Context()
	imports := c.Client().Service().Imports()
	for name, source := range map[string]string{"restored": "a backup", "mirrored": importing.MirrorSourcePrefix + "a"} {
		require.NoError(t, errOf(imports.Create(ctx, importing.Spec{Name: name, Source: source, First: []wpd.LSN{1}})))
	}
	c.requireReads("restored", "wpd log promote restored")
	c.requireReads("mirrored", "")
	log := c.handle(c.dialled, "restored")
	require.NoError(t, errOfClosing(log.Reader(ctx, wpd.Earliest, wpd.Follow())))
	for _, path := range []string{"entries/restored?follow", "stream/restored?offset=-1&live=sse"} {
		require.NoError(t, c.open(200, "GET", path, "").Body.Close())
	}

	require.NoError(t, imports.Promote(ctx, log.ID()))
	c.requireReads("restored", "")
}

package server_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/rpc/server"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice/servicetest"
)

func newPrefixWorld(t *testing.T) *world {
	e, mem := newEngine(t, wal.Config{FragmentBytes: 1 << 20, CacheBytes: -1})
	s := serve(t, server.Config{Logs: e.startRouter(t)})
	return &world{served: s, engine: e, mem: mem, client: s.logs()}
}

// untilCaughtUp checks the first response of a call, and returns the entries of the later ones by their log.
func untilCaughtUp(t *testing.T, stream logv1.PrefixService_ReadPrefixClient) map[string][]*logv1.Entry {
	response, err := stream.Recv()
	require.NoError(t, err)
	require.Empty(t, response.GetLogs())
	require.False(t, response.GetCaughtUp())
	entries := make(map[string][]*logv1.Entry)
	for !response.GetCaughtUp() {
		require.Regexp(t, `^[A-Za-z0-9_-]+$`, response.GetPosition())
		response, err = stream.Recv()
		require.NoError(t, err)
		for _, log := range response.GetLogs() {
			entries[log.GetLog()] = append(entries[log.GetLog()], log.GetEntries()...)
		}
	}
	return entries
}

func TestSlowPrefixFollower(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newPrefixWorld(t)
		want := make(map[string][]string)
		for _, name := range []string{"a/1", "a/2"} {
			id, producer := w.create(name)
			want[name] = w.fill(id, &producer, 150, 30_000)
		}
		wantAll := func(stream logv1.PrefixService_ReadPrefixClient) {
			got := make(map[string][]string)
			for name, entries := range untilCaughtUp(t, stream) {
				for _, e := range entries {
					got[name] = append(got[name], string(e.GetData()))
				}
			}
			require.Equal(t, want, got)
		}
		slow, err := logv1.NewPrefixServiceClient(w.narrow()).ReadPrefix(t.Context(), &logv1.ReadPrefixRequest{Prefix: "a/", Follow: true})
		require.NoError(t, err)
		time.Sleep(5 * time.Second)
		require.EqualValues(t, 1, w.metric("wpd_rpc_stalled_reads_total"))
		require.EqualValues(t, 1, w.metric("wpd_rpc_read_streams"))
		require.Zero(t, w.engine.logs.Prefetched(), "what was fetched ahead is given up")

		fast, err := logv1.NewPrefixServiceClient(w.conn()).ReadPrefix(t.Context(), &logv1.ReadPrefixRequest{Prefix: "a/"})
		require.NoError(t, err)
		wantAll(fast)
		_, err = fast.Recv()
		require.ErrorIs(t, err, io.EOF)
		wantAll(slow)
	})
}

// A client whose library drops unread responses at an error must not skip them with the loss's position.
func TestPrefixLossComesInACallWithoutEntries(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newPrefixWorld(t)
		id, producer := w.create("a")
		w.fill(id, &producer, 1, 10)
		before := w.mem.Keys("chains/")
		w.fill(id, &producer, 1, 10)
		for _, key := range w.mem.Keys("chains/") {
			if !slices.Contains(before, key) {
				require.True(t, w.mem.Lose(key))
			}
		}
		read := func(from string) (position string, entries int, _ codes.Code) {
			stream, err := logv1.NewPrefixServiceClient(w.conn()).ReadPrefix(t.Context(), &logv1.ReadPrefixRequest{From: from})
			require.NoError(t, err)
			for {
				response, err := stream.Recv()
				if err != nil {
					return position, entries, status.Code(err)
				}
				position = response.GetPosition()
				entries += len(response.GetLogs())
			}
		}
		position, entries, code := read("")
		require.Equal(t, 1, entries)
		require.Equal(t, codes.Unavailable, code)
		_, entries, code = read(position)
		require.Zero(t, entries)
		require.Equal(t, codes.DataLoss, code)
	})
}

// scriptedPrefix gives the steps after a position, which is a number of steps with padding.
type scriptedPrefix struct {
	servicetest.Stub
	steps []prefixStep
}

type prefixStep struct {
	page api.PrefixPage
	err  error
}

// longPosition has the greatest length that a node gives out.
func longPosition(steps int) string { return fmt.Sprintf("%06000d", steps) }

func (p *scriptedPrefix) ReadPrefix(_ context.Context, r api.PrefixRequest) (api.PrefixStream, error) {
	at, err := strconv.Atoi(r.From)
	return &scriptedPrefixStream{steps: p.steps, at: at}, err
}

type scriptedPrefixStream struct {
	steps []prefixStep
	at    int
}

func (s *scriptedPrefixStream) Next(context.Context) (api.PrefixPage, error) {
	if s.at == len(s.steps) {
		return api.PrefixPage{}, io.EOF
	}
	step := s.steps[s.at]
	s.at++
	return step.page, step.err
}

func (s *scriptedPrefixStream) Position() string { return longPosition(s.at) }
func (s *scriptedPrefixStream) Release()         {}
func (s *scriptedPrefixStream) Close() error     { return nil }

func TestPrefixNoticesAndTrimsReachTheGoClient(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		trim := api.PrefixTrim{Name: "a", Log: 1, From: 3, To: 5}
		steps := []prefixStep{
			{page: api.PrefixPage{Position: longPosition(1), DeletedLogs: []api.DeletedLog{{Name: "b", Log: 2}}}},
			{err: &api.PrefixTrimError{Position: longPosition(2), Trim: trim}},
			{err: &api.PrefixTrimError{Position: longPosition(3), Trim: api.PrefixTrim{Name: "c", Log: 3, To: 9}}},
			{page: api.PrefixPage{Position: longPosition(4), Trimmed: []api.PrefixTrim{trim}, MayHaveMissed: true, MayRepeat: []string{"d"}, CaughtUp: true}},
		}
		s := serve(t, server.Config{Logs: &scriptedPrefix{steps: steps}})
		remote, err := client.Dial(t.Context(), client.Config{Addrs: []string{"node:1"}, Dialer: s.dialer})
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, remote.Close()) })
		stream, err := remote.ReadPrefix(t.Context(), api.PrefixRequest{From: "0"})
		require.NoError(t, err)
		for i, want := range steps {
			page, err := stream.Next(t.Context())
			require.Equal(t, want, prefixStep{page, err})
			require.Equal(t, longPosition(i+1), stream.Position())
		}
		require.NoError(t, stream.Close())

		// The trim's position must not overtake the notice before it.
		call, err := logv1.NewPrefixServiceClient(s.conn()).ReadPrefix(t.Context(), &logv1.ReadPrefixRequest{From: "0"})
		for err == nil {
			_, err = call.Recv()
		}
		require.Equal(t, codes.Unavailable, status.Code(err))
	})
}

// A client in another language gets the size of a large value, and none of wpd's own headers.
func TestPrefixHasTheSizeOfALargeValue(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		e, _ := newEngine(t, wal.Config{})
		router := e.startRouter(t)
		client := newClient(router)
		t.Cleanup(func() { require.NoError(t, client.Close()) })
		log, err := client.Create(t.Context(), "a", wpd.LogConfig{})
		require.NoError(t, err)
		writer, err := log.Writer(t.Context())
		require.NoError(t, err)
		const size = 3 << 20
		lsn, err := writer.AppendValue(t.Context(), bytes.NewReader(make([]byte, size)), []fragment.Header{{Key: "own"}})
		require.NoError(t, err)

		s := serve(t, server.Config{Logs: router})
		stream, err := logv1.NewPrefixServiceClient(s.conn()).ReadPrefix(t.Context(), &logv1.ReadPrefixRequest{})
		require.NoError(t, err)
		entries := untilCaughtUp(t, stream)["a"]
		require.Len(t, entries, 1)
		require.EqualValues(t, lsn, entries[0].GetLsn())
		require.EqualValues(t, size, entries[0].GetValueBytes())
		require.Len(t, entries[0].GetHeaders(), 1)
	})
}

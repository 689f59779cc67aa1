package e2e

import (
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/wpd-io/wpd/node"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
)

func TestPlainGRPCReadsAreStrict(t *testing.T) {
	a := newLinesAPI(t, node.Config{Listen: "127.0.0.1:0"})
	config := compacted
	config.Compaction.TombstoneAge = time.Microsecond
	log := a.create("t", config)
	a.want(200, "POST", "entries/t", `{"key":"a","data":1}`+"\n"+`{"key":"b","data":2}`+"\n"+`{"key":"b","tombstone":true}`+"\n"+`{"key":"c","data":3}`)
	a.clean(1)
	a.clean(1)
	cc, err := grpc.NewClient(a.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	require.NoError(t, err)
	defer func() { require.NoError(t, cc.Close()) }()
	read := func(request *logv1.ReadEntriesRequest) (last *logv1.ReadEntriesResponse, _ error) {
		request.LogId = uint64(log.ID())
		stream, err := logv1.NewEntryServiceClient(cc).ReadEntries(t.Context(), request)
		require.NoError(t, err)
		for {
			response, err := stream.Recv()
			if err != nil {
				return last, err
			}
			last = response
		}
	}
	const fromLSN = logv1.ReadFrom_READ_FROM_LSN

	first, err := read(&logv1.ReadEntriesRequest{Limit: 1})
	require.Equal(t, io.EOF, err)
	_, err = read(&logv1.ReadEntriesRequest{From: fromLSN, Value: first.GetNextLsn(), TombstonesFrom: first.GetTombstonesFrom()})
	require.Equal(t, io.EOF, err, "a first pass goes on")

	page, err := read(&logv1.ReadEntriesRequest{Backward: true, Limit: 1})
	require.Equal(t, io.EOF, err)
	require.True(t, page.GetBackward())
	older := &logv1.ReadEntriesRequest{Backward: true, From: fromLSN, Value: page.GetNextLsn(), TombstonesFrom: page.GetTombstonesFrom()}
	_, err = read(older)
	require.Equal(t, io.EOF, err, "a backward read misses no deletions")
	a.want(200, "POST", "entries/t", `{"key":"c","data":4}`)
	a.clean(1)
	_, err = read(older)
	require.ErrorContains(t, err, "in the cleaned part")

	for want, request := range map[string]*logv1.ReadEntriesRequest{
		"missed deletions":    {From: fromLSN, Value: 2},
		"in the cleaned part": {ToLsn: 3},
	} {
		_, err = read(request)
		require.ErrorContains(t, err, want)
		require.ErrorContains(t, err, "strict=false")
		request.Strict = new(false)
		_, err = read(request)
		require.Equal(t, io.EOF, err, want)
	}
}

package rpc

import (
	"bytes"
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/wpd-io/wpd/internal/limits/memlimit"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/txn"
)

// receive passes copies of the pieces to r, as a connection would.
func receive(t *testing.T, r *UploadReceiver, pieces []*UploadPiece) (*logv1.AppendAtomicRequest, func(), error) {
	rest := pieces[1:]
	return r.Receive(t.Context(), "", proto.CloneOf(pieces[0]), func() (*UploadPiece, error) {
		if len(rest) == 0 {
			return nil, io.EOF
		}
		piece := proto.CloneOf(rest[0])
		rest = rest[1:]
		return piece, nil
	})
}

// request has two parts, each with entries of these lengths.
func request(lengths ...int) *logv1.AppendAtomicRequest {
	q := &logv1.AppendAtomicRequest{Id: "x", Sequence: 7, Parts: []*logv1.AtomicPart{{Log: "a", IfTail: 3}, {LogId: 2, Generation: 4}}}
	for _, p := range q.Parts {
		for i, n := range lengths {
			data := bytes.Repeat([]byte{byte(i), 1, 2, 3, 4, 5, 6}, n/7+1)[:n]
			p.Entries = append(p.Entries, &logv1.Entry{Data: data, Headers: []*logv1.Header{{Key: "k", Value: []byte{byte(i)}}}})
		}
	}
	return q
}

func TestRequestArrivesWholeInSmallMessages(t *testing.T) {
	const frame = AppendFrameBytes
	for _, lengths := range [][]int{{0}, {frame, 0, frame - 27, 1}, {5, 2*frame - 31, frame + 1, 0, 9}, make([]int, 12_000)} {
		q := request(lengths...)
		pieces := SplitUpload(q)
		for _, piece := range pieces {
			require.Less(t, proto.Size(piece), frame+100)
		}
		got, release, err := receive(t, NewUploadReceiver(time.Minute), pieces)
		require.NoError(t, err)
		require.True(t, proto.Equal(q, got))
		release()
	}
}

func TestMalformedStreamIsRefused(t *testing.T) {
	r := NewUploadReceiver(time.Minute)
	for says, change := range map[string]func([]*UploadPiece) []*UploadPiece{
		"has 2 items and 12 bytes": func(p []*UploadPiece) []*UploadPiece { return p[:2] },
		"has 6 items and 36 bytes": func(p []*UploadPiece) []*UploadPiece { return append(p, p[2]) },
		"a second head":            func(p []*UploadPiece) []*UploadPiece { return append(p, p[0]) },
		"want only the head":       func(p []*UploadPiece) []*UploadPiece { return p[1:] },
		"the head has 2 parts":     func(p []*UploadPiece) []*UploadPiece { return append(p, &UploadPiece{Part: 2}) },
		"before the first entry":   func(p []*UploadPiece) []*UploadPiece { return []*UploadPiece{p[0], {MoreData: []byte("x")}} },
	} {
		_, _, err := receive(t, r, change(SplitUpload(request(10))))
		require.ErrorIs(t, err, api.ErrInvalid, says)
		require.ErrorContains(t, err, says)
	}
	require.True(t, r.memory.Hold(nil).TryTake(uploadMemoryMax), "refused streams hold no memory")
}

func TestMemoryIsBounded(t *testing.T) {
	r := NewUploadReceiver(time.Minute)
	largest := &logv1.AtomicHead{Items: txn.AtomicItemsMax, ContentBytes: uint32(txn.AtomicBytesMax - txn.Size{Items: txn.AtomicItemsMax}.Bytes())}
	var second error
	_, _, err := r.Receive(t.Context(), "", &UploadPiece{Head: largest}, func() (*UploadPiece, error) {
		r.patience = time.Millisecond
		_, _, second = receive(t, r, []*UploadPiece{{Head: largest}})
		return nil, io.ErrUnexpectedEOF
	})
	require.ErrorIs(t, err, io.ErrUnexpectedEOF, "the largest request is let in")
	require.ErrorAs(t, second, new(*api.BusyError))

	largest.ContentBytes++
	_, _, err = r.Receive(t.Context(), "", &UploadPiece{Head: largest}, nil)
	require.ErrorAs(t, err, new(*api.LimitError), "it is refused before its entries come")
}

func TestRequestMustFitTheMemoryLimit(t *testing.T) {
	refusals := 0
	memlimit.Set(&memlimit.Limit{Total: 512 << 20, InUseMax: 324 << 20, InUse: func() int64 { return 320 << 20 }, Refused: func() { refusals++ }})
	defer memlimit.Set(nil)
	r := NewUploadReceiver(time.Minute)
	_, _, err := receive(t, r, SplitUpload(request(3<<20)))
	var busy *api.BusyError
	require.ErrorAs(t, err, &busy)
	require.ErrorContains(t, err, "memory_limit of 512 MiB")
	_, release, err := receive(t, r, SplitUpload(request(1<<20)))
	require.NoError(t, err)
	release()
	require.Equal(t, 1, refusals)
}

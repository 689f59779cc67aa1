package e2e

import (
	"context"
	"io"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

type (
	snapshotPart = logv1.WriteSnapshotRequest
	valuePart    = logv1.AppendValueRequest
)

func randomBytes(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{byte(n), byte(n >> 16)}).Read(b) // it never fails
	return b
}

func (p *plain) transfers() logv1.TransferServiceClient { return logv1.NewTransferServiceClient(p.cc) }

// sending is an upload that a test sends step by step.
type sending[Request, Response any] struct {
	t      *testing.T
	stream grpc.ClientStreamingClient[Request, Response]
	part   func(data []byte, last bool) *Request
}

func (p *plain) beginSnapshot(ctx context.Context, first *snapshotPart) sending[snapshotPart, logv1.WriteSnapshotResponse] {
	stream, err := p.transfers().WriteSnapshot(ctx)
	require.NoError(p.t, err)
	first.Log = "a"
	first.LogId = uint64(p.log.ID())
	part := func(data []byte, last bool) *snapshotPart { return &snapshotPart{Data: data, Last: last} }
	return sending[snapshotPart, logv1.WriteSnapshotResponse]{p.t, stream, part}.message(first)
}

func (p *plain) beginValue(ctx context.Context, first *valuePart) sending[valuePart, logv1.AppendValueResponse] {
	stream, err := p.transfers().AppendValue(ctx)
	require.NoError(p.t, err)
	first.Log = "a"
	first.LogId = uint64(p.log.ID())
	part := func(data []byte, last bool) *valuePart { return &valuePart{Data: data, Last: last} }
	return sending[valuePart, logv1.AppendValueResponse]{p.t, stream, part}.message(first)
}

func (s sending[Request, Response]) message(m *Request) sending[Request, Response] {
	if err := s.stream.Send(m); err != io.EOF { // then the response says why
		require.NoError(s.t, err)
	}
	return s
}

func (s sending[Request, Response]) data(b []byte) sending[Request, Response] {
	for piece := range slices.Chunk(b, 200<<10) {
		s.message(s.part(piece, false))
	}
	return s
}

// close ends the stream cleanly, without a last message.
func (s sending[Request, Response]) close() (*Response, error) {
	response, err := s.stream.CloseAndRecv()
	if err != nil {
		return nil, rpc.FromStatus(err, true)
	}
	return response, nil
}

func (s sending[Request, Response]) finish() (*Response, error) {
	return s.message(s.part(nil, true)).close()
}

// receiveAll returns the first response of a download, and the data of all. between is called after the first.
func receiveAll[M interface{ GetData() []byte }](recv func() (M, error), between func()) (first M, data []byte, err error) {
	first, err = recv()
	if between != nil {
		between()
	}
	for err == nil {
		var m M
		m, err = recv()
		data = append(data, m.GetData()...)
	}
	if err == io.EOF {
		return first, data, nil
	}
	return first, data, rpc.FromStatus(err, true)
}

func (p *plain) readSnapshot(id uint64, between func()) (*logv1.ReadSnapshotResponse, []byte, error) {
	stream, err := p.transfers().ReadSnapshot(p.ctx, &logv1.ReadSnapshotRequest{Log: "a", SnapshotId: id})
	require.NoError(p.t, err)
	return receiveAll(stream.Recv, between)
}

func (p *plain) readValue(lsn uint64) (*logv1.ReadValueResponse, []byte, error) {
	stream, err := p.transfers().ReadValue(p.ctx, &logv1.ReadValueRequest{Log: "a", Lsn: lsn})
	require.NoError(p.t, err)
	return receiveAll(stream.Recv, nil)
}

func (p *plain) info() wpd.LogInfo {
	info, err := p.log.Info(p.world.ctx)
	require.NoError(p.t, err)
	return info
}

func (p *plain) openExclusive() *logv1.ProducerSequence {
	o, err := logv1.NewLogServiceClient(p.cc).OpenProducer(p.ctx, &logv1.OpenProducerRequest{LogId: uint64(p.log.ID()), Name: "p", Exclusive: true})
	require.NoError(p.t, err)
	return &logv1.ProducerSequence{ProducerId: o.GetProducerId(), Epoch: o.GetEpoch(), Generation: o.GetGeneration(), Sequence: o.GetLastSequence() + 1}
}

func TestTransferSnapshots(t *testing.T) {
	inPlain(t, func(t *testing.T, p *plain) {
		first, data, err := p.readSnapshot(0, nil)
		require.NoError(t, err)
		require.Nil(t, first.GetSnapshot())
		require.EqualValues(t, 1, first.GetNextLsn())
		require.Empty(t, data)

		p.stores(1, &logv1.AppendEntriesRequest{Entries: texts("a", "b", "c", "d")})
		generation := p.openExclusive().GetGeneration()
		state := randomBytes(1500 << 10)
		var saved *logv1.WriteSnapshotResponse
		for range 2 { // a repeat replaces it
			saved, err = p.beginSnapshot(p.ctx, &snapshotPart{NextLsn: 3, Generation: generation, Keep: 2, Trim: true, Metadata: []byte{0xff}, Data: state[:5]}).data(state[5:]).finish()
			require.NoError(t, err)
		}
		require.Len(t, p.info().Snapshots, 1)
		require.EqualValues(t, 3, p.info().First)

		first, data, err = p.readSnapshot(0, nil)
		require.NoError(t, err)
		require.True(t, slices.Equal(state, data))
		require.Equal(t, saved.GetSnapshot().GetId(), first.GetSnapshot().GetId())
		require.EqualValues(t, p.log.ID(), first.GetLogId())
		require.NotZero(t, first.GetIncarnation())
		require.Equal(t, []byte{0xff}, first.GetSnapshot().GetMetadata())

		// The pin keeps that snapshot and the entries after it.
		_, err = p.beginSnapshot(p.ctx, &snapshotPart{NextLsn: 5, Keep: 1, Trim: true, Incarnation: first.GetIncarnation(), Last: true}).close()
		require.NoError(t, err)
		level := &logv1.Level{Incarnation: first.GetIncarnation()}
		require.Equal(t, "cd", p.text(&logv1.ReadEntriesRequest{From: logv1.ReadFrom_READ_FROM_LSN, Value: first.GetNextLsn(), Level: level}))
		_, data, err = p.readSnapshot(saved.GetSnapshot().GetId(), nil)
		require.NoError(t, err)
		require.Len(t, data, len(state))
		first, data, err = p.readSnapshot(0, nil)
		require.NoError(t, err)
		require.EqualValues(t, 5, first.GetNextLsn())
		require.Empty(t, data)
		_, _, err = p.readSnapshot(uint64(p.log.ID()), nil)
		require.ErrorIs(t, err, api.ErrNotFound)

		_, err = p.beginSnapshot(p.ctx, &snapshotPart{NextLsn: 4}).finish()
		require.ErrorAs(t, err, new(*api.StaleError))
		_, err = p.beginSnapshot(p.ctx, &snapshotPart{NextLsn: 9}).finish()
		require.ErrorAs(t, err, new(*api.BeyondTailError))
		_, err = p.beginSnapshot(p.ctx, &snapshotPart{NextLsn: 5, Incarnation: first.GetIncarnation() + 99}).finish()
		require.ErrorIs(t, err, api.ErrInvalid)

		before := p.info().Snapshots
		upload := p.beginSnapshot(p.ctx, &snapshotPart{NextLsn: 5, Generation: generation}).data(state)
		time.Sleep(time.Second)
		p.openExclusive()
		_, err = upload.data(state).finish()
		require.ErrorAs(t, err, new(*api.FencedError))
		require.Equal(t, before, p.info().Snapshots)
	})
}

func TestTransferCutOffNeverCounts(t *testing.T) {
	inPlain(t, func(t *testing.T, p *plain) {
		state := randomBytes(1200 << 10)
		begin := func(ctx context.Context) sending[snapshotPart, logv1.WriteSnapshotResponse] {
			return p.beginSnapshot(ctx, &snapshotPart{NextLsn: 1}).data(state)
		}
		_, err := begin(p.ctx).close()
		require.ErrorContains(t, err, "before a message with last")
		_, err = begin(p.ctx).message(&snapshotPart{Last: true}).finish()
		require.ErrorContains(t, err, "follows the one with last")
		_, err = begin(p.ctx).message(&snapshotPart{Trim: true}).finish()
		require.ErrorContains(t, err, "a later message has trim")
		_, err = p.beginValue(p.ctx, &valuePart{}).data([]byte("small")).close()
		require.ErrorIs(t, err, api.ErrInvalid)
		_, err = p.beginValue(p.ctx, &valuePart{}).data(state).close()
		require.ErrorIs(t, err, api.ErrInvalid)

		ctx, cancel := context.WithCancel(p.ctx)
		begin(ctx).message(&snapshotPart{Last: true})
		time.Sleep(time.Second)
		cancel()

		revoked := begin(with(p.world.ctx, p.token("primary", wpd.TokenConfig{}, "append:a", "trim:a")))
		time.Sleep(time.Second)
		require.NoError(t, p.Client().RevokeToken(p.world.ctx, "primary"))
		time.Sleep(time.Second)
		_, err = revoked.finish()
		require.ErrorIs(t, err, api.ErrUnauthenticated)
		_, err = begin(with(p.world.ctx, p.token("trimmer", wpd.TokenConfig{}, "trim:a"))).finish()
		require.ErrorContains(t, err, "lacks the permission append")

		stalled := begin(p.ctx)
		time.Sleep(logservice.TransferStallTimeout + time.Second)
		_, err = stalled.finish()
		require.ErrorAs(t, err, new(*api.BusyError))

		require.Empty(t, p.info().Snapshots)
		all, err := p.read(&logv1.ReadEntriesRequest{}, 0)
		require.NoError(t, err)
		require.Empty(t, all)
	})
}

func TestTransferValues(t *testing.T) {
	inPlain(t, func(t *testing.T, p *plain) {
		value := randomBytes(1300 << 10)
		headers := []*logv1.Header{{Key: "k", Value: []byte("v")}}
		producer := p.openExclusive()
		for range 2 {
			small, err := p.beginValue(p.ctx, &valuePart{Producer: producer, IfTail: 1, Data: []byte("small")}).finish()
			require.NoError(t, err)
			require.EqualValues(t, 1, small.GetLsn())
		}
		producer.Sequence++
		_, err := p.beginValue(p.ctx, &valuePart{Producer: producer, IfTail: 1}).data(value).finish()
		require.ErrorAs(t, err, new(*api.TailError))
		_, err = p.beginValue(p.ctx, &valuePart{}).data(value).finish()
		require.ErrorAs(t, err, new(*api.FencedError))

		large, err := p.beginValue(p.ctx, &valuePart{Producer: producer, IfTail: 2, Headers: headers}).data(value).finish()
		require.NoError(t, err)
		require.EqualValues(t, 2, large.GetFirstLsn())
		require.EqualValues(t, 8, large.GetLsn())
		_, err = p.beginValue(p.ctx, &valuePart{Producer: producer, IfTail: 2, Headers: headers}).data(value).finish()
		require.ErrorIs(t, err, api.ErrStored)
		producer.Sequence++
		p.stores(9, &logv1.AppendEntriesRequest{Entries: texts("z"), Producer: producer})

		first, data, err := p.readValue(8)
		require.NoError(t, err)
		require.True(t, slices.Equal(value, data))
		require.EqualValues(t, len(value), first.GetValueBytes())
		require.Len(t, first.GetHeaders(), 1)
		require.EqualValues(t, 2, first.GetFirstLsn())
		_, data, err = p.readValue(1)
		require.NoError(t, err)
		require.Equal(t, "small", string(data))
		_, _, err = p.readValue(3)
		require.ErrorIs(t, err, api.ErrNotFound)
		_, _, err = p.readValue(10)
		require.ErrorAs(t, err, new(*api.BeyondTailError))

		lsns := func(r *logv1.ReadEntriesRequest) (lsns []uint64) {
			all, err := p.read(r, 0)
			require.NoError(t, err)
			for _, e := range all {
				lsns = append(lsns, e.GetLsn())
			}
			return lsns
		}
		before, err := p.read(&logv1.ReadEntriesRequest{}, 0)
		require.ErrorContains(t, err, "LSN 8 is a large value")
		require.Len(t, before, 1)
		require.Equal(t, []uint64{1, 8, 9}, lsns(&logv1.ReadEntriesRequest{LargeValues: true}))
		require.Equal(t, []uint64{1, 8}, lsns(&logv1.ReadEntriesRequest{LargeValues: true, Limit: 2}))
		require.Equal(t, []uint64{1, 8, 9}, lsns(&logv1.ReadEntriesRequest{LargeValues: true, From: logv1.ReadFrom_READ_FROM_LAST, Value: 3}))
		require.Equal(t, []uint64{9, 8, 1}, lsns(&logv1.ReadEntriesRequest{LargeValues: true, Backward: true, Limit: 3}))
		all, err := p.read(&logv1.ReadEntriesRequest{LargeValues: true}, 0)
		require.NoError(t, err)
		require.EqualValues(t, len(value), all[1].GetValueBytes())
		require.Len(t, all[1].GetHeaders(), 1)
		p.refuses(logv1.ErrorReason_ERROR_REASON_INVALID, &logv1.AppendEntriesRequest{Entries: all[1:2]})

		// A snapshot whose boundary lies in a value that is still being appended keeps that value whole.
		second, err := logv1.NewLogServiceClient(p.cc).OpenProducer(p.ctx, &logv1.OpenProducerRequest{
			LogId: uint64(p.log.ID()), Name: "values", Generation: producer.GetGeneration(),
		})
		require.NoError(t, err)
		producer = &logv1.ProducerSequence{ProducerId: second.GetProducerId(), Epoch: second.GetEpoch(), Generation: producer.GetGeneration(), Sequence: 1}
		upload := p.beginValue(p.ctx, &valuePart{Producer: producer}).data(value)
		time.Sleep(time.Second)
		saved, err := p.beginSnapshot(p.ctx, &snapshotPart{NextLsn: uint64(p.info().Tail), Generation: producer.GetGeneration(), Trim: true}).finish()
		require.NoError(t, err)
		require.Greater(t, saved.GetSnapshot().GetNextLsn(), uint64(10))
		require.EqualValues(t, 10, p.info().First)
		large, err = upload.finish()
		require.NoError(t, err)
		_, data, err = p.readValue(large.GetLsn())
		require.NoError(t, err)
		require.True(t, slices.Equal(value, data))
	})
}

func TestTransferThroughTakeOver(t *testing.T) {
	inPlain(t, func(t *testing.T, p *plain) {
		half := randomBytes(1500 << 10)
		whole := slices.Concat(half, half)
		value := p.beginValue(p.ctx, &valuePart{}).data(half)
		snapshot := p.beginSnapshot(p.ctx, &snapshotPart{NextLsn: 1}).data(half)
		time.Sleep(time.Second)
		require.Zero(t, p.Writer("a"))
		require.Greater(t, p.info().Tail, wpd.LSN(1))
		p.Kill(0)
		appended, err := value.data(half).finish()
		require.NoError(t, err)
		_, err = snapshot.data(half).finish()
		require.NoError(t, err)
		p.Start(0)

		_, data, err := p.readValue(appended.GetLsn())
		require.NoError(t, err)
		require.True(t, slices.Equal(whole, data))
		_, data, err = p.readSnapshot(0, func() { p.Kill(2) })
		require.NoError(t, err)
		require.True(t, slices.Equal(whole, data))
	})
}

func TestTransferQuotaAndMemory(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t, 1, testcluster.WithConfig(func(_ int, c *node.Config) { c.MemoryLimit = 512 << 20 }))
		p := &plain{world: w, ctx: with(w.ctx, w.root()), log: w.log("a"), cc: w.conn(0)}

		slow := with(w.ctx, w.token("slow", wpd.TokenConfig{AppendBytesPerSec: 100 << 10}, "admin"))
		began := time.Now()
		_, err := p.beginSnapshot(slow, &snapshotPart{NextLsn: 1}).data(randomBytes(1100 << 10)).finish()
		require.NoError(t, err)
		require.GreaterOrEqual(t, time.Since(began), 9*time.Second)

		// The node has memory for four uploads of a token. A fifth ends those that have stalled.
		var stalled []sending[valuePart, logv1.AppendValueResponse]
		for range 4 {
			stalled = append(stalled, p.beginValue(p.ctx, &valuePart{}))
		}
		time.Sleep(2 * time.Second)
		_, err = p.beginValue(p.ctx, &valuePart{}).finish()
		require.NoError(t, err)
		ended := 0
		for _, upload := range stalled {
			if _, err := upload.finish(); err != nil {
				require.ErrorContains(t, err, "has stalled")
				ended++
			}
		}
		require.NotZero(t, ended)
	})
}

// A transfer is an embedded client of the router, so it relies on this.
func TestEmbeddedWriterEndsWithItsLog(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t, 3)
		w.log("a")
		writer := w.writer(w.Node(1).Node().Client(), "a")
		require.NoError(t, w.Client().Delete(w.ctx, "a"))
		time.Sleep(time.Second)
		ctx, cancel := context.WithTimeout(w.ctx, 5*time.Second)
		defer cancel()
		_, err := writer.Append(ctx, nil)
		require.ErrorIs(t, err, wpd.ErrDeleted)
	})
}

func TestTransferToALogCreatedAgain(t *testing.T) {
	inPlain(t, func(t *testing.T, p *plain) {
		old := p.openExclusive()
		deleted := p.log
		require.NoError(t, p.Client().Delete(p.world.ctx, "a"))
		created := p.world.log("a")
		p.log = created
		require.Equal(t, old.GetGeneration(), p.openExclusive().GetGeneration())

		p.log = deleted
		_, err := p.beginSnapshot(p.ctx, &snapshotPart{NextLsn: 1, Generation: old.GetGeneration(), Trim: true}).finish()
		require.ErrorIs(t, err, api.ErrDeleted)
		_, err = p.beginValue(p.ctx, &valuePart{Producer: old}).finish()
		require.ErrorIs(t, err, api.ErrDeleted)

		snapshot, err := p.transfers().WriteSnapshot(p.ctx)
		require.NoError(t, err)
		byName := &snapshotPart{Log: "a", NextLsn: 1, Generation: old.GetGeneration(), Last: true}
		_, err = sending[snapshotPart, logv1.WriteSnapshotResponse]{t: t, stream: snapshot}.message(byName).close()
		require.ErrorContains(t, err, "generation needs log_id")
		value, err := p.transfers().AppendValue(p.ctx)
		require.NoError(t, err)
		_, err = sending[valuePart, logv1.AppendValueResponse]{t: t, stream: value}.message(&valuePart{Log: "a", Producer: old, Last: true}).close()
		require.ErrorContains(t, err, "producer needs log_id")

		p.log = created
		require.Empty(t, p.info().Snapshots)
		require.EqualValues(t, 1, p.info().Tail)
	})
}

func TestAppendIfTakesAnIncarnation(t *testing.T) {
	inPlain(t, func(t *testing.T, p *plain) {
		entries := logv1.NewEntryServiceClient(p.cc)
		first, err := entries.AppendIf(p.ctx, &logv1.AppendIfRequest{Log: "a", Id: "one", IfTail: 1, Entries: texts("a")})
		require.NoError(t, err)
		require.NotZero(t, first.GetIncarnation())
		next := &logv1.AppendIfRequest{Log: "a", Id: "two", IfTail: 2, Entries: texts("b"), Incarnation: first.GetIncarnation() + 99}
		_, err = entries.AppendIf(p.ctx, next)
		require.ErrorContains(t, err, "another copy")
		next.Incarnation = first.GetIncarnation()
		_, err = entries.AppendIf(p.ctx, next)
		require.NoError(t, err)
	})
}

package e2e

import (
	"bytes"
	"context"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
)

// plain uses generated clients alone, at a node that does not write the log.
type plain struct {
	*world
	ctx     context.Context
	log     *wpd.Log
	cc      *grpc.ClientConn
	entries logv1.EntryServiceClient
	metrics *prometheus.Registry
}

func inPlain(t *testing.T, test func(*testing.T, *plain)) {
	bubble.Test(t, func(t *testing.T) {
		metrics := prometheus.NewRegistry()
		w := newWorld(t, 3, testcluster.WithConfig(func(i int, c *node.Config) {
			if i == 1 {
				c.Registerer = metrics
			}
		}))
		p := &plain{world: w, metrics: metrics, ctx: with(w.ctx, w.root()), log: w.log("a"), cc: w.conn(1)}
		p.entries = logv1.NewEntryServiceClient(p.cc)
		test(t, p)
	})
}

func texts(all ...string) (entries []*logv1.Entry) {
	for _, s := range all {
		entries = append(entries, &logv1.Entry{Data: []byte(s)})
	}
	return entries
}

// append returns the first LSN, or the reason in the trailer.
func (p *plain) append(r *logv1.AppendEntriesRequest) (uint64, logv1.ErrorReason) {
	var trailer metadata.MD
	r.Log = "a"
	a, err := p.entries.AppendEntries(p.ctx, r, grpc.Trailer(&trailer))
	var e logv1.Error
	if err != nil {
		require.Len(p.t, trailer.Get(rpc.MetadataError), 1, err)
		require.NoError(p.t, proto.Unmarshal([]byte(trailer.Get(rpc.MetadataError)[0]), &e))
	}
	return a.GetFromLsn(), e.GetReason()
}

func (p *plain) stores(lsn uint64, r *logv1.AppendEntriesRequest) {
	p.t.Helper()
	from, reason := p.append(r)
	require.Equal(p.t, lsn, from, reason)
}

func (p *plain) refuses(want logv1.ErrorReason, r *logv1.AppendEntriesRequest) {
	p.t.Helper()
	_, reason := p.append(r)
	require.Equal(p.t, want, reason)
}

// read waits for the pause after each response.
func (p *plain) read(r *logv1.ReadEntriesRequest, pause time.Duration) (all []*logv1.Entry, _ error) {
	r.Log = "a"
	stream, err := p.entries.ReadEntries(p.ctx, r)
	for err == nil {
		var m *logv1.ReadEntriesResponse
		m, err = stream.Recv()
		all = append(all, m.GetEntries()...)
		time.Sleep(pause)
	}
	if err == io.EOF {
		return all, nil
	}
	return all, rpc.FromStatus(err, true)
}

func (p *plain) text(r *logv1.ReadEntriesRequest) (s string) {
	all, err := p.read(r, 0)
	require.NoError(p.t, err)
	for _, e := range all {
		s += string(e.GetData())
	}
	return s
}

func TestProducerOfADeletedLogDoesNotAppendByName(t *testing.T) {
	inPlain(t, func(t *testing.T, p *plain) {
		open := func(log *wpd.Log) *logv1.AppendEntriesRequest {
			o, err := logv1.NewLogServiceClient(p.cc).OpenProducer(p.ctx, &logv1.OpenProducerRequest{LogId: uint64(log.ID()), Name: "p", Term: 1})
			require.NoError(t, err)
			producer := &logv1.ProducerSequence{ProducerId: o.GetProducerId(), Epoch: o.GetEpoch(), Generation: o.GetGeneration(), Sequence: 1}
			return &logv1.AppendEntriesRequest{LogId: uint64(log.ID()), Entries: texts("x"), Producer: producer}
		}
		old := open(p.log)
		_, err := logv1.NewLogServiceClient(p.cc).DeleteLog(p.ctx, &logv1.DeleteLogRequest{LogId: uint64(p.log.ID())})
		require.NoError(t, err)
		current := open(p.world.log("a"))
		p.refuses(logv1.ErrorReason_ERROR_REASON_DELETED, old)
		p.stores(1, current)
	})
}

func TestRepeatAfterTheEntryLimitWasLowered(t *testing.T) {
	inPlain(t, func(t *testing.T, p *plain) {
		o, err := logv1.NewLogServiceClient(p.cc).OpenProducer(p.ctx, &logv1.OpenProducerRequest{LogId: uint64(p.log.ID()), Name: "p"})
		require.NoError(t, err)
		request := func(sequence uint64, data string) *logv1.AppendEntriesRequest {
			producer := &logv1.ProducerSequence{ProducerId: o.GetProducerId(), Epoch: o.GetEpoch(), Sequence: sequence}
			return &logv1.AppendEntriesRequest{Entries: texts(data), Producer: producer}
		}
		large := strings.Repeat("x", 2000)
		p.stores(1, request(1, large))
		require.NoError(t, p.log.Configure(p.world.ctx, func(c *wpd.LogConfig) { c.EntryBytesMax = 1000 }))
		time.Sleep(time.Second) // every node learns of it
		p.refuses(logv1.ErrorReason_ERROR_REASON_LIMIT, request(2, large))
		p.refuses(logv1.ErrorReason_ERROR_REASON_LIMIT, &logv1.AppendEntriesRequest{Entries: texts(large)})
		p.stores(1, request(1, large))
		p.refuses(logv1.ErrorReason_ERROR_REASON_SEQUENCE, request(1, large+"y"))
		p.stores(2, request(2, "small"))
	})
}

func TestPlainAppendAndRead(t *testing.T) {
	inPlain(t, func(t *testing.T, p *plain) {
		type request = logv1.AppendEntriesRequest
		headers := []*logv1.Header{{Key: "k", Value: []byte("v")}, {BinaryKey: []byte{0xff}}}
		p.stores(1, &request{Entries: []*logv1.Entry{{Data: []byte("a"), Headers: headers}, {}}, IfTail: 1})
		p.refuses(logv1.ErrorReason_ERROR_REASON_TAIL, &request{Entries: texts("x"), IfTail: 1})
		p.refuses(logv1.ErrorReason_ERROR_REASON_INVALID, &request{})
		p.refuses(logv1.ErrorReason_ERROR_REASON_INVALID, &request{Entries: texts("x"), Producer: &logv1.ProducerSequence{}})
		p.refuses(logv1.ErrorReason_ERROR_REASON_LIMIT, &request{Entries: texts(make([]string, 1001)...)})
		p.refuses(logv1.ErrorReason_ERROR_REASON_LIMIT, &request{Entries: []*logv1.Entry{{Headers: []*logv1.Header{{Value: make([]byte, 20<<10)}}}}})

		open := func() *logv1.OpenProducerResponse {
			o, err := logv1.NewLogServiceClient(p.cc).OpenProducer(p.ctx, &logv1.OpenProducerRequest{LogId: uint64(p.log.ID()), Name: "p"})
			require.NoError(t, err)
			return o
		}
		o := open()
		as := func(sequence uint64, all ...string) *request {
			return &request{Entries: texts(all...), Producer: &logv1.ProducerSequence{ProducerId: o.GetProducerId(), Epoch: o.GetEpoch(), Sequence: sequence}}
		}
		p.stores(3, as(1, "b", "c"))
		p.stores(5, as(3, "d"))
		p.stores(3, as(1, "b", "c"))
		p.refuses(logv1.ErrorReason_ERROR_REASON_SEQUENCE, as(3, "other"))
		p.refuses(logv1.ErrorReason_ERROR_REASON_SEQUENCE, as(9, "gap"))
		require.EqualValues(t, 3, open().GetLastSequence())
		p.refuses(logv1.ErrorReason_ERROR_REASON_FENCED, as(4, "x"))

		all, err := p.read(&logv1.ReadEntriesRequest{Level: &logv1.Level{Linearizable: true}}, 0)
		require.NoError(t, err)
		require.Len(t, all, 5)
		for e, err := range p.log.Read(p.world.ctx, wpd.Earliest, wpd.Limit(1)) {
			require.NoError(t, err)
			require.Equal(t, "\xff", e.Headers[1].Key)
			require.True(t, proto.Equal(&logv1.Entry{Data: e.Data, Headers: headers, Lsn: 1, TimeMicros: e.Time.UnixMicro()}, all[0]), all[0])
		}
		require.Equal(t, "c", p.text(&logv1.ReadEntriesRequest{From: logv1.ReadFrom_READ_FROM_LSN, Value: 4, Limit: 1}))
		require.Equal(t, "ab", p.text(&logv1.ReadEntriesRequest{ToLsn: 4}))
		_, err = p.read(&logv1.ReadEntriesRequest{Value: 4}, 0)
		require.ErrorIs(t, err, api.ErrInvalid)

		later := make(chan string)
		since := time.Now().Add(2 * time.Second).UnixMicro()
		go func() {
			later <- p.text(&logv1.ReadEntriesRequest{From: logv1.ReadFrom_READ_FROM_TIME, TimeMicros: since, Follow: true, Limit: 1})
		}()
		time.Sleep(time.Second)
		p.stores(6, &request{Entries: texts("early")})
		time.Sleep(2 * time.Second)
		p.stores(7, &request{Entries: texts("e", "f")})
		require.Equal(t, "e", <-later)

		require.NoError(t, p.log.Trim(p.world.ctx, 3))
		time.Sleep(time.Second) // until this node has applied it
		_, err = p.read(&logv1.ReadEntriesRequest{From: logv1.ReadFrom_READ_FROM_LSN, Value: 1, Level: &logv1.Level{Linearizable: true}}, 0)
		require.Equal(t, &api.TrimmedError{LSN: 1, First: 3}, err)
	})
}

func TestPlainAppendAcrossTakeover(t *testing.T) {
	inPlain(t, func(t *testing.T, p *plain) {
		p.stores(1, &logv1.AppendEntriesRequest{Entries: texts("a")})
		rule := p.Node(0).Faults.Add(blobtest.Fault{Kind: blobtest.Create, Prefix: "chains/", After: blobtest.ErrFault})
		p.Node(0).Faults.Add(blobtest.Fault{Kind: blobtest.Read, Before: blobtest.ErrFault})
		done := make(chan uint64, 1)
		go func() {
			lsn, _ := p.append(&logv1.AppendEntriesRequest{Entries: texts("b")})
			done <- lsn
		}()
		p.Await("a create whose response is lost", func() bool { return rule.Hits() > 0 })
		require.Empty(t, done)
		p.Kill(0)
		require.EqualValues(t, 2, <-done)
		require.Equal(t, "ab", p.text(&logv1.ReadEntriesRequest{Level: &logv1.Level{Linearizable: true}}))
	})
}

func TestPlainReaderThatStalls(t *testing.T) {
	inPlain(t, func(t *testing.T, p *plain) {
		const entries = 24
		for i := 0; i < entries; i += 3 {
			var batch []*logv1.Entry
			for j := range 3 {
				batch = append(batch, &logv1.Entry{Data: bytes.Repeat([]byte{byte(i + j)}, 300<<10)})
			}
			p.stores(uint64(i+1), &logv1.AppendEntriesRequest{Entries: batch})
		}
		all, err := p.read(&logv1.ReadEntriesRequest{Limit: entries - 1, Level: &logv1.Level{Linearizable: true}}, 1500*time.Millisecond)
		require.NoError(t, err)
		require.Len(t, all, entries-1)
		for i, e := range all {
			require.Equal(t, 300<<10, bytes.Count(e.GetData(), []byte{byte(i)}))
		}
		families, err := p.metrics.Gather()
		require.NoError(t, err)
		stalls := 0.0
		for _, f := range families {
			if strings.Contains(f.GetName(), "stalled_reads") {
				stalls += f.GetMetric()[0].GetCounter().GetValue()
			}
		}
		require.Positive(t, stalls)
	})
}

func TestPlainCallsUnderTokens(t *testing.T) {
	inPlain(t, func(t *testing.T, p *plain) {
		p.world.log("b")
		other := with(p.world.ctx, p.token("other", wpd.TokenConfig{}, "admin:b"))
		_, err := p.entries.AppendEntries(other, &logv1.AppendEntriesRequest{Log: "b", LogId: uint64(p.log.ID()), Entries: texts("x")})
		require.ErrorIs(t, rpc.FromStatus(err, true), api.ErrDeleted)
		require.Empty(t, p.text(&logv1.ReadEntriesRequest{Level: &logv1.Level{Linearizable: true}}), "the permission on one log does not reach another")

		p.ctx = with(p.world.ctx, p.token("slow", wpd.TokenConfig{AppendBytesPerSec: 1000}, "read,append,cursor:a"))
		began := time.Now()
		p.stores(1, &logv1.AppendEntriesRequest{Entries: []*logv1.Entry{{Data: make([]byte, 4000)}}})
		require.GreaterOrEqual(t, time.Since(began), 3*time.Second)

		cursors := logv1.NewCursorServiceClient(p.cc)
		set := &logv1.SetCursorRequest{Log: "a", Name: "c", To: &logv1.CursorStart{}}
		_, err = cursors.SetCursor(p.ctx, set)
		require.NoError(t, err)
		set.Hold = new(true)
		_, err = cursors.SetCursor(p.ctx, set)
		require.ErrorIs(t, rpc.FromStatus(err, true), api.ErrNotAllowed)
	})
}

func TestInternalLogsAreHidden(t *testing.T) {
	inPlain(t, func(t *testing.T, p *plain) {
		_, err := p.log.SetCursor(p.world.ctx, "c", wpd.Tail)
		require.NoError(t, err)
		time.Sleep(time.Second)
		const name, id = "$cursors/01", 2
		_, err = p.Node(0).Node().Logs().Info(p.ctx, id, api.WithSizes)
		require.NoError(t, err, "the shard exists")

		for info, err := range p.Client().Logs(p.world.ctx, "") {
			require.NoError(t, err)
			require.Equal(t, "a", info.Name)
		}
		_, err = p.Client().Log(p.world.ctx, name)
		require.ErrorIs(t, err, api.ErrNotFound)
		_, err = p.Client().Create(p.world.ctx, "$cursors/02", wpd.LogConfig{})
		require.ErrorIs(t, err, api.ErrInvalid)

		tried := 0
		for _, m := range methods("wpd.log.") {
			request := requests(t, m, p.log)[0]
			switch r := request.(type) {
			case *logv1.AppendRequest:
				r.Parts[0].LogId = id
			case *logv1.GetLogRequest:
				r.Log = &logv1.GetLogRequest_Id{Id: id}
			default:
				f := m.Input().Fields().ByName("log_id")
				if f == nil {
					continue
				}
				request.ProtoReflect().Set(f, protoreflect.ValueOfUint64(id))
			}
			require.ErrorIs(t, begin(p.ctx, t, p.cc, m, request)(), api.ErrNotFound, m)
			tried++
		}
		require.Greater(t, tried, 20)
	})
}

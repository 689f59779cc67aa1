package node_test

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/grpc"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/records"
	"github.com/wpd-io/wpd/wal/records/recordtest"
	"github.com/wpd-io/wpd/wal/topics"
)

// protocolClient is a client of one node that speaks every protocol.
type protocolClient struct {
	t       *testing.T
	cluster *kafkatest.Cluster
	grpc    *grpc.ClientConn
	http    http.Handler
	data    []byte        // of each append
	ids     *atomic.Int64 // numbers the logs, producers and appends
}

// preparedAppend appends one entry, and waits for the outcome.
type preparedAppend func() error

// appendProtocols prepare an append. They do what needs the bucket, such as opening a producer.
var appendProtocols = []struct {
	name string
	// So many appends of 500 kB are more than one log may have waiting. One append to each of so many other logs then
	// uses up what that log has to leave free.
	toOneLog, otherLogs int
	prepare             func(protocolClient, context.Context, *wpd.Log) preparedAppend
}{
	{"AppendEntries", 80, 24, protocolClient.appendEntries},
	{"AppendIf", 80, 24, protocolClient.appendIf},
	{"AppendRecords", 80, 24, protocolClient.appendRecords},
	{"AppendStream", 102, 13, protocolClient.appendStream}, // many more would slow down the node's reading of all connections
	{"HTTP", 80, 24, protocolClient.post},
	{"Kafka", 80, 24, protocolClient.produce},
}

func (c protocolClient) entries() []*logv1.Entry { return []*logv1.Entry{{Data: c.data}} }

func (c protocolClient) batch() []byte {
	return recordtest.Encode(0, recordtest.Values(string(c.data))...)
}

func (c protocolClient) appendEntries(ctx context.Context, log *wpd.Log) preparedAppend {
	return func() error {
		_, err := logv1.NewEntryServiceClient(c.grpc).AppendEntries(ctx, &logv1.AppendEntriesRequest{Log: log.Name(), Entries: c.entries()})
		return rpc.FromStatus(err, true)
	}
}

func (c protocolClient) appendIf(ctx context.Context, log *wpd.Log) preparedAppend {
	tail, err := log.Tail(ctx)
	require.NoError(c.t, err)
	return func() error {
		request := &logv1.AppendIfRequest{Log: log.Name(), IfTail: uint64(tail), Id: fmt.Sprint(c.ids.Add(1)), Entries: c.entries()}
		_, err := logv1.NewEntryServiceClient(c.grpc).AppendIf(ctx, request)
		return rpc.FromStatus(err, true)
	}
}

func (c protocolClient) appendRecords(ctx context.Context, log *wpd.Log) preparedAppend {
	return func() error {
		batch := c.batch()
		records.SetProducer(batch, topics.Producer{ID: c.ids.Add(1)})
		stream, err := logv1.NewRecordServiceClient(c.grpc).AppendRecords(ctx)
		if err != nil {
			return err
		}
		_ = stream.Send(&logv1.AppendRecordsRequest{Topic: log.Name(), LogId: uint64(log.ID()), Part: batch}) // CloseAndRecv has the error
		_, err = stream.CloseAndRecv()
		return rpc.FromStatus(err, true)
	}
}

func (c protocolClient) appendStream(ctx context.Context, log *wpd.Log) preparedAppend {
	stream, err := logv1.NewEntryServiceClient(c.grpc).AppendStream(ctx)
	require.NoError(c.t, err)
	open := &logv1.StreamOpen{Log: log.Name(), Producer: fmt.Sprint("p", c.ids.Add(1))}
	require.NoError(c.t, stream.Send(&logv1.AppendStreamRequest{Kind: &logv1.AppendStreamRequest_Open{Open: open}}))
	_, err = stream.Recv()
	require.NoError(c.t, err)
	return func() error {
		batch := &logv1.StreamBatch{Sequence: 1, Entries: c.entries()}
		_ = stream.Send(&logv1.AppendStreamRequest{Kind: &logv1.AppendStreamRequest_Batch{Batch: batch}}) // Recv has the error
		_, err := stream.Recv()
		return rpc.FromStatus(err, true)
	}
}

func (c protocolClient) post(ctx context.Context, log *wpd.Log) preparedAppend {
	return func() error {
		w := httptest.NewRecorder()
		c.http.ServeHTTP(w, httptest.NewRequestWithContext(ctx, http.MethodPost, "http://localhost/v1/stream/"+log.Name(), bytes.NewReader(c.data)))
		if w.Code != http.StatusNoContent {
			return fmt.Errorf("status %d: %s", w.Code, w.Body)
		}
		return nil
	}
}

func (c protocolClient) produce(_ context.Context, log *wpd.Log) preparedAppend {
	conn := c.cluster.Conn(0)
	return func() error {
		response, err := conn.Do(kafkatest.ProduceRequest(log.Name(), 0, c.batch()))
		if err != nil {
			return err
		}
		out := response.(*kmsg.ProduceResponse).Topics[0].Partitions[0]
		return kafkatest.ErrorOf(out.ErrorCode, out.ErrorMessage)
	}
}

// connected returns the client with a gRPC connection of its own.
func (c protocolClient) connected() protocolClient {
	tries := rpc.Tries{PauseMin: time.Second, PauseMax: time.Second, Timeout: time.Second}
	conn, err := rpc.Connect(c.cluster.Node(0).Addr(), c.cluster.Net.Host(testcluster.ClientHost).Dial, tries)
	require.NoError(c.t, err)
	c.t.Cleanup(func() { require.NoError(c.t, conn.Close()) })
	c.grpc = conn
	return c
}

// newLog returns a log that is on a chain already, because attaching it needs the bucket.
func (c protocolClient) newLog(d wpd.Durability) *wpd.Log {
	ctx := c.t.Context()
	log, err := c.cluster.Node(0).Client().Create(ctx, fmt.Sprint("log-", c.ids.Add(1)), wpd.LogConfig{Durability: d})
	require.NoError(c.t, err)
	c.data = []byte("x")
	require.NoError(c.t, c.appendEntries(ctx, log)())
	return log
}

// Whatever waits for the bucket through one protocol, a journal log takes appends through every protocol.
func TestJournalLogsPassWaitingAppendsOfEveryProtocol(t *testing.T) {
	const receiveBytes, entryBytes = 12 << 20, 500_000
	for _, blocking := range appendProtocols {
		t.Run(blocking.name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				cluster := kafkatest.Start(t, 1, func(c *node.Config) {
					c.JournalCopies = 1
					c.MemoryLimit = 256 << 20
					c.Log.BufferBytes = 16 << 20
					c.Limits.ReceiveBytes = receiveBytes
				})
				ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
				defer cancel()
				client := protocolClient{t: t, cluster: cluster, http: node.APIHandler(cluster.Node(0).Node()), data: make([]byte, entryBytes), ids: new(atomic.Int64)}
				bulk, prober := client.connected(), client.connected()

				var toOneLog, toOtherLogs []preparedAppend
				one := bulk.newLog(wpd.DurabilityBucket)
				for range blocking.toOneLog {
					toOneLog = append(toOneLog, blocking.prepare(bulk, ctx, one))
				}
				for range blocking.otherLogs {
					toOtherLogs = append(toOtherLogs, blocking.prepare(bulk, ctx, bulk.newLog(wpd.DurabilityBucket)))
				}
				stages := []struct {
					name   string
					load   []preparedAppend
					probes []preparedAppend
				}{{name: "one log", load: toOneLog}, {name: "many logs", load: toOtherLogs}}
				for i := range stages {
					for _, p := range appendProtocols {
						stages[i].probes = append(stages[i].probes, p.prepare(prober, ctx, prober.newLog(wpd.DurabilityJournal)))
					}
				}

				outage := cluster.Node(0).Faults.Add(blobtest.Fault{Kind: blobtest.Create, Hang: true})
				var blockers sync.WaitGroup
				var waiting, stored atomic.Int64
				for _, stage := range stages {
					for _, send := range stage.load {
						waiting.Add(1)
						blockers.Go(func() {
							defer waiting.Add(-1)
							err := send()
							if err == nil {
								stored.Add(1)
								return
							}
							mayBeRefused := errs.Has[*wpd.BusyError](err) || errs.Has[*wpd.TailError](err)
							assert.True(t, mayBeRefused, "%v", err)
						})
						time.Sleep(5 * time.Millisecond) // so that the node reads each request before the next comes
					}
					waited := waiting.Load()
					require.GreaterOrEqual(t, waited, int64(receiveBytes/entryBytes), "appends that wait")
					for i, probe := range stage.probes {
						began := time.Now()
						what := fmt.Sprintf("%s beside %s", appendProtocols[i].name, stage.name)
						assert.NoError(t, probe(), what)
						assert.Less(t, time.Since(began), 100*time.Millisecond, what)
					}
					assert.Equal(t, waited, waiting.Load(), "none has made room")
				}
				require.Positive(t, outage.Hits())
				require.Zero(t, stored.Load())

				outage.Release()
				outage.Remove()
				blockers.Wait()
				require.Positive(t, stored.Load(), "the appends have waited for the bucket")
			})
		})
	}
}

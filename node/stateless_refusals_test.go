package node_test

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/cluster/metalog"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/base/jobs"
	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/records/recordtest"
	"github.com/wpd-io/wpd/wal/streams"
	"github.com/wpd-io/wpd/wal/topics"
)

const (
	// confirmTime is what slowConfirmations adds to each. It is far above the store's other latencies.
	confirmTime = time.Second
	// sharedTime is enough for the two confirmations that a burst of requests may need.
	sharedTime = 3 * confirmTime
	// refusals is the number of batches that a Writer has in flight.
	refusals = 64
)

func isConfirmation(op blobtest.Op) bool { return op.Length == metalog.HeadLen }

func (in *instance) slowConfirmations() *blobtest.Rule {
	return in.faults.Add(blobtest.Fault{Kind: blobtest.Read, Delay: confirmTime, Match: isConfirmation})
}

// rawProducer sends batches without a Writer, which would stop at the first refusal.
type rawProducer struct {
	t       *testing.T
	service logservice.Logs
	log     fragment.LogID
	opened  api.Opened
}

func openRawProducer(t *testing.T, service logservice.Logs, log *wpd.Log) *rawProducer {
	opened, err := service.OpenProducer(t.Context(), api.OpenRequest{Log: log.ID()})
	require.NoError(t, err)
	return &rawProducer{t: t, service: service, log: log.ID(), opened: opened}
}

// send returns where the batch's answer arrives.
func (p *rawProducer) send(sequence uint64, ifTail fragment.LSN) <-chan error {
	var b fragment.BatchBuilder
	require.NoError(p.t, b.Add(nil, []byte("raw")))
	batch := b.Finish(fragment.BatchMeta{Producer: p.opened.ID, ProducerEpoch: p.opened.Epoch, FirstSeq: sequence, LowestSeq: 1})
	answer := make(chan error, 1)
	err := p.service.Append(p.t.Context(), api.AppendRequest{Log: p.log, Batch: batch, IfTail: ifTail}, func(_ api.Ack, err error) { answer <- err })
	if err != nil {
		answer <- err
	}
	return answer
}

func TestStatelessRefusalsShareAConfirmation(t *testing.T) {
	is := func(target error) func(error) bool { return func(err error) bool { return errors.Is(err, target) } }
	storeOne := func(t *testing.T, _ *instance, _ *wpd.Log, p *rawProducer) { require.NoError(t, <-p.send(1, 0)) }
	cases := map[string]struct {
		prepare  func(*testing.T, *instance, *wpd.Log, *rawProducer)
		sequence uint64
		ifTail   fragment.LSN
		want     func(error) bool
	}{
		"tail":     {sequence: 1, ifTail: 99, want: errs.Has[*wpd.TailError]},
		"sequence": {sequence: 9, want: errs.Has[*wpd.SequenceError], prepare: storeOne},
		"unknown":  {sequence: 9, want: is(wpd.ErrUnknownProducer)},
		"fenced": {sequence: 1, want: errs.Has[*wpd.FencedError], prepare: func(t *testing.T, _ *instance, log *wpd.Log, _ *rawProducer) {
			_, err := log.Writer(t.Context(), wpd.Exclusive())
			require.NoError(t, err)
		}},
		"closed": {sequence: 1, want: is(api.ErrLogClosed), prepare: func(t *testing.T, in *instance, log *wpd.Log, _ *rawProducer) {
			_, err := node.Router(in.Node).Streams().Do(t.Context(), streams.Request{Log: log.ID(), Post: &streams.Post{Close: true}})
			require.NoError(t, err)
		}},
		"deleted": {sequence: 1, want: is(wpd.ErrDeleted), prepare: func(t *testing.T, in *instance, log *wpd.Log, _ *rawProducer) {
			require.NoError(t, in.Client().Delete(t.Context(), log.Name()))
		}},
		"duplicate": {sequence: 1, want: is(nil), prepare: storeOne},
	}
	for name, c := range cases {
		for _, transport := range []string{"embedded", "grpc"} {
			t.Run(name+"/"+transport, func(t *testing.T) {
				bubble.Test(t, func(t *testing.T) {
					var network testcluster.Network
					b := newStatelessBucket(t)
					b.config.Listener = network.Listen()
					b.config.Jobs = jobs.Held(jobs.Confirmation)
					in := b.start()
					defer in.kill()
					var service logservice.Logs = node.Router(in.Node)
					if transport == "grpc" {
						dialled, err := client.Dial(t.Context(), client.Config{Addrs: []string{inMemoryAddr}, Dialer: network.DialContext})
						require.NoError(t, err)
						defer func() { require.NoError(t, dialled.Close()) }()
						service = dialled
					}
					log := in.put(t, "refusing", "1")
					refused := openRawProducer(t, service, log)
					healthy := openRawProducer(t, service, in.put(t, "healthy", "1"))
					if c.prepare != nil {
						c.prepare(t, in, log, refused)
					}

					defer in.slowConfirmations().Remove()
					began := time.Now()
					var answers []<-chan error
					for range refusals {
						answers = append(answers, refused.send(c.sequence, c.ifTail))
					}
					require.NoError(t, <-healthy.send(1, 0))
					require.Less(t, time.Since(began), confirmTime, "the other log waits for no confirmation")
					for _, answer := range answers {
						err := <-answer
						require.True(t, c.want(err), "the answer is %v", err)
					}
					require.Less(t, time.Since(began), sharedTime)
				})
			})
		}
	}
}

// lateConfirmations reads at once, and holds the result back.
type lateConfirmations struct {
	blobstore.Raw
	holding atomic.Bool
	held    atomic.Int64
	release chan struct{}
}

func (s *lateConfirmations) ReadRange(ctx context.Context, key string, offset, length int64) ([]byte, int64, error) {
	data, size, err := s.Raw.ReadRange(ctx, key, offset, length)
	if length != metalog.HeadLen || !s.holding.Load() {
		return data, size, err
	}
	s.held.Add(1)
	select {
	case <-s.release:
		return data, size, err
	case <-ctx.Done():
		return nil, 0, ctx.Err()
	}
}

// A confirmation that has read before the successor's start says nothing about a later batch.
func TestStatelessRefusalNeedsALaterConfirmation(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := newStatelessBucket(t)
		b.config.Jobs = jobs.Held(jobs.Confirmation) // a request does not share a confirmation that began before it
		old := b.connect()
		late := &lateConfirmations{Raw: old.faults, release: make(chan struct{})}
		old.store = blobstore.New(late, blobstore.Options{})
		require.NoError(t, b.open(old))
		defer old.kill()
		p := openRawProducer(t, node.Router(old.Node), old.put(t, "a", "1"))
		synctest.Wait()

		late.holding.Store(true)
		early := p.send(1, 99)
		for late.held.Load() == 0 {
			time.Sleep(time.Millisecond)
		}
		blind := old.faults.Add(blobtest.Fault{Kind: blobtest.Read, Hang: true, Match: isConfirmation}) // a hedge would see the successor
		in := b.start()
		defer in.kill()
		in.put(t, "a", "2")
		require.NoError(t, old.Err(), "it does not know yet")
		later := p.send(1, 3) // the true tail
		close(late.release)
		require.True(t, errs.Has[*wpd.TailError](<-early), "the held confirmation has succeeded")
		blind.Remove()
		err := <-later
		require.ErrorIs(t, err, node.ErrSuperseded)
		require.False(t, errs.Has[*wpd.TailError](err))
	})
}

// kafkaExchange sends requests without waiting, and returns their responses. They must have flexible versions.
func kafkaExchange(t *testing.T, conn net.Conn, requests ...kmsg.Request) (responses []kmsg.Response) {
	for i, req := range requests {
		_, err := conn.Write(kafkatest.Frame(req, int32(i)))
		require.NoError(t, err)
	}
	for _, req := range requests {
		var size uint32
		require.NoError(t, binary.Read(conn, binary.BigEndian, &size))
		frame := make([]byte, size)
		_, err := io.ReadFull(conn, frame)
		require.NoError(t, err)
		const headerBytes = 5
		resp := req.ResponseKind()
		require.NoError(t, resp.ReadFrom(frame[headerBytes:]))
		responses = append(responses, resp)
	}
	return responses
}

func TestStatelessKafkaRefusalsShareAConfirmation(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var network testcluster.Network
		b := newStatelessBucket(t)
		b.config.Kafka = node.KafkaConfig{Listener: network.Listen(), Advertise: kafkatest.Addr("node")}
		b.config.Jobs = jobs.Held(jobs.Confirmation)
		in := b.start()
		defer in.kill()
		_, err := node.Router(in.Node).Topics().Create(t.Context(), "t", 1, topics.Config{}, false)
		require.NoError(t, err)
		conn, err := network.DialContext(t.Context(), "")
		require.NoError(t, err)
		defer conn.Close() //nolint:errcheck // the node may have closed it
		produce := func(sequence int32) kmsg.Request {
			batch := recordtest.Batch(0, recordtest.Record{Time: time.Now().UnixMilli(), Value: []byte("x")})
			batch.ProducerID = 7
			batch.ProducerEpoch = 0
			batch.FirstSequence = sequence
			return kafkatest.ProduceRequest("t", 0, recordtest.Seal(batch))
		}
		codeOf := func(resp kmsg.Response) int16 { return resp.(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode }
		require.Zero(t, codeOf(kafkaExchange(t, conn, produce(0))[0]))
		defer in.slowConfirmations().Remove()

		began := time.Now()
		var gaps []kmsg.Request
		for i := range int32(16) {
			gaps = append(gaps, produce(10+i))
		}
		for _, resp := range kafkaExchange(t, conn, gaps...) {
			require.Equal(t, kerr.OutOfOrderSequenceNumber.Code, codeOf(resp))
		}
		require.Less(t, time.Since(began), sharedTime)

		began = time.Now()
		lookup := &kmsg.MetadataRequest{Version: 9, Topics: []kmsg.MetadataRequestTopic{{Topic: new("t")}}}
		for i := range refusals {
			lookup.Topics = append(lookup.Topics, kmsg.MetadataRequestTopic{Topic: new(fmt.Sprint("missing-", i))})
		}
		found := kafkaExchange(t, conn, lookup)[0].(*kmsg.MetadataResponse).Topics
		require.Len(t, found, 1+refusals)
		require.Zero(t, found[0].ErrorCode)
		for _, topic := range found[1:] {
			require.Equal(t, kerr.UnknownTopicOrPartition.Code, topic.ErrorCode)
		}
		require.Less(t, time.Since(began), sharedTime)
	})
}

package e2e

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/adopt"
	"github.com/wpd-io/wpd/internal/service/txncoordinator"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/decoder"
	"github.com/wpd-io/wpd/wal/offline"
	"github.com/wpd-io/wpd/wal/records/recordtest"
	"github.com/wpd-io/wpd/wal/txn"
)

// inBothVersions runs a test with a producer "x" of each version of KIP-890.
func inBothVersions(t *testing.T, nodes int, test func(w *world, p *producer)) {
	for _, version := range []int{1, 2} {
		t.Run(fmt.Sprint("version ", version), func(t *testing.T) {
			inWorld(t, nodes, nil, func(w *world) { test(w, w.producer("x", version)) })
		})
	}
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func shardOf(id string) string { return fmt.Sprintf("$transactions/%02d", txncoordinator.ShardOf(id)) }

func (w *world) move(to int, logs ...string) {
	for _, log := range logs {
		must(w.Node(to).Node().MoveLog(w.Context(), log, w.Node(to).Name))
	}
}

func (w *world) kill(nodes ...int) {
	w.Kill(nodes...)
	w.Start(nodes...)
	w.AwaitBrokers()
}

func (w *world) log(name string) *wpd.Log { return must(w.Client().Log(w.Context(), name)) }

// read returns a log's entries, separated by spaces.
func (w *world) read(l *wpd.Log, from wpd.Position, opts ...wpd.ReadOption) string {
	w.Helper()
	ctx, cancel := context.WithTimeout(w.Context(), 2*time.Minute)
	defer cancel()
	var all []string
	for e, err := range l.Read(ctx, from, append(opts, wpd.AllowIncomplete())...) {
		if errs.Has[*wpd.DataLossError](err) {
			e.Data, err = []byte("lost"), nil
		}
		require.NoError(w, err)
		all = append(all, string(e.Data))
	}
	return strings.Join(all, " ")
}

// committed waits for the open transactions of a log, and returns its entries.
func (w *world) committed(name string) string {
	w.Helper()
	return w.read(w.log(name), wpd.Earliest, wpd.Linearizable())
}

func (w *world) bucket() *blobtest.Mem { return w.Store.(*blobtest.Mem) }

func (w *world) offline(bucket *blobtest.Mem, name string, o offline.ReadOptions) string {
	b := must(offline.Open(w.Context(), blobstore.New(bucket, blobstore.Options{}), offline.Options{}))
	var all []string
	for e, err := range b.Read(w.Context(), must(b.Find(name)), o) {
		if errs.Has[*wpd.DataLossError](err) {
			e.Data, err = []byte("lost"), nil
		}
		all = append(all, string(must(e.Data, err)))
	}
	return strings.Join(all, " ")
}

// decoded returns the committed entries of each log by the second decoder, which has no keys.
func decoded(bucket *blobtest.Mem) map[string][]string {
	all := map[string][]string{}
	for _, l := range must(decoder.Read(bucket.Keys(""), func(key string) ([]byte, error) { b, _ := bucket.Object(key); return b, nil })) {
		for _, e := range l.Committed() {
			all[l.Name] = append(all[l.Name], string(e.Data))
		}
	}
	return all
}

// recover starts a single node on a bucket.
func (w *world) recover(bucket *blobtest.Mem) ([]adopt.AbortedTransaction, *wpd.Client) {
	home := &testcluster.World{Raw: bucket, Dir: filepath.Join(w.TempDir(), "node")}
	r := must(node.OpenRecovery(w.Context(), node.RecoverConfig{Store: blobstore.New(bucket, blobstore.Options{}), DataDir: home.Dir}))
	report := must(r.Run(w.Context()))
	require.NoError(w, r.Close())
	p := must(home.Start(w.Context()))
	w.Cleanup(p.Crash)
	return report.Aborted, p.Client()
}

// ask sends a request to each node in turn, until it gets an answer that a client would not retry.
func ask[R kmsg.Response](w *world, req kmsg.Request, code func(R) int16) (resp R, err error) {
	for end := time.Now().Add(time.Minute); time.Now().Before(end); time.Sleep(20 * time.Millisecond) {
		for _, i := range w.Up() {
			var answer kmsg.Response
			var conn *kafkatest.Conn
			if conn, err = w.Connect(i); err != nil {
				continue
			}
			answer, err = conn.Do(req)
			if conn.Close(); err != nil {
				continue
			}
			resp = answer.(R)
			if err = kerr.ErrorForCode(code(resp)); !kerr.IsRetriable(err) && err != kerr.ConcurrentTransactions || err == kerr.UnstableOffsetCommit {
				return resp, err
			}
		}
	}
	return resp, err
}

// producer is a transactional client of the topic "t" and the group "g".
type producer struct {
	w *world
	txn.Producer
	name      string
	version   int
	timeout   time.Duration
	sequences [2]int32
}

func (w *world) producer(id string, version int) *producer {
	p := &producer{w: w, Producer: txn.Producer{ID: -1, Epoch: -1}, name: id, version: version, timeout: time.Minute}
	require.NoError(w, p.init())
	return p
}

func (p *producer) init() error {
	req := &kmsg.InitProducerIDRequest{Version: 5, TransactionalID: &p.name, TransactionTimeoutMillis: int32(p.timeout.Milliseconds()), ProducerID: p.ID, ProducerEpoch: p.Epoch}
	resp, err := ask(p.w, req, func(r *kmsg.InitProducerIDResponse) int16 { return r.ErrorCode })
	if err == nil {
		p.ID, p.Epoch, p.sequences = resp.ProducerID, resp.ProducerEpoch, [2]int32{}
	}
	return err
}

func (p *producer) add(partitions ...int32) error {
	if p.version == 2 {
		return nil
	}
	_, err := ask(p.w, &kmsg.AddPartitionsToTxnRequest{
		Version: 3, TransactionalID: p.name, ProducerID: p.ID, ProducerEpoch: p.Epoch, Topics: []kmsg.AddPartitionsToTxnRequestTopic{{Topic: "t", Partitions: partitions}},
	}, func(r *kmsg.AddPartitionsToTxnResponse) int16 { return r.Topics[0].Partitions[0].ErrorCode })
	return err
}

// batch returns the producer's next request for a partition. A value's key is its first letter.
func (p *producer) batch(partition int32, values ...string) *kmsg.ProduceRequest {
	all := recordtest.Values(values...)
	for i := range all {
		all[i].Key = all[i].Value[:1]
	}
	b := recordtest.Batch(0, all...)
	b.Attributes, b.ProducerID, b.ProducerEpoch, b.FirstSequence = 0x10, p.ID, p.Epoch, p.sequences[partition]
	req := kafkatest.ProduceRequest("t", partition, recordtest.Seal(b))
	req.Version, req.TransactionID = int16(10+p.version), &p.name
	return req
}

func produceCode(r *kmsg.ProduceResponse) int16 { return r.Topics[0].Partitions[0].ErrorCode }

func (p *producer) send(partition int32, values ...string) (err error) {
	if err = p.add(partition); err == nil {
		_, err = ask(p.w, p.batch(partition, values...), produceCode)
	}
	if err == nil {
		p.sequences[partition] += int32(len(values))
	}
	return err
}

func (w *world) findGroup() {
	must(ask(w, &kmsg.FindCoordinatorRequest{Version: 3, CoordinatorKey: "g"}, func(r *kmsg.FindCoordinatorResponse) int16 { return r.ErrorCode }))
}

func (p *producer) offset(next int64, member string, generation int32) (err error) {
	if p.w.findGroup(); p.version == 1 {
		_, err = ask(p.w, &kmsg.AddOffsetsToTxnRequest{Version: 3, TransactionalID: p.name, ProducerID: p.ID, ProducerEpoch: p.Epoch, Group: "g"},
			func(r *kmsg.AddOffsetsToTxnResponse) int16 { return r.ErrorCode })
	}
	if err == nil {
		_, err = ask(p.w, &kmsg.TxnOffsetCommitRequest{
			Version: int16(3 + p.version), TransactionalID: p.name, ProducerID: p.ID, ProducerEpoch: p.Epoch, Group: "g", MemberID: member, Generation: generation,
			Topics: []kmsg.TxnOffsetCommitRequestTopic{{Topic: "t", Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: next}}}},
		}, func(r *kmsg.TxnOffsetCommitResponse) int16 { return r.Topics[0].Partitions[0].ErrorCode })
	}
	return err
}

// write puts a number into both partitions, and makes it the group's offset.
func (p *producer) write(n int64) error {
	return errors.Join(p.send(0, fmt.Sprint(n)), p.send(1, fmt.Sprint(n)), p.offset(n, "", -1))
}

func (p *producer) endRequest(commit bool) *kmsg.EndTxnRequest {
	return &kmsg.EndTxnRequest{Version: int16(3 + p.version), TransactionalID: p.name, ProducerID: p.ID, ProducerEpoch: p.Epoch, Commit: commit}
}

func (p *producer) end(commit bool) error {
	resp, err := ask(p.w, p.endRequest(commit), func(r *kmsg.EndTxnResponse) int16 { return r.ErrorCode })
	if err == nil && p.version == 2 {
		p.ID, p.Epoch, p.sequences = resp.ProducerID, resp.ProducerEpoch, [2]int32{}
	}
	return err
}

func (w *world) ok(all ...error) {
	w.Helper()
	require.NoError(w, errors.Join(all...))
}

func (w *world) groupOffset(stable bool) (int64, error) {
	resp, err := ask(w, &kmsg.OffsetFetchRequest{Version: 7, Group: "g", RequireStable: stable, Topics: []kmsg.OffsetFetchRequestTopic{{Topic: "t", Partitions: []int32{0}}}},
		func(r *kmsg.OffsetFetchResponse) int16 {
			if r.ErrorCode != 0 {
				return r.ErrorCode
			}
			return r.Topics[0].Partitions[0].ErrorCode
		})
	if err != nil {
		return 0, err
	}
	return resp.Topics[0].Partitions[0].Offset, nil
}

// agree checks that exactly these numbers were committed by write.
func (w *world) agree(numbers ...int64) {
	w.Helper()
	want := strings.Trim(fmt.Sprint(numbers), "[]")
	require.Equal(w, []string{want, want}, []string{w.committed("t~0"), w.committed("t~1")})
	require.Equal(w, numbers[len(numbers)-1], must(w.groupOffset(true)))
}

func (w *world) state(id string) (kmsg.DescribeTransactionsResponseTransactionState, error) {
	resp, err := ask(w, &kmsg.DescribeTransactionsRequest{TransactionalIDs: []string{id}}, func(r *kmsg.DescribeTransactionsResponse) int16 { return r.TransactionStates[0].ErrorCode })
	return resp.TransactionStates[0], err
}

// transfer is an atomic append of one value to both partitions.
func (w *world) transfer(c *wpd.Client, value string) (a wpd.Atomic) {
	for _, name := range []string{"t~0", "t~1"} {
		a.Parts = append(a.Parts, wpd.Part{Log: must(c.Log(w.Context(), name)), Entries: []wpd.Entry{{Data: []byte(value)}}})
	}
	return a
}

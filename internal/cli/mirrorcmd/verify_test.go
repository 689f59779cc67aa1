package mirrorcmd_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/node"
)

// sides are two servers. The tests of verify write to both, so that they can make them differ.
type sides struct{ from, to clitest.TopicWorld }

func newSides(t *testing.T) sides {
	start := func() clitest.TopicWorld {
		return clitest.TopicWorld{World: clitest.OnRealTime(t).Serve(node.Config{Kafka: node.KafkaConfig{Listen: "127.0.0.1:0"}})}
	}
	t.Parallel()
	return sides{start(), start()}
}

func (s sides) both(line string) {
	s.from.OK(strings.Fields(line)...)
	s.to.OK(strings.Fields(line)...)
}

// mirror runs wpd mirror with the words of line and the source's address, and returns its stdout.
func (s sides) mirror(code int, line string) string {
	s.to.T.Helper()
	got, stdout, stderr := s.to.Run(strings.Fields("mirror " + line + " --from " + s.from.Node.KafkaAddr().String())...)
	require.Equal(s.to.T, code, got, stdout+stderr)
	return stdout
}

var recordTime = time.Now().Add(-time.Hour)

// produceWords sends a record for each word: KEY=VALUE, or KEY for a tombstone.
func produceWords(w clitest.TopicWorld, topic, words string, changes ...func(*kgo.Record)) {
	var all []*kgo.Record
	for word := range strings.FieldsSeq(words) {
		key, value, hasValue := strings.Cut(word, "=")
		r := &kgo.Record{Topic: topic, Key: []byte(key), Timestamp: recordTime, Headers: []kgo.RecordHeader{{Key: "h", Value: []byte{}}}}
		if hasValue {
			r.Value = []byte(value)
		}
		all = append(all, r)
	}
	for i, change := range changes {
		change(all[i])
	}
	require.NoError(w.T, w.Kafka(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0)).ProduceSync(w.T.Context(), all...).FirstErr())
}

func TestVerifyFindsEachDifference(t *testing.T) {
	s := newSides(t)
	changes := []func(*kgo.Record){
		func(r *kgo.Record) { r.Key = nil },
		func(r *kgo.Record) { r.Value = nil },
		func(r *kgo.Record) { r.Headers[0].Value = nil },
		func(r *kgo.Record) { r.Timestamp = recordTime.Add(time.Millisecond) },
	}
	s.both("topic create t --partitions 4")
	toEach := make([]func(*kgo.Record), len(changes))
	for i, change := range changes {
		toEach[i] = func(r *kgo.Record) { r.Partition = int32(i) }
		changes[i] = func(r *kgo.Record) { toEach[i](r); change(r) }
	}
	produceWords(s.from, "t", "= = = =", toEach...)
	produceWords(s.to, "t", "= = = =", toEach...)
	s.both("group reset g --topic t --to latest")
	require.Regexp(t, `topic t +4 +4 records +equal\ngroup g +4 +4 offsets +equal\n\nresult: equal\n`, s.mirror(exit.Done, "verify --topic t"))
	require.Contains(t, s.mirror(exit.Unknown, "verify --topic t --topic other"), "topic other: not compared")

	produceWords(s.from, "t", "= = = = a=1", toEach...)
	produceWords(s.to, "t", "= = = =", changes...)
	s.from.OK("group", "reset", "g", "--topic", "t", "--to", "latest")
	s.to.OK("topic", "set", "t", "--retention-age", "1d")
	report := s.mirror(exit.DataLoss, "verify --topic t")
	for i, field := range []string{"key", "value", "headers", "timestamp"} {
		require.Contains(t, report, fmt.Sprintf("partition %d: other content in 1 record at offset 1: first in the %s\n", i, field))
	}
	require.Contains(t, report, "partition 0: the source's committed records end at offset 3, and wpd's already at 2")
	require.Contains(t, report, `retention.ms is "-1" at the source, and "86400000" in wpd`)
	require.Contains(t, report, "group g, partition 1: t: the offset is 2 at the source, and 1 in wpd")
}

// transact writes a transaction of one record, which takes two offsets.
func transact(w clitest.TopicWorld, topic, word string, commit kgo.TransactionEndTry) {
	c := w.Kafka(kgo.TransactionalID(topic))
	require.NoError(w.T, c.BeginTransaction())
	key, value, hasValue := strings.Cut(word, "=")
	r := &kgo.Record{Topic: topic, Key: []byte(key), Timestamp: recordTime}
	if hasValue {
		r.Value = []byte(value)
	}
	require.NoError(w.T, c.ProduceSync(w.T.Context(), r).FirstErr())
	require.NoError(w.T, c.EndTransaction(w.T.Context(), commit))
	require.Eventually(w.T, func() bool { return !strings.Contains(w.OK("transaction", "list", "--open"), topic) }, time.Minute, 5*time.Millisecond)
}

func TestVerifyTellsLossFromCompaction(t *testing.T) {
	s := newSides(t)
	const compact = " --compact --tombstone-age 0 --compact-dirty-ratio 0"
	for _, topic := range []string{"cleaned", "value", "tombstone"} {
		s.both("topic create " + topic + compact)
	}
	s.both("topic create aborted")
	s.both("topic create trimmed")
	for _, w := range []clitest.TopicWorld{s.from, s.to} {
		produceWords(w, "cleaned", "a=1 b=1 a=2 c=1 b")
		produceWords(w, "trimmed", "a=1 b=1 c=1")
		produceWords(w, "tombstone", "a=1")
		transact(w, "tombstone", "a", w == s.from)
		transact(w, "value", "a=1", w == s.from)
		transact(w, "aborted", "a=1", w == s.to)
	}
	require.Contains(t, s.mirror(exit.DataLoss, "verify --topic aborted"), "the source lacks 1 record at offset 0")

	s.to.OK("gc", "run", "--wait")
	s.to.OK("gc", "run", "--wait")
	require.Regexp(t, `(?s)records? +equal in part\n.*compacted or trimmed: [23]\n`, s.mirror(exit.Done, "verify --topic cleaned"))
	require.Contains(t, sides{s.to, s.from}.mirror(exit.Done, "verify --topic cleaned"), "compacted or trimmed")
	require.Contains(t, s.mirror(exit.DataLoss, "verify --topic value"), "wpd lacks 1 record at offset 0")
	require.Contains(t, s.mirror(exit.DataLoss, "verify --topic tombstone"), "wpd lacks 1 record at offset 1")

	s.from.OK("log", "trim", "trimmed~0", "--before", "3", "--yes")
	require.Contains(t, s.mirror(exit.Done, "verify --topic trimmed"), "offsets 0 to 1, which the source has trimmed")
	require.Contains(t, sides{s.to, s.from}.mirror(exit.Unknown, "verify --topic trimmed"), "starts at offset 0, and wpd only at 2")
}

func TestVerifyWhileTheSourceGrows(t *testing.T) {
	s := newSides(t)
	s.from.OK("topic", "create", "t")
	produceWords(s.from, "t", "a=1 b=2")
	transact(s.from, "t", "aborted=1", kgo.TryAbort)
	s.from.OK("group", "reset", "g", "--topic", "t", "--to", "1")
	s.mirror(exit.Done, "--topic t --config retention.ms=86400000")
	require.Contains(t, s.mirror(exit.Done, "check --topic t"), "0 problems, 0 warnings")
	require.Contains(t, s.mirror(exit.Done, "verify --topic t"), "which has its own")
	require.Regexp(t, `2 records +equal in part`, s.mirror(exit.Done, "verify --topic t --config retention.ms=86400000"))
	s.to.OK("topic", "set", "t", "--config", "retention.ms=-1")
	require.Contains(t, s.mirror(exit.Conflict, "verify --topic t"), `retention.ms should be "86400000"`)
	s.mirror(exit.Done, "--topic t --delete-config retention.ms")
	s.to.OK("topic", "set", "t", "--config", "retention.ms=86400000")
	require.Contains(t, s.mirror(exit.Conflict, "verify --topic t"), "retention.ms is")
	s.to.OK("topic", "set", "t", "--config", "retention.ms=-1")

	produceWords(s.from, "t", "c=3")
	s.from.OK("group", "reset", "g", "--topic", "t", "--to", "2")
	report := s.mirror(exit.Unknown, "verify --topic t --wait 0s")
	require.Contains(t, report, "committed records end at offset 5, and wpd's already at 4")
	require.Contains(t, report, "the offset is 2 at the source, and 1 in wpd")

	s.to.Go("mirror", "--follow", "--topic", "t", "--from", s.from.Node.KafkaAddr().String())
	producer := s.from.Kafka(kgo.ProducerLinger(0))
	ctx, stop := context.WithCancel(t.Context())
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		for producer.ProduceSync(ctx, kgo.StringRecord("more")).FirstErr() == nil {
		}
	}()
	defer func() {
		stop()
		<-stopped
	}()
	require.Contains(t, s.mirror(exit.Done, "verify --topic t --wait 1m --groups=false"), "result: equal\n")
}

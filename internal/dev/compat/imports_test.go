package compat_test

import (
	"os"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/dev/compat"
)

// serveSource starts the node that has the original of the topic "mirrored".
func serveSource(t *testing.T, data compat.Data) server {
	t.Helper()
	return serve(t, compat.Data{Bucket: data.Source, Stateless: true})
}

// continueMirror goes on with the released copy: it mirrors a further record and a later offset, and promotes the topic.
func continueMirror(t *testing.T, s server, data compat.Data) {
	t.Helper()
	source := serveSource(t, data)
	defer source.stop()
	client := source.kafkaClient(t, kgo.ProducerBatchCompression(kgo.NoCompression()))
	defer client.Close()
	topic, groups := topicNamed(data.Kafka.Topics, "mirrored"), data.Kafka.Groups
	group := &groups[slices.IndexFunc(groups, func(g compat.Group) bool { return g.Topic == topic.Name })]
	produce(t, client, topic, 1, compat.Record{Millis: 1e12, Value: []byte("mirrored by the current code")})
	group.Offset++
	commitOffset(t, client, *group)

	s.wpd(t, "mirror", "--from", source.kafka, "--topic", topic.Name)
	requireRecords(t, s, []compat.Topic{*topic})
	requireOffset(t, s.kafkaClient(t), *group)
	s.wpd(t, "mirror", "promote", "--from", source.kafka, "--topic", topic.Name, "--quiet-for=1ms")
	topic.Mirrored = false
}

// requireStop requires that the copy "stopped" still says why its mirror has stopped.
func requireStop(t *testing.T, s server) {
	t.Helper()
	require.Contains(t, s.wpd(t, "topic", "show", "stopped", "-o", "json"), `"mirror_stopped":"partition 0: `)
}

// importFromSource starts a second node. It mirrors topics from there, and restores two logs from that node's backup.
func (r *recorder) importFromSource() {
	source := recorder{t: r.t, logs: map[string]*compat.Log{}}
	require.NoError(r.t, os.Mkdir("source", 0o750))
	source.server = serveAt(r.t, host, compat.Data{Bucket: "file://" + here + "source", Stateless: true})
	defer source.stop()
	source.client = source.dial(r.t)

	source.create("plain", wpd.LogConfig{})
	source.append("plain", 2, "importer")
	source.commit("plain", "reader", 2)
	source.create("table", wpd.LogConfig{Compaction: wpd.Compaction{Enabled: true, TombstoneAge: century, MaxLag: time.Microsecond}})
	appendKeyed(r.t, source.log("table"), source.logs["table"],
		wpd.Keyed([]byte("pear"), []byte("4")),
		wpd.Keyed([]byte("apple"), []byte("3")),
		wpd.Keyed([]byte("apple"), []byte("5")))
	source.wpd(r.t, "gc", "run", "--wait")
	const backup = "file://" + here + "source-backup"
	source.wpd(r.t, "backup", "--to", backup)
	for _, name := range []string{"plain", "table"} {
		as := "restored-" + name
		r.wpd(r.t, "restore", name, "--from", backup, "--as", as, "--pause-retention=false")
		l := r.note(as)
		l.Entries = source.logs[name].Entries
		l.Producers = source.logs[name].Producers
		l.Skipped = source.logs[name].Skipped
		l.ImportSource = r.info(as).ImportSource
	}
	r.append("restored-plain", 1, "")
	r.fork("restored-plain", "restored-fork", 5)
	r.append("restored-fork", 1, "")

	source.fillMirrorSource("mirrored", "promoted", "stopped", "deleted-copy")
	r.wpd(r.t, "mirror", "--from", source.kafka, "--topic=mirrored", "--config=max.message.bytes=2097152")
	r.wpd(r.t, "mirror", "--from", source.kafka, "--topic=promoted", "--topic=stopped", "--topic=deleted-copy")
	r.stopMirror(&source)
	r.wpd(r.t, "mirror", "promote", "--from", source.kafka, "--topic=promoted")
	client := r.kafkaClient(r.t)
	defer client.Close()
	for _, topic := range source.acknowledged.Topics {
		topic.Settings = topicSettings(r.t, client, topic.Name)
		topic.Mirrored = topic.Name != "promoted"
		r.acknowledged.Topics = append(r.acknowledged.Topics, topic)
	}
	r.acknowledged.Groups = append(r.acknowledged.Groups, source.acknowledged.Groups...)
	r.trashLastTopic()
}

// stopMirror has the source trim records of the topic "stopped" that its copy lacks.
func (r *recorder) stopMirror(source *recorder) {
	client := source.kafkaClient(r.t)
	defer client.Close()
	require.NoError(r.t, client.ProduceSync(r.t.Context(), &kgo.Record{Topic: "stopped", Value: []byte("never copied")}).FirstErr())
	require.NoError(r.t, source.log("stopped~0").Trim(r.t.Context(), source.info("stopped~0").Tail))
	said, err := command(current(r.t), []string{"WPD_ADDR=" + r.grpc}, "mirror", "--from", source.kafka, "--topic=stopped").CombinedOutput()
	require.Error(r.t, err, "%s", said)
	requireStop(r.t, r.server)
}

// fillMirrorSource creates topics with a group each. Markers and aborted records leave gaps in their copies.
func (r *recorder) fillMirrorSource(names ...string) {
	client := r.kafkaClient(r.t, kgo.ProducerBatchCompression(kgo.NoCompression()))
	defer client.Close()
	producer := r.transactionalClient(r.t)
	defer producer.Close()
	for _, name := range names {
		topic := r.addReadTopic(client, name)
		topic.Gaps = true
		beginTransaction(r.t, producer, topic, "aborted")
		require.NoError(r.t, producer.EndTransaction(r.t.Context(), kgo.TryAbort))
		topic.Partitions = beginTransaction(r.t, producer, topic, "committed")
		require.NoError(r.t, producer.EndTransaction(r.t.Context(), kgo.TryCommit))
	}
	requireRecords(r.t, r.server, r.acknowledged.Topics) // it waits for the markers
}

package compat_test

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/dev/compat"
)

// trashWindow is the longest. An older item stays too, until a cycle of collection.
const trashWindow = 365 * 24 * time.Hour

func listTrash(t *testing.T, client *wpd.Client) (items []wpd.TrashItem) {
	t.Helper()
	for item, err := range client.Trash(t.Context(), "") {
		require.NoError(t, err)
		items = append(items, item)
	}
	return items
}

// requireTrash requires exactly these items, and the released window.
func requireTrash(t *testing.T, client *wpd.Client, trash []compat.Trashed) {
	t.Helper()
	var want []wpd.TrashItem
	for _, item := range trash {
		want = append(want, item.TrashItem)
	}
	// A recovery restarts the window, and a read-only instance may change nothing.
	changing := cmpopts.IgnoreFields(wpd.TrashItem{}, "Expires", "MayRestore", "MayPurge")
	require.Empty(t, cmp.Diff(want, listTrash(t, client), changing))
	window, err := client.TrashWindow(t.Context())
	require.NoError(t, err)
	require.Equal(t, trashWindow, window)
}

// restoreTrash restores each item with its positions. It removes the results, and leaves the trash empty.
func restoreTrash(t *testing.T, s server, data compat.Data) {
	t.Helper()
	require.NotEmpty(t, data.Trash)
	client := s.dial(t)
	for _, item := range data.Trash {
		name := item.Name + "-restored"
		_, err := client.RestoreTrash(t.Context(), wpd.TrashRestore{Name: item.Name, ID: item.ID, As: name})
		require.NoError(t, err, item.Name)
		if item.Topic != nil {
			topic, group := *item.Topic, item.Group
			topic.Name = name
			group.Topic = name
			requireRecords(t, s, []compat.Topic{topic})
			requireOffset(t, s.kafkaClient(t), group)
			s.wpd(t, "topic", "delete", name, "--yes")
			continue
		}
		log, err := client.Log(t.Context(), name)
		require.NoError(t, err)
		require.Empty(t, cmp.Diff(trashedEntries(data, item.Log), readAll(t, log), cmp.Comparer(bytes.Equal)), name)
		for _, want := range item.Log.Cursors {
			got, err := log.Cursor(t.Context(), want.Name)
			require.NoError(t, err, name)
			require.Equal(t, want.Next, got.Next, name)
		}
		require.NoError(t, client.Delete(t.Context(), name))
	}
	_, err := client.EmptyTrash(t.Context())
	require.NoError(t, err)
}

// trashedEntries returns the entries that an item has of a log. From feature level 7 on, they include those
// that the log has got since the change.
func trashedEntries(data compat.Data, trashed *compat.Log) []wpd.Entry {
	living := slices.IndexFunc(data.Logs, func(l compat.Log) bool { return l.ID == trashed.ID })
	if data.Level < 7 || living < 0 {
		return trashed.Entries
	}
	later := slices.DeleteFunc(slices.Clone(data.Logs[living].Entries), func(e wpd.Entry) bool { return e.LSN < end(trashed) })
	return slices.Concat(trashed.Entries, later)
}

// fillTrash leaves an item for each reason, and restores a topic under its own name.
func (r *recorder) fillTrash() {
	require.NoError(r.t, r.client.SetTrashWindow(r.t.Context(), trashWindow))
	r.trashLog("deleted-log", r.remove)
	r.trashLog("trimmed-log", func(name string) {
		r.wpd(r.t, "log", "trim", name, "--before=3", "--yes")
		r.logs[name].First = 3
		r.logs[name].Entries = r.logs[name].Entries[2:]
	})
	r.trashLog("limited-log", func(name string) {
		r.configure(name, func(c *wpd.LogConfig) { c.RetentionAge = century })
		r.append(name, 1, "")
	})
	r.trashLog("compacted-log", func(name string) {
		r.configure(name, func(c *wpd.LogConfig) { c.Compaction.Enabled = true })
		r.logs[name].Config = r.info(name).Config // with the defaults
	})
	r.create("purged", wpd.LogConfig{})
	r.remove("purged")
	r.wpd(r.t, "trash", "purge", "purged", "--yes")

	client := r.kafkaClient(r.t, kgo.ProducerBatchCompression(kgo.NoCompression()))
	defer client.Close()
	r.addReadTopic(client, "undeleted").ID = topicID(r.t, client, "undeleted")
	r.wpd(r.t, "topic", "delete", "undeleted", "--yes")
	r.wpd(r.t, "trash", "restore", "undeleted")

	r.addReadTopic(client, "deleted-topic")
	r.trashLastTopic()
}

// trashLastTopic deletes the topic that was noted last, whose group was noted last too.
func (r *recorder) trashLastTopic() {
	topics := r.acknowledged.Topics
	r.wpd(r.t, "topic", "delete", topics[len(topics)-1].Name, "--yes")
	r.noteTrashedTopic()
}

// noteTrashedTopic notes that only the newest item has the last topic and the last group.
func (r *recorder) noteTrashedTopic() {
	k := &r.acknowledged
	topic := k.Topics[len(k.Topics)-1]
	r.noteTrash(compat.Trashed{Topic: &topic, Group: k.Groups[len(k.Groups)-1]})
	k.Topics = k.Topics[:len(k.Topics)-1]
	k.Groups = k.Groups[:len(k.Groups)-1]
}

// commitInTrash commits a transaction whose two topics were deleted meanwhile, and restores one of them.
func (r *recorder) commitInTrash() {
	client := r.kafkaClient(r.t, kgo.ProducerBatchCompression(kgo.NoCompression()))
	defer client.Close()
	producer := r.transactionalClient(r.t)
	defer producer.Close()
	restored := r.addReadTopic(client, "committed-restored")
	restored.Gaps = true
	restored.Partitions = beginTransaction(r.t, producer, restored, "committed after the deletion")
	trashed := r.addReadTopic(client, "committed-in-trash")
	trashed.Gaps = true
	produce(r.t, producer, trashed, 0, compat.Record{Millis: 1e12, Value: []byte("committed after the deletion")})

	r.trashLastTopic()
	r.wpd(r.t, "topic", "delete", "committed-restored", "--yes")
	require.NoError(r.t, producer.EndTransaction(r.t.Context(), kgo.TryCommit))
	r.wpd(r.t, "trash", "restore", "committed-restored")
}

// growTrashedTopic adds a partition to a topic whose change of retention is in the trash. It then
// removes the topic, so that only that item has the records.
func (r *recorder) growTrashedTopic() {
	const name = "grown-in-trash"
	client := r.kafkaClient(r.t, kgo.ProducerBatchCompression(kgo.NoCompression()))
	defer client.Close()
	topic := r.addReadTopic(client, name)
	r.wpd(r.t, "topic", "set", name, "--retention-bytes=1GiB")
	r.wpd(r.t, "topic", "set", name, "--partitions=3")
	topic.Partitions = append(topic.Partitions, nil)
	client.PurgeTopicsFromClient(name)
	produce(r.t, client, topic, 2, compat.Record{Millis: 1e12, Value: []byte("in the added partition")})
	r.wpd(r.t, "topic", "delete", name, "--yes")
	items := listTrash(r.t, r.client)
	r.wpd(r.t, "trash", "purge", name, "--id", fmt.Sprint(items[len(items)-1].ID), "--yes")
	r.noteTrashedTopic()
}

// trashLog creates a log with a cursor, and notes the item that a change leaves.
func (r *recorder) trashLog(name string, change func(name string)) {
	r.create(name, wpd.LogConfig{})
	r.append(name, 2, "")
	r.commit(name, "reader", 4)
	before := *r.logs[name]
	before.Entries = slices.Clone(before.Entries)
	change(name)
	r.noteTrash(compat.Trashed{Log: &before})
}

// noteTrash notes the newest item.
func (r *recorder) noteTrash(item compat.Trashed) {
	items := listTrash(r.t, r.client)
	require.Len(r.t, items, len(r.trash)+1)
	item.TrashItem = items[len(items)-1]
	r.trash = append(r.trash, item)
}

// addReadTopic creates a topic with records in two partitions, and a group of the same name.
func (r *recorder) addReadTopic(client *kgo.Client, name string) *compat.Topic {
	topic := r.addTopic(client, name, 2, map[string]string{})
	for p := range topic.Partitions {
		record := compat.Record{Millis: 1e12, Value: fmt.Append(nil, name, p)}
		produce(r.t, client, topic, p, record, record)
	}
	r.commitOffset(name, name, 1)
	return topic
}

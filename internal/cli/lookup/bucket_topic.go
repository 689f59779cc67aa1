package lookup

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/notice"
	"github.com/wpd-io/wpd/wal/offline"
	"github.com/wpd-io/wpd/wal/topics"
)

// TopicInBucket is Topic without a node. It returns the logs of the partitions, by number.
func TopicInBucket(cmd *cobra.Command, b *offline.Bucket, name string) ([]*offline.Log, error) {
	if err := CheckTopicName(cmd, name); err != nil {
		return nil, err
	}
	logs := b.Logs()
	other, err := topics.OtherLog(name, func(prefix string) (string, error) {
		if i := slices.IndexFunc(logs, func(l *offline.Log) bool { return strings.HasPrefix(l.Name, prefix) }); i >= 0 {
			return logs[i].Name, nil
		}
		return "", nil
	})
	if err != nil {
		return nil, err
	}
	if other != "" {
		return nil, exit.Usagef(cmd, "%s is ambiguous: it is Kafka's name for the log %s, and may mean the log %s; write %[2]s for the topic", name, LogName(name), other)
	}

	newest := make(map[int]*offline.Log)
	for _, l := range logs {
		if topic, p := fsm.SplitPartition(l.Name); topic == LogName(name) && (newest[p] == nil || l.ID > newest[p].ID) {
			newest[p] = l
		}
	}
	first := newest[0]
	if first == nil {
		return nil, exit.Advise(fmt.Errorf("topic %s: %w", LogName(name), wpd.ErrNotFound), "wpd log list with the same --bucket shows what is there")
	}
	// Only the checkpoint says how many partitions there are. A newer log shows up once it has records.
	notKnown := exit.Advise(
		exit.WithCode(exit.Unavailable, fmt.Errorf("topic %s has changed since the bucket's last checkpoint, so its partitions are not known", LogName(name))),
		"use a server, try again later, or read each partition as a log: wpd log list with the same --bucket shows them")
	if first.Metadata == nil {
		return nil, notKnown
	}
	partitions := make([]*offline.Log, max(first.Metadata.Partitions(), len(newest)))
	for p := range partitions {
		l := newest[p]
		if l == nil {
			return nil, notKnown
		}
		if ofLaterTopic := l.Metadata == nil && p < first.Metadata.Partitions(); ofLaterTopic {
			return nil, notKnown
		}
		partitions[p] = l
	}
	if first.Import.Active() {
		if err := checkImport(cmd, name, first.Import.Source); err != nil {
			return nil, err
		}
	}
	if slices.ContainsFunc(partitions, func(l *offline.Log) bool { return l.MayBeIncomplete }) {
		notice.OnlyInJournals(cmd.ErrOrStderr(), "topic "+LogName(name))
	}
	return partitions, nil
}

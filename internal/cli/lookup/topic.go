package lookup

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/tools/topicio"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/wal/topics"
)

// Topic finds the topic that an argument names, with the handles of its partitions.
func Topic(ctx context.Context, cmd *cobra.Command, c *wpd.Client, name string) (*topicio.Topic, error) {
	if err := CheckTopicName(cmd, name); err != nil {
		return nil, err
	}
	other, err := topics.OtherLog(name, func(prefix string) (string, error) {
		for info, err := range c.KnownLogs(ctx, prefix) {
			return info.Name, err
		}
		return "", nil
	})
	if err != nil {
		return nil, err
	} else if other != "" {
		return nil, exit.Usagef(cmd, "%s is ambiguous: it is Kafka's name for the log %s, and may mean the log %s; write %[2]s for the topic", name, LogName(name), other)
	}
	t, err := topicio.Open(ctx, c, LogName(name))
	if errors.Is(err, wpd.ErrNotFound) {
		err = AdviseMissing(ctx, c, err, LogName(name), "wpd topic list shows what is there")
	}
	if err == nil && t.Info.Importing {
		err = checkImport(cmd, name, t.Info.ImportSource)
	}
	return t, err
}

// CheckTopicName refuses an argument that can be no topic's name.
func CheckTopicName(cmd *cobra.Command, name string) error {
	if topic, _ := fsm.SplitPartition(name); topic != name {
		return exit.Usagef(cmd, "%s names a partition; its topic is %s", name, topic)
	}
	if _, err := topics.LogName(strings.ReplaceAll(name, "/", "..")); err != nil {
		return exit.UsageError(cmd, err)
	}
	return nil
}

// LogName turns a topic's name into the form that TopicService takes.
func LogName(topic string) string {
	if log, err := topics.LogName(topic); err == nil {
		return log
	}
	return strings.ReplaceAll(topic, "..", "/")
}

// RefuseAmbiguous refuses a topic's name with two dots if it may also stand for another log.
// The user may mean that log, and the command would act on the topic's.
func RefuseAmbiguous(ctx context.Context, cmd *cobra.Command, a *client.Admin, name string) error {
	other, err := topics.OtherLog(name, func(prefix string) (string, error) { return a.FirstLog(ctx, prefix) })
	if other != "" {
		return exit.Usagef(cmd, "%s is ambiguous: it is Kafka's name for the log %s, and may mean the log %s; write %[2]s for the topic, or use wpd log for the log %[3]s", name, LogName(name), other)
	}
	return err
}

// CheckPartitions refuses numbers that a topic does not have.
func CheckPartitions(t *topicio.Topic, numbers ...int) error {
	return CheckPartitionsOf(t.Name, len(t.Partitions), numbers...)
}

// CheckPartitionsOf is CheckPartitions for a topic with n partitions.
func CheckPartitionsOf(topic string, n int, numbers ...int) error {
	for _, p := range numbers {
		if p < 0 || p >= n {
			return exit.WithCode(exit.Usage, fmt.Errorf("topic %s has no partition %d; it has %s, numbered from 0", topic, p, output.Plural(n, "partition")))
		}
	}
	return nil
}

package main

import (
	"context"
	"errors"
	"strings"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/topics"
	"github.com/wpd-io/wpd/internal/topics/topicio"
)

// openTopic finds the topic that an argument names, with the handles of its partitions.
func openTopic(ctx context.Context, cmd *cobra.Command, c *wpd.Client, name string) (*topicio.Topic, error) {
	if err := checkTopicArg(cmd, name); err != nil {
		return nil, err
	}
	other, err := topics.OtherLog(name, func(prefix string) (string, error) {
		for info, err := range c.Logs(ctx, prefix) {
			return info.Name, err
		}
		return "", nil
	})
	if err != nil {
		return nil, err
	} else if other != "" {
		return nil, exit.Usagef(cmd, "%s is ambiguous: it is Kafka's name for the log %s, and may mean the log %s; write %[2]s for the topic", name, asLogName(name), other)
	}
	t, err := topicio.Open(ctx, c, asLogName(name))
	if errors.Is(err, wpd.ErrNotFound) {
		err = exit.Advise(err, "wpd topic list shows what is there")
	}
	return t, err
}

// checkTopicArg refuses an argument that can be no topic's name.
func checkTopicArg(cmd *cobra.Command, name string) error {
	if topic, _ := fsm.SplitPartition(name); topic != name {
		return exit.Usagef(cmd, "%s names a partition; its topic is %s", name, topic)
	}
	if _, err := topics.LogName(strings.ReplaceAll(name, "/", "..")); err != nil {
		return exit.UsageError(cmd, err)
	}
	return nil
}

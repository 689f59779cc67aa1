package lookup

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/cli/connect"
)

const (
	// completeWait is how long a shell waits for the names of logs. A user who
	// presses Tab does not wait longer.
	completeWait = time.Second
	// completeMax is how many names are offered.
	completeMax = 200
)

// CompleteLogs completes the one argument LOG by what a server has.
func CompleteLogs(cmd *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
	if len(args) > 0 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	return logNames(cmd, prefix), cobra.ShellCompDirectiveNoFileComp
}

// CompleteLogThenFile completes the arguments LOG [FILE].
func CompleteLogThenFile(cmd *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
	switch len(args) {
	case 0:
		return CompleteLogs(cmd, args, prefix)
	case 1:
		return nil, cobra.ShellCompDirectiveDefault
	}
	return nil, cobra.ShellCompDirectiveNoFileComp
}

// CompleteTrash completes the one argument NAME by what a server's trash has.
func CompleteTrash(cmd *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
	if len(args) > 0 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	return askServer(cmd, func(ctx context.Context, c *wpd.Client) (names []string) {
		for item, err := range c.KnownTrash(ctx, prefix) {
			if err != nil || len(names) == completeMax {
				break
			}
			if !slices.Contains(names, item.Name) {
				names = append(names, item.Name)
			}
		}
		return names
	}), cobra.ShellCompDirectiveNoFileComp
}

// CompleteSubscription completes the arguments LOG NAME, or NAME after --prefix, by what a server has.
func CompleteSubscription(cmd *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
	prefix, _ := cmd.Flags().GetString("prefix") // the command has that flag
	var log string
	switch {
	case prefix == "" && len(args) == 0:
		return CompleteLogs(cmd, args, typed)
	case prefix == "" && len(args) == 1:
		log = args[0]
	case len(args) > 0:
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	return askServer(cmd, func(ctx context.Context, c *wpd.Client) (names []string) {
		for s, err := range c.Subscriptions(ctx, cmp.Or(prefix, log)) {
			if err != nil || len(names) == completeMax {
				break
			}
			if s.Ref.Log == log && s.Ref.Prefix == prefix && strings.HasPrefix(s.Ref.Name, typed) {
				names = append(names, s.Ref.Name)
			}
		}
		return names
	}), cobra.ShellCompDirectiveNoFileComp
}

// logNames asks a server for names that start with prefix.
func logNames(cmd *cobra.Command, prefix string) []string {
	return askServer(cmd, func(ctx context.Context, c *wpd.Client) (names []string) {
		for info, err := range c.KnownLogs(ctx, prefix) {
			if err != nil || len(names) == completeMax {
				break
			}
			names = append(names, info.Name)
		}
		return names
	})
}

// askServer returns the names that ask gets from a server. No answer in time
// is no names: a completion has nowhere to say what is wrong. A node in this
// process is not opened for it.
func askServer(cmd *cobra.Command, ask func(context.Context, *wpd.Client) []string) []string {
	t, err := connect.TargetOf(cmd)
	if err != nil || t.Bucket != "" {
		return nil
	}
	ctx := cmd.Context()
	if ctx == nil {
		ctx = context.Background()
	}
	ctx, cancel := context.WithTimeout(ctx, completeWait)
	defer cancel()
	c, err := t.Dial(ctx)
	if err != nil {
		return nil
	}
	defer c.Close() //nolint:errcheck // nothing was written
	return ask(ctx, c)
}

// CompleteTopics completes the one argument TOPIC by what a server has.
func CompleteTopics(cmd *cobra.Command, args []string, prefix string) (names []string, _ cobra.ShellCompDirective) {
	logs, directive := CompleteLogs(cmd, args, prefix)
	for _, log := range logs {
		if topic, partition := fsm.SplitPartition(log); partition == 0 {
			names = append(names, topic)
		}
	}
	return names, directive
}

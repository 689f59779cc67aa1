package topiccmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/lookup"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/frontend/syntax"
	"github.com/wpd-io/wpd/internal/service/groups"
	"github.com/wpd-io/wpd/rpc/client"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
)

// NewGroupCommand returns wpd group.
func NewGroupCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "group",
		Aliases: []string{"groups"},
		Short:   "List, show, reset and delete Kafka consumer groups",
		Long: `The members of a consumer group share the partitions of topics, and commit the offset of
the next record to process in each. An offset is the LSN - 1. Kafka clients create a group
when they join it. It is removed after kafka_group_retention, by default 7 days, without
members and commits.`,
		Example: `  wpd group list
  wpd group show billing
  wpd group reset billing --to earliest --dry-run`,
		Args: cmdline.KnownCommand,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newGroupListCommand(), newGroupShowCommand(), newGroupResetCommand(), newGroupDeleteCommand())
	return cmd
}

// groupCommand is a command about the one group that its argument names.
func groupCommand(cmd *cobra.Command, run func(ctx context.Context, a *client.Admin, name string) error) *cobra.Command {
	cmd.Args, cmd.ValidArgsFunction = cobra.ExactArgs(1), cobra.NoFileCompletions
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := groups.CheckName(args[0]); err != nil {
			return exit.UsageError(cmd, err)
		}
		ctx, a, done, err := connect.Admin(cmd)
		if err != nil {
			return err
		}
		show := output.ShellWords("wpd", "group", "show", args[0])
		switch err = run(ctx, a, args[0]); {
		case errors.Is(err, wpd.ErrUncertain):
			err = exit.Advise(err, show+" shows whether it was done")
		case errors.Is(err, api.ErrForbidden):
			err = exit.WithCode(exit.Conflict, exit.Advise(err, show+" lists them; one that was killed stays until its session times out"))
		case errors.Is(err, wpd.ErrNotFound):
			err = exit.Advise(err, "wpd group list and wpd topic list show what is there")
		}
		return connect.JoinDone(err, done)
	}
	connect.AddFlags(cmd)
	return cmd
}

type offsetChangeJSON struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	From      *int64 `json:"from"` // null: the group had no offset
	To        int64  `json:"to"`
}

func newGroupResetCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "reset GROUP --to POSITION",
		Short: "Move a group's offsets",
		Long: `Move a group's offsets in all partitions of its topics, or of those that --topic names.
All are moved or none. With --topic, a group that does not exist is created. While the
group has members, the command fails with exit code 4.

POSITION is earliest, latest, an offset, or a time such as 2026-01-31T08:00:00Z or -1h
(that long ago). A time stands for the first record that was appended then or later,
by wpd's clock. The timestamp that its producer gave it does not count.`,
		Example: `  wpd group reset billing --to earliest --dry-run
  wpd group reset billing --to -1h --topic orders
  wpd group reset billing --to 1500 --topic orders:0,2`,
	}
	to := cmd.Flags().String("to", "", "earliest, latest, an offset or an append time")
	topics := cmd.Flags().StringArray("topic", nil, "only `TOPIC`, or with TOPIC:0,2 only those partitions; repeat the flag for more")
	dryRun := cmd.Flags().Bool("dry-run", false, "print the new offsets, and change nothing")
	return groupCommand(cmd, func(ctx context.Context, a *client.Admin, name string) error {
		r := &logv1.ResetGroupRequest{Name: name, DryRun: *dryRun}
		if err := parseReset(cmd, r, *to, *topics); err != nil {
			return exit.UsageError(cmd, err)
		}
		for _, text := range *topics {
			if topic, _, _ := strings.Cut(text, ":"); fsm.CheckName(topic) == nil { // the server explains a malformed one
				if sent := lookup.LogName(strings.ReplaceAll(topic, "/", "..")); sent != lookup.LogName(topic) {
					return exit.Usagef(cmd, "%s is ambiguous: Kafka's name for it stands for the log %s; a topic has no dot before a slash", topic, sent)
				}
				if err := lookup.RefuseAmbiguous(ctx, cmd, a, topic); err != nil {
					return err
				}
			}
		}
		answer, err := a.Groups().ResetGroup(ctx, r)
		if err != nil {
			return err
		}
		var changes []offsetChangeJSON
		var rows [][]string
		for _, c := range answer.GetChanges() {
			changes = append(changes, offsetChangeJSON{c.GetTopic(), c.GetPartition(), c.From, c.GetTo()})
			rows = append(rows, []string{c.GetTopic(), fmt.Sprint(c.GetPartition()), offsetText(c.From), fmt.Sprint(c.GetTo())})
		}
		err = output.Result(cmd, changes, func(w io.Writer, ink output.Ink) error {
			return output.Table(w, ink, []output.Column{{Title: "TOPIC", Left: true}, {Title: "PARTITION"}, {Title: "FROM"}, {Title: "TO"}}, rows)
		})
		said := fmt.Sprintf("reset group %s in %s", name, output.Plural(len(rows), "partition"))
		if at, ok := r.GetTo().(*logv1.ResetGroupRequest_TimeMicros); ok {
			said += fmt.Sprintf(" to the first record appended at %s or later; the records' own timestamps do not count",
				time.UnixMicro(at.TimeMicros).UTC().Format(time.RFC3339Nano))
		}
		if *dryRun {
			said = "nothing was changed: without --dry-run, this would " + said
		}
		fmt.Fprintln(cmd.ErrOrStderr(), said)
		return err
	})
}

func parseReset(cmd *cobra.Command, r *logv1.ResetGroupRequest, to string, topics []string) error {
	const wanted = "want earliest, latest, an offset from 0, or " + syntax.TimeForms
	to = cmdline.Word([]string{"earliest", "latest", "tail"}, to)
	switch digits, notWhole := cmdline.WholeNumber(to); {
	case to == "":
		return errors.New("--to is missing; " + wanted)
	case to == "earliest":
		r.To = &logv1.ResetGroupRequest_Earliest{Earliest: true}
	case to == "latest" || to == "tail":
		r.To = &logv1.ResetGroupRequest_Latest{Latest: true}
	case notWhole == nil:
		offset, err := strconv.ParseInt(digits, 10, 64)
		if err != nil || offset < 0 {
			return fmt.Errorf("--to is %s; %s", to, wanted)
		}
		r.To = &logv1.ResetGroupRequest_Offset{Offset: offset}
	default:
		t, err := cmdline.ParseTime(to, time.Now())
		if errors.Is(err, syntax.ErrTimeSyntax) {
			return fmt.Errorf("--to is %q; %s", to, wanted)
		} else if err != nil {
			return fmt.Errorf("--to is %q; %w", to, err)
		} else if t.After(time.Now()) {
			return fmt.Errorf("--to %s lies in the future; want a time that has passed, or latest", to)
		}
		cmdline.SayZone(cmd, "to")
		r.To = &logv1.ResetGroupRequest_TimeMicros{TimeMicros: t.UnixMicro()}
	}
	for _, text := range topics {
		topic, numbers, some := strings.Cut(text, ":")
		t := &logv1.TopicPartitions{Topic: strings.ToValidUTF8(strings.ReplaceAll(topic, "/", ".."), "?")}
		if r.Topics = append(r.Topics, t); !some {
			continue
		}
		for number := range strings.SplitSeq(numbers, ",") {
			n, err := strconv.ParseUint(number, 10, 31)
			if err != nil {
				return fmt.Errorf("--topic is %q; want TOPIC, or TOPIC:0,2 for some of its partitions", text)
			}
			t.Partitions = append(t.Partitions, int32(n))
		}
	}
	return nil
}

func newGroupDeleteCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "delete GROUP",
		Aliases: []string{"rm"},
		Short:   "Delete a group and its offsets",
		Long: `Delete a group and its offsets. Consumers that use the name again start where their
auto.offset.reset says. While the group has members, the command fails with exit code 4.`,
		Example: `  wpd group delete billing`,
	}
	return groupCommand(cmd, func(ctx context.Context, a *client.Admin, name string) error {
		if _, err := a.Groups().DeleteGroup(ctx, &logv1.DeleteGroupRequest{Name: name}); err != nil {
			return err
		}
		_, err := fmt.Fprintln(cmd.ErrOrStderr(), "deleted group", name)
		return err
	})
}

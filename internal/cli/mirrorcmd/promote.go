package mirrorcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/tools/mirror"
	"github.com/wpd-io/wpd/internal/tools/mirror/source"
	"github.com/wpd-io/wpd/rpc/client"
)

func newPromoteCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "promote --from BROKERS --topic PATTERN",
		Short: "Complete mirrored topics, and make them writable",
		Long: `Copy the last records and the groups' last offsets, and let the topics take producers, for good.
Stop the source's producers and consumers first. A wpd mirror --follow may keep running.

The command promotes nothing, and exits with 4, if a selected topic still grows at the
source, has an open transaction there, or no longer matches its copy. It does the same if
a group has run in wpd, and so keeps its own offsets, and those are behind the source's.
After an interruption, run it again. It names every group that it does not move.

It also refuses if a group has not read records that are or may be past the topic's retention,
unless you give --accept-expired. Such records stay for an hour after the promotion.

If the source is lost, or a copy has stopped, --without-source promotes the copies as they
are. They may then have only a part of a transaction that the source has committed.`,
		Example: `  wpd mirror promote --from kafka:9092 --topic 'orders*' --dry-run
  wpd mirror promote --from kafka:9092 --topic 'orders*'
  wpd mirror promote --without-source --topic '*'`,
		Args: cobra.NoArgs,
	}
	flags := addCopyFlags(cmd)
	quiet := cmd.Flags().Duration("quiet-for", mirror.QuietDefault, "how long the source's topics must stand still")
	withoutSource := cmd.Flags().Bool("without-source", false, "do not ask the source; records that were not copied yet are given up")
	cmd.Flags().BoolVar(&flags.config.AcceptGroupsBehind, "accept-groups-behind", false,
		"promote although a group that has run in wpd is behind its offsets at the source")
	cmd.Flags().BoolVar(&flags.config.AcceptExpired, "accept-expired", false, "promote even if a group has not read records that are past the retention")
	cmd.Flags().BoolVar(&flags.config.DryRun, "dry-run", false, "say what would be promoted and moved, or fail as the command would, and change nothing")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		switch {
		case *quiet < 0:
			return exit.Usagef(cmd, "--quiet-for is %s; want 0 or more", *quiet)
		case *withoutSource:
			return promoteWithoutSource(cmd, flags.source, flags.config.DryRun)
		}
		return flags.withMirror(cmd, func(ctx context.Context, m *mirror.Mirror) error { return promote(ctx, cmd, m, *quiet) })
	}
	return cmd
}

func promote(ctx context.Context, cmd *cobra.Command, m *mirror.Mirror, quiet time.Duration) error {
	stop := showProgress(cmd, m, false)
	err := m.Promote(ctx, quiet)
	stop()
	s := m.Status()
	if err != nil {
		for _, note := range unmovedNotes(output.InkFor(cmd, cmd.ErrOrStderr()), s.Groups) { // the error names only the first few
			fmt.Fprintln(cmd.ErrOrStderr(), note)
		}
		return explainPromotion(err)
	}
	for _, group := range s.Groups.Running {
		output.Warnings(cmd.ErrOrStderr()).Warn("a group still has members at the source, and what they commit from now on is not copied", "group", group)
	}
	return printPromotion(cmd, s)
}

func printPromotion(cmd *cobra.Command, s mirror.Status) error {
	return output.Result(cmd, s, func(w io.Writer, ink output.Ink) error {
		if err := printStatus(w, ink, s); err != nil || !s.DryRun {
			return err
		}
		_, err := fmt.Fprintln(w, connect.DryRunText)
		return err
	})
}

func explainPromotion(err error) error {
	switch {
	case !errs.Has[*mirror.PartlyError](err):
		return explain(err)
	case errors.Is(err, mirror.ErrInUse):
		return exit.WithCode(exit.Unknown, exit.Advise(err, "stop the producer that still writes to the source, and send its last records to wpd again"))
	case errors.Is(err, mirror.ErrGroupBehind):
		return exit.WithCode(exit.Unknown, exit.Advise(err, "stop the group on both sides, and move it with wpd group reset GROUP --topic TOPIC:PARTITION --to OFFSET"))
	case errors.Is(err, context.Canceled):
		return err
	}
	return exit.WithCode(exit.Unknown, exit.Advise(err, "run the same command again, and compare the groups' offsets with wpd mirror verify"))
}

func promoteWithoutSource(cmd *cobra.Command, flags *sourceFlags, dryRun bool) error {
	if len(flags.brokers) > 0 || flags.config != "" {
		return exit.Usagef(cmd, "--without-source asks no source; leave out --from and --from-config")
	}
	patterns, err := source.ParsePatterns(flags.topics, flags.exclude...)
	if err != nil {
		return exit.UsageError(cmd, err)
	}
	run := mirror.PromoteWithoutSource
	if dryRun {
		run = mirror.PreviewWithoutSource
	}
	return connect.WithClientAndAdmin(cmd, func(ctx context.Context, c *wpd.Client, admin *client.Admin) error {
		s, err := run(ctx, c, admin, patterns)
		if len(s.Topics) > 0 {
			output.Warnings(cmd.ErrOrStderr()).Warn("each partition ends where its copy had got to: later records are missing, and a committed transaction may be there only in part")
		}
		for _, t := range s.Topics {
			for _, warning := range t.Warnings {
				output.Warnings(cmd.ErrOrStderr()).Warn(warning, "topic", t.Name)
			}
		}
		if err != nil {
			return explainPromotion(err)
		}
		return printPromotion(cmd, s)
	})
}

package logcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/logconfig"
	"github.com/wpd-io/wpd/internal/cli/lookup"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/cli/warn"
	"github.com/wpd-io/wpd/internal/frontend/jsonlines"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

func newLogTrimCommand() *cobra.Command {
	var before lsnFlag
	var beforeTime string
	cmd := &cobra.Command{
		Use:   "trim LOG {--before LSN | --before-time TIME}",
		Short: "Drop the entries before an LSN or a time",
		Long: `Drop the entries of a log before an LSN, or those appended before a time. A trim past a
hold or the newest snapshot fails with exit code 4. The command says what goes and who has
not read it, and asks for confirmation. Without a terminal it requires --yes.

While the trash is on, it keeps the log as it was: wpd trash restore LOG --as NEW.
Otherwise the trim is permanent.`,
		Example: `  wpd log trim orders --before 1000
  wpd log trim orders --before-time 2026-01-31T15:04:05Z
  wpd log trim orders --before-time -30d --dry-run
  wpd log trim orders --before-time -30d --yes`,
	}
	previewingCommand(cmd, func(ctx context.Context, c *wpd.Client, a *client.Admin, name string) error {
		byTime := cmd.Flags().Changed("before-time")
		t, err := cmdline.ParseTime(beforeTime, time.Now())
		switch {
		case byTime == (before != 0):
			return exit.Usagef(cmd, "want either --before or --before-time")
		case byTime && err != nil:
			return exit.Usagef(cmd, "--before-time is %q; %w", beforeTime, err)
		case byTime && t.Unix() < 0:
			return exit.Usagef(cmd, "--before-time is %q; want a time after 1970", beforeTime)
		}
		cmdline.SayZone(cmd, "before-time")
		log, err := lookup.Partition(ctx, cmd, c, name)
		if err != nil {
			return err
		}
		lsn := wpd.LSN(before)
		if byTime { // as an LSN, so that exactly what is confirmed goes
			if lsn, err = lsnAt(ctx, log, t); err != nil {
				return err
			}
		}
		return trimLog(ctx, cmd, c, a, log, lsn, strings.EqualFold(beforeTime, "latest"))
	})
	cmd.Flags().Var(&before, "before", "the first LSN to keep")
	cmd.Flags().StringVar(&beforeTime, "before-time", "", "the earliest append time to keep: "+cmdline.TimeForms)
	warn.AddFlags(cmd)
	return cmd
}

// trimLog drops the entries before lsn, after a confirmation. With all it drops every entry,
// whatever this machine's clock says.
func trimLog(ctx context.Context, cmd *cobra.Command, c *wpd.Client, a *client.Admin, log *wpd.Log, lsn wpd.LSN, all bool) error {
	info, err := currentInfo(ctx, log)
	if err != nil {
		return err
	}
	if all {
		lsn = info.Tail
	}
	switch held := trimLimit(info); {
	case lsn > info.Tail:
		advice := fmt.Sprintf("--before %d drops every entry; a lower LSN keeps some", info.Tail)
		if held != nil && held.Hold.From < info.Tail {
			advice = fmt.Sprintf("--before %d drops every entry that no hold keeps", held.Hold.From)
		}
		return exit.Advise(&wpd.BeyondTailError{LSN: lsn, Tail: info.Tail}, advice)
	case lsn <= info.First:
		nothing := fmt.Sprintf("nothing to trim: log %s starts at LSN %d", info.Name, info.First)
		if warn.DryRun(cmd) {
			return warn.Nothing(cmd, warn.Target{Name: info.Name}).Print(nothing)
		}
		return tellLog(ctx, cmd, log, nothing)
	case held != nil && lsn > held.Hold.From:
		return held
	}
	request := &logv1.TrimLogRequest{LogId: uint64(info.ID), BeforeLsn: uint64(lsn), KeepInTrash: true}
	preview := warn.Ask(ctx, cmd, a, warn.Target{Name: info.Name}, &logv1.PreviewChangeRequest{Change: &logv1.PreviewChangeRequest_TrimLog{TrimLog: request}})
	preview.AddSubscriptions(ctx, c, cmp.Or(preview.FirstLSN(), lsn), info.Tail)
	count, where := describeTrim(info, lsn, cmp.Or(preview.FirstLSN(), lsn))
	what := "this drops " + preview.Amount(count) + where
	if warn.DryRun(cmd) {
		return preview.Print(what)
	}
	if err := preview.Confirm(ctx, what, "yes"); err != nil {
		return err
	}
	if err := c.Service().Trim(ctx, logservice.Trim{Log: log.ID(), Before: lsn, Keep: true}); err != nil {
		return err
	}
	defer preview.SayUndo()
	after, err := log.KnownInfo(ctx)
	if err != nil {
		return fmt.Errorf("log %s is trimmed, but where it begins now is unknown: %w", info.Name, err)
	}
	count, where = describeTrim(info, lsn, after.First)
	return tellLog(ctx, cmd, log, "trimmed "+count+where)
}

// describeTrim says what a trim before lsn drops, if it leaves the log with the first LSN first.
func describeTrim(info wpd.LogInfo, lsn, first wpd.LSN) (count, where string) {
	part := info
	part.Tail = min(max(first, info.First), lsn)
	count = output.Entries(jsonlines.EntryCount(part))
	if part.Tail < info.Cleaning.To {
		count = "up to " + count
	}
	where = fmt.Sprintf(" of log %s, LSNs [%d, %d)", info.Name, info.First, part.Tail)
	if part.Tail < lsn {
		where += fmt.Sprintf("; [%d, %d) stay for a large value that ends later or is unfinished", part.Tail, lsn)
	}
	return count, where
}

// trimLimit is logconfig.LowestHold, but counts the newest snapshot as a hold.
func trimLimit(info wpd.LogInfo) *wpd.HeldError {
	if n := len(info.Snapshots); n > 0 {
		info.Holds = append(slices.Clip(info.Holds), wpd.Hold{Name: api.SnapshotHold, From: info.Snapshots[n-1].KeepFrom})
	}
	return logconfig.LowestHold(info)
}

// currentInfo is Log.Info, but waits for a takeover, and fails where that would set TailUnconfirmed.
func currentInfo(ctx context.Context, log *wpd.Log) (wpd.LogInfo, error) {
	tail, err := log.Tail(ctx, wpd.Linearizable())
	if err != nil {
		return wpd.LogInfo{}, err
	}
	info, err := log.KnownInfo(ctx)
	info.Tail = max(info.Tail, tail)
	info.TailUnconfirmed = false
	return info, err
}

// lsnAt returns the LSN of the first entry appended at t or later, or else the tail.
func lsnAt(ctx context.Context, log *wpd.Log, t time.Time) (wpd.LSN, error) {
	r, err := log.Reader(ctx, wpd.At(t), wpd.Linearizable(), wpd.AllowIncomplete())
	if err != nil {
		return 0, err
	}
	return r.Position(), r.Close()
}

func newLogDeleteCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "delete LOG",
		Aliases: []string{"rm"},
		Short:   "Delete a log and all its entries",
		Long: `Delete a log and all its entries. The command says what goes and who has not read it, and
asks you to type the log's name again. Without a terminal it requires --yes. A log that has
a hold can't be deleted.

While the trash is on, it keeps the log: wpd trash restore LOG. Otherwise the deletion is
permanent, but the entries stay in the bucket until they are collected, and in backups.

--erase also destroys the key of an encrypted log, so that no backup of it can be read any
more. That cannot be undone, and the trash loses all items that need the key, such as a
deleted fork. It is refused while a fork needs the key. A restore or a fork stores entries
under another key. The command names such keys, and does not destroy them.`,
		Example: `  wpd log delete orders
  wpd log delete orders --dry-run
  wpd log delete orders --yes
  wpd log delete patients --erase`,
	}
	erase := cmd.Flags().Bool("erase", false, "destroy the key of an encrypted log too")
	previewingCommand(cmd, func(ctx context.Context, c *wpd.Client, a *client.Admin, name string) error {
		log, err := lookup.Log(ctx, c, name)
		if err != nil {
			return err
		}
		info, err := currentInfo(ctx, log)
		if err != nil {
			return err
		}
		if held := logconfig.LowestHold(info); held != nil {
			return held
		}
		request := &logv1.DeleteLogRequest{LogId: uint64(info.ID), Erase: *erase}
		preview := warn.Ask(ctx, cmd, a, warn.Target{Name: info.Name}, &logv1.PreviewChangeRequest{Change: &logv1.PreviewChangeRequest_DeleteLog{DeleteLog: request}})
		preview.AddSubscriptions(ctx, c, info.Tail, info.Tail)
		content := preview.Amount(output.Entries(jsonlines.EntryCount(info)))
		if n := len(info.Snapshots); n > 0 {
			content += " and " + output.Plural(n, "snapshot")
		}
		what := fmt.Sprintf("this removes log %s with %s", name, content)
		remove, key := c.Delete, ""
		switch {
		case *erase && !info.Config.Encrypt:
			return exit.Usagef(cmd, "log %s is not encrypted, so it has no key to destroy; leave --erase out to delete it", name)
		case *erase:
			remove, key = c.Erase, fmt.Sprintf(", and destroyed its key %s%s", info.Keys[0], preview.Unerased().Remainder())
			what += preview.Unerased().Effect("it")
		case info.Config.Encrypt:
			key = fmt.Sprintf("; its key stays for backups and forks, until: wpd key erase %s", info.Keys[0])
		}
		if warn.DryRun(cmd) {
			return preview.Print(what)
		}
		if err := preview.Confirm(ctx, what, name); err != nil {
			return err
		}
		if err := remove(ctx, name); *erase && errors.Is(err, wpd.ErrUncertain) {
			return exit.Advise(err, fmt.Sprintf("run it again; if the log is gone, wpd key erase %s finishes the erasure", info.Keys[0]))
		} else if err != nil {
			return err
		}
		defer preview.SayUndo()
		if output.WantsObjects(cmd) {
			return output.Object(cmd, struct {
				jsonlines.Log
				warn.Unerased
			}{jsonlines.LogOf(info), preview.Unerased()})
		}
		_, err = fmt.Fprintf(cmd.ErrOrStderr(), "removed log %s, id %d%s\n", name, info.ID, key)
		if *erase && info.Fork.At != 0 && !preview.Examined() && err == nil { // otherwise the warnings have said which stay
			_, err = fmt.Fprintf(cmd.ErrOrStderr(), "the entries before LSN %d are those of log %d, and are not erased if that has another key or none\n", info.Fork.At, info.Fork.SourceID)
		}
		return err
	})
	warn.AddFlags(cmd)
	return cmd
}

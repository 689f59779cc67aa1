package logcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/logconfig"
	"github.com/wpd-io/wpd/internal/cli/lookup"
	"github.com/wpd-io/wpd/internal/cli/notice"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/frontend/jsonlines"
	"github.com/wpd-io/wpd/wal/logservice"
)

func newLogListCommand() *cobra.Command {
	var linearizable bool
	cmd := &cobra.Command{
		Use:     "list [PREFIX]",
		Aliases: []string{"ls"},
		Short:   "List logs",
		Long: `List all logs, or those whose names start with PREFIX, sorted by name. With -o json
each log is one line, with the same fields as wpd log show. ENTRIES includes transaction
markers, aborted entries, chunks of large values and the LSNs that an import has skipped.
A tail that its writer node does not confirm is marked with +, and the command then fails.

With --bucket and without --data-dir, the command reads the bucket directly and needs no
node. It knows deletions, trims and settings as of the bucket's newest checkpoint, which
it names. It does not know sizes and writers. If lost objects may have held the newest entries
of a log, its tail is marked with +. The command then names the objects, and exits with 7.`,
		Example: `  wpd log list
  wpd log list orders/ -o json | jq .name
  wpd log list --bucket file:///var/lib/wpd/objects`,
		Args:              cobra.MaximumNArgs(1),
		ValidArgsFunction: lookup.CompleteLogs,
		RunE: func(cmd *cobra.Command, args []string) error {
			prefix := ""
			if len(args) > 0 {
				prefix = args[0]
			}
			if bucket := connect.OfflineURL(cmd); bucket != "" {
				return listLogsOffline(cmd, bucket, prefix)
			}
			return connect.WithClient(cmd, func(ctx context.Context, c *wpd.Client) error {
				if !linearizable {
					return listLogs(cmd, c.KnownLogs(ctx, prefix))
				}
				return listLogs(cmd, c.Logs(ctx, prefix))
			})
		},
	}
	cmd.Flags().BoolVar(&linearizable, "linearizable", true, cmdline.LinearizableUsage)
	connect.AddFlags(cmd)
	connect.AddBucketAtFlag(cmd)
	return cmd
}

// rowsAtOnce is how many rows of a listing are kept before they are printed.
const rowsAtOnce = 10_000

// listLogs also prints the rows that have come before an error.
func listLogs(cmd *cobra.Command, logs iter.Seq2[wpd.LogInfo, error]) error {
	table := newLogTable(cmd)
	var rows [][]string
	uncleaned := false
	for info, err := range logs {
		if err != nil && len(rows) > 0 {
			return errors.Join(err, printLogRows(cmd, table, rows, uncleaned))
		}
		if err != nil {
			return err
		}
		if output.WantsObjects(cmd) {
			if err := output.Object(cmd, jsonlines.LogOf(info)); err != nil {
				return err
			}
			continue
		}
		rows = append(rows, logRow(info, output.Size(int64(info.Bytes)), info.TailUnconfirmed))
		uncleaned = uncleaned || hasUncleaned(info)
		if len(rows) == rowsAtOnce {
			if err := table.Print(rows); err != nil {
				return err
			}
			rows = rows[:0]
		}
	}
	return printLogRows(cmd, table, rows, uncleaned)
}

// hasUncleaned reports whether a log has LSNs beyond its cleaned part. Those count as entries, whatever they hold.
func hasUncleaned(info wpd.LogInfo) bool { return info.Tail > max(info.First, info.Cleaning.To) }

// logRow marks the tail and the number of entries with + if they are only lower bounds.
func logRow(info wpd.LogInfo, size string, endUnknown bool) []string {
	more := ""
	if endUnknown {
		more = "+"
	}
	return []string{
		info.Name, strconv.FormatUint(uint64(info.ID), 10), lsnText(info.First), lsnText(info.Tail) + more,
		output.Count(jsonlines.EntryCount(info)) + more, size, logconfig.MarkImporting(output.Moment(info.Created), info.Importing, info.ImportSource, info.MirrorStopped),
	}
}

func newLogTable(cmd *cobra.Command) *output.LongTable {
	out := cmd.OutOrStdout()
	return output.NewLongTable(out, output.InkFor(cmd, out), []output.Column{
		{Title: "name", Left: true}, {Title: "id"}, {Title: "first"}, {Title: "tail"}, {Title: "entries"}, {Title: "bytes"}, {Title: "created", Left: true},
	})
}

// printLogRows prints the last rows of a listing, unless objects were printed instead. uncleaned says that a log has such LSNs.
func printLogRows(cmd *cobra.Command, table *output.LongTable, rows [][]string, uncleaned bool) error {
	if output.WantsObjects(cmd) {
		return nil
	}
	if len(rows) == 0 && !table.Begun() {
		_, err := fmt.Fprintln(cmd.ErrOrStderr(), "there is no such log; wpd log create makes one")
		return err
	}
	if uncleaned {
		defer notice.CountsLSNs(cmd.ErrOrStderr(), "ENTRIES")
	}
	return table.Print(rows)
}

func newLogShowCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "show LOG",
		Short: "Show one log",
		Long: `Show a log's LSNs, stored size, configuration, holds, newest snapshot and extents. An
extent is a range of LSNs that one chain of objects holds.`,
		Example: `  wpd log show orders
  wpd log show orders -o json | jq .tail_lsn`,
	}
	linearizable := cmd.Flags().Bool("linearizable", true, cmdline.LinearizableUsage)
	return logCommand(cmd, func(ctx context.Context, c *wpd.Client, name string) error {
		log, err := lookup.Log(ctx, c, name)
		if err != nil {
			return err
		}
		info, err := infoToShow(ctx, log, *linearizable)
		if err != nil {
			return err
		}
		defer notice.TrashKeepsSpace(ctx, cmd.ErrOrStderr(), c, info)
		defer notice.AnyOpenTransaction(ctx, cmd.ErrOrStderr(), log)
		j := jsonlines.LogOf(info)
		source := stateOfSource(ctx, cmd, c, info)
		j.Fork.SourceDeleted = source != sourceExists
		err = output.Result(cmd, j, func(w io.Writer, ink output.Ink) error { return printLog(w, ink, info, source) })
		if err != nil || !*linearizable {
			return err
		}
		return logservice.CheckConfirmed(info) // only now, because operators need the rest during an outage
	})
}

func infoToShow(ctx context.Context, log *wpd.Log, linearizable bool) (wpd.LogInfo, error) {
	if linearizable {
		return log.Info(ctx)
	}
	return log.KnownInfo(ctx)
}

func printLog(w io.Writer, ink output.Ink, info wpd.LogInfo, source sourceState) error {
	bytes := output.Size(int64(info.Bytes))
	if info.TrimmedBytes > 0 {
		bytes += ", " + output.Size(int64(info.TrimmedBytes)) + " of them trimmed"
	}
	limit := output.Size(int64(logconfig.EntryBytesMax(info)))
	if logconfig.EntryBytesMax(info) == fragment.EntryBytesDefault {
		limit += " (default)"
	}
	chain := "shared with other logs"
	if info.Config.Dedicated {
		chain = "of its own"
	}
	writer := "none at present"
	if info.Writer != "" {
		writer = fmt.Sprintf("%s, chain epoch %d", info.Writer, uint64(info.Epoch))
	}
	entries := logconfig.CountText(jsonlines.EntryCount(info), hasUncleaned(info), info.Importing || info.ImportSource != "")
	fields := [][2]string{
		{"name", ink.Bold(info.Name)},
		{"id", strconv.FormatUint(uint64(info.ID), 10)},
		{"LSNs", fmt.Sprintf("[%s, %s)", lsnText(info.First), lsnText(info.Tail))},
		{"entries", entries},
		{"bytes", bytes},
		{"entry limit", limit},
		{"writer", writer},
		{"chain", chain},
		{"zone", cmp.Or(info.Config.Zone, "any")},
		{"generation", generationText(info.Generation, info.Term)},
		{"exclusive", map[bool]string{false: "no", true: "yes"}[info.Exclusive]},
		{"created", output.Moment(info.Created)},
		{"last append", output.Moment(info.LastAppend)},
	}
	if err := output.Fields(w, ink, slices.Concat(fields, logconfig.ImportFields(info.Importing, info.ImportSource), logconfig.MirrorFields(info.Importing, info.MirrorStopped, info.MirrorOverrides), streamFields(info), forkFields(info, source), logconfig.PartitionFields(info), encryptionFields(info), durabilityFields(info), logconfig.CompactionFields(info), logconfig.LabeledFields(info.Config), logconfig.RetentionFields(info), snapshotFields(info), lossFields(info))); err != nil || len(info.Extents) == 0 {
		return err
	}
	var rows [][]string
	for _, x := range info.Extents {
		rows = append(rows, []string{fmt.Sprint(uint64(x.Chain)), fmt.Sprint(uint64(x.Attachment)), lsnText(x.From), lsnText(x.To)})
	}
	if _, err := fmt.Fprintln(w); err != nil {
		return err
	}
	return output.Table(w, ink, []output.Column{{Title: "chain"}, {Title: "attachment"}, {Title: "from"}, {Title: "to"}}, rows)
}

// lossFields are the lines of wpd log show about the losses that an operator has accepted.
func lossFields(info wpd.LogInfo) (fields [][2]string) {
	for _, x := range info.AcceptedLosses {
		where := "LSNs"
		if x.From < info.Cleaning.To {
			where = "entries among the LSNs"
		}
		fields = append(fields, [2]string{"accepted loss", fmt.Sprintf("%s [%s, %s)", where, lsnText(x.From), lsnText(x.To))})
	}
	if byKey := info.Config.Compaction.Enabled || info.Cleaning.To != 0; byKey && len(fields) > 0 {
		fields = append(fields, [2]string{"lost keys", "a key whose last entry is lost has an earlier value, or none"})
	}
	return fields
}

// streamFields are the lines of wpd log show about what the HTTP API sets.
func streamFields(info wpd.LogInfo) [][2]string {
	closed, expires := "no", "never"
	if info.Closed {
		closed = "yes; it takes no more entries"
	}
	if ttl := cmdline.Duration(info.TTL); ttl > 0 {
		expires = "after " + ttl.String() + " without use"
	} else if !info.ExpiresAt.IsZero() {
		expires = output.Moment(info.ExpiresAt)
	}
	return [][2]string{{"content type", cmp.Or(info.Config.ContentType, "none")}, {"closed", closed}, {"expires", expires}}
}

// encryptionFields are the lines of wpd log show about the log's keys.
func encryptionFields(info wpd.LogInfo) [][2]string {
	if len(info.Keys) == 0 {
		return [][2]string{{"encrypted", "no"}}
	}
	text := "yes, with key " + info.Keys[0].String()
	if len(info.Keys) == 1 && info.First < info.Fork.At {
		text += fmt.Sprintf("; not the entries before LSN %d, which it shares", info.Fork.At)
	}
	fields := [][2]string{{"encrypted", text}}
	for _, k := range info.Keys[1:] {
		fields = append(fields, [2]string{"shared key", k.String()})
	}
	return fields
}

// durabilityFields are the lines of wpd log show about what acknowledgements rest on.
func durabilityFields(info wpd.LogInfo) [][2]string {
	durability := info.Config.Durability.String()
	if info.Fallback {
		durability += ", but acknowledged from the bucket; wpd status at its writer says why"
	}
	fields := [][2]string{{"durability", durability}}
	if info.Config.Durability == wpd.DurabilityJournal || info.NotUploaded > 0 {
		fields = append(fields, [2]string{"tails", fmt.Sprintf("%d acknowledged, %d in the bucket", info.Tail, info.Tail-wpd.LSN(info.NotUploaded))})
	}
	return fields
}

func newLogProducersCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "producers LOG",
		Short: "List a log's named producers",
		Long: `List the named producers of a log, sorted by name. Each row shows how often the
producer was opened (its epoch), how many entries it has stored (its last sequence),
and the LSN and time of its last entry. With -o json each producer is one line.`,
		Example: `  wpd log producers orders`,
	}
	return logCommand(cmd, func(ctx context.Context, c *wpd.Client, name string) error {
		log, err := lookup.Partition(ctx, cmd, c, name)
		if err != nil {
			return err
		}
		return listProducers(ctx, cmd, log)
	})
}

// producerJSON tells about a named producer.
type producerJSON struct {
	Name         string                 `json:"name"`
	ID           fragment.ProducerID    `json:"id"`
	Epoch        fragment.ProducerEpoch `json:"epoch"`
	LastSequence uint64                 `json:"last_sequence"`  // 0: it has stored nothing
	LastLSN      wpd.LSN                `json:"last_lsn"`       // 0: so here
	Time         *time.Time             `json:"time,omitempty"` // of its last append
}

func makeProducerJSON(p wpd.ProducerInfo) producerJSON {
	j := producerJSON{Name: p.Name, ID: p.ID, Epoch: p.Epoch, LastSequence: p.Last, LastLSN: p.LastLSN}
	if !p.Time.IsZero() {
		j.Time = new(p.Time.UTC())
	}
	return j
}

func listProducers(ctx context.Context, cmd *cobra.Command, log *wpd.Log) error {
	var rows [][]string
	for p, err := range log.Producers(ctx) {
		if err != nil {
			return err
		}
		if output.WantsObjects(cmd) {
			if err := output.Object(cmd, makeProducerJSON(p)); err != nil {
				return err
			}
			continue
		}
		rows = append(rows, []string{p.Name, fmt.Sprint(uint64(p.Epoch)), output.Count(p.Last), lsnText(p.LastLSN), output.Moment(p.Time)})
	}
	if output.WantsObjects(cmd) {
		return nil
	}
	if len(rows) == 0 {
		_, err := fmt.Fprintln(cmd.ErrOrStderr(), "no named producers")
		return err
	}
	out := cmd.OutOrStdout()
	return output.Table(out, output.InkFor(cmd, out), []output.Column{
		{Title: "name", Left: true}, {Title: "epoch"}, {Title: "last sequence"}, {Title: "last LSN"}, {Title: "time", Left: true},
	}, rows)
}

// lsnText is an LSN as it is typed.
func lsnText(lsn wpd.LSN) string {
	if lsn == 0 {
		return "-"
	}
	return strconv.FormatUint(uint64(lsn), 10)
}

func generationText(g wpd.Generation, term uint64) string {
	if term == 0 {
		return strconv.FormatUint(uint64(g), 10)
	}
	return fmt.Sprintf("%d (term %d)", g, term)
}

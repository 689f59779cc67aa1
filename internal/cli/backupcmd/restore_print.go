package backupcmd

import (
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/tools/restore"
)

// restoredLogsShown is how many partitions the table lists. -o json has all.
const restoredLogsShown = 32

func printReport(w io.Writer, ink output.Ink, r *restore.Report) error {
	var rows [][]string
	for _, l := range r.Logs[:min(len(r.Logs), restoredLogsShown)] {
		first, last := "-", "-"
		if l.End > l.First {
			first, last = fmt.Sprint(uint64(l.First)), fmt.Sprint(uint64(l.End-1))
		}
		rows = append(rows, []string{l.Log, first, last})
	}
	if err := output.Table(w, ink, []output.Column{{Title: "LOG", Left: true}, {Title: "FIRST LSN"}, {Title: "LAST LSN"}}, rows); err != nil {
		return err
	}
	if more := len(r.Logs) - len(rows); more > 0 {
		fmt.Fprintf(w, "… and %s\n", output.Plural(more, "more partition"))
	}
	fmt.Fprintln(w)
	return output.Fields(w, ink, fields(ink, r))
}

func fields(ink output.Ink, r *restore.Report) (all [][2]string) {
	add := func(applies bool, title, text string) {
		if applies {
			all = append(all, [2]string{title, text})
		}
	}
	what := fmt.Sprintf("%s, from %s", r.As, r.Run)
	add(r.Existed, "restored before", what)
	add(!r.Existed && r.DryRun, "would restore", what)
	add(!r.Existed && !r.DryRun, "restored", what)
	add(r.Resumed, "resumed", "an earlier command had begun it")
	add(r.Bytes > 0, "sent", output.Size(int64(r.Bytes)))
	add(r.Encrypted, "encrypted", "with a new key of its own")
	for _, id := range r.SourceKeys {
		add(true, "earlier key", id.String()+" reads the same entries; to erase them, destroy it too")
	}
	add(r.Snapshots > 0, "snapshots", output.Count(r.Snapshots))
	add(len(r.Holds) > 0, "holds", strings.Join(r.Holds, ", "))
	add(len(r.Groups) > 0, "groups", quoted(r.Groups))
	add(r.Cursors > 0, "cursors", output.Count(r.Cursors))
	add(r.Subscriptions > 0, "subscriptions", output.Count(r.Subscriptions))
	add(r.OpenTransactions > 0, "aborted", output.Plural(r.OpenTransactions, "transaction")+" that had not ended when the backup was made")
	for _, l := range r.LeftOut {
		add(true, "left out", ink.Red(fmt.Sprintf("%s %q of %s: %s", l.Kind, l.Name, l.Log, l.Reason)))
	}
	for _, l := range r.Lost {
		add(true, "lost", ink.Red(l.String()))
	}
	add(r.LostTotal > len(r.Lost), "lost", ink.Red(output.Plural(r.LostTotal-len(r.Lost), "more range")))
	for _, m := range r.Missing[:min(len(r.Missing), restoredLogsShown)] {
		add(true, "missing", ink.Red(m.String()))
	}
	add(len(r.Missing) > restoredLogsShown, "missing", ink.Red(output.Plural(len(r.Missing)-restoredLogsShown, "more range")))
	for _, note := range r.Notes {
		add(true, "note", note)
	}
	add(r.RetentionPaused, "retention", "paused by the hold "+wpd.RecoveryHold+"; check the limits, and then run wpd gc resume --retention "+r.As)
	return all
}

// quoted lists names that clients have chosen, and that may have any characters.
func quoted(names []string) string {
	all := make([]string, len(names))
	for i, name := range names {
		all[i] = strconv.Quote(name)
	}
	return strings.Join(all, ", ")
}

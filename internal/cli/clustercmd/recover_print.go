package clustercmd

import (
	"fmt"
	"io"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/cli/notice"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/maintenance/recovery"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/adopt"
	"github.com/wpd-io/wpd/node"
)

// recoverLogsShown is how many logs are listed for people; -o json has all.
const recoverLogsShown = 50

// lossEffects says what lost LSNs do, also those that were only skipped.
const lossEffects = `readers get a data loss error at lost LSNs, also if those had no entry:
  - Kafka consumers stop there until they seek past them: wpd verify shows where they end, and wpd group reset moves a group
  - a transaction that has no marker before them is reported as lost too
  - a log with --compact is not cleaned until the loss is repaired or accepted: wpd verify says how
`

// recoveryJSON is what the commands print for programs.
type recoveryJSON struct {
	*adopt.Report
	Done    bool   `json:"done"` // false: it is what would be done
	DataDir string `json:"data_dir"`
	// Stateless says that the node which goes on has no data directory.
	Stateless bool `json:"stateless,omitempty"`
	// Running are the nodes that a dry run found running.
	Running []string `json:"nodes_running,omitempty"`
	// Backup is the run that was taken from --from.
	Backup *recovery.RecoveredBackup `json:"backup,omitempty"`
}

// tellRecovery prints what was found, and what was or would be done with it.
func tellRecovery(cmd *cobra.Command, r *adopt.Report, from *recovery.RecoveredBackup, c node.RecoverConfig, done bool, running ...string) error {
	return output.Result(cmd, recoveryJSON{r, done, c.DataDir, c.Stateless, running, from}, func(w io.Writer, ink output.Ink) error {
		printTaken(w, from)
		err := printRecovery(w, ink, r, c)
		if err == nil && from != nil && r.Fenced > 0 {
			fmt.Fprintln(w, "terms: a backup lacks those that were given out after it. Open each exclusive log with its present term before a deposed primary can reach it")
		}
		return err
	})
}

func printRecovery(w io.Writer, ink output.Ink, r *adopt.Report, c node.RecoverConfig) error {
	from := map[string]string{
		"none":           "no snapshot; rebuilt from the bucket",
		"snapshot":       "saved",
		"data directory": "of data directory " + c.DataDir,
		"checkpoint":     "the bucket's checkpoint",
		"records":        "the bucket's checkpoint and records",
	}[r.Base]
	behind := "the bucket shows nothing newer"
	if r.BucketRaftIndex > r.RaftIndex {
		behind = fmt.Sprintf("the bucket records raft index %d: they are behind", r.BucketRaftIndex)
	}
	if r.RaftIndex > 0 {
		from += fmt.Sprintf(", at raft index %d; %s", r.RaftIndex, behind)
	}
	err := output.Fields(w, ink, [][2]string{
		{"cluster", r.Cluster},
		{"metadata", from},
		{"because", r.BaseReason},
		{"feature level", levelText(r)},
		{"incarnation", fmt.Sprintf("%d, a new one, with node %s as its only member", r.Incarnation, r.Node)},
		{"chains", fmt.Sprintf("%s; %s not in the metadata, %s to seal", output.Count(r.Chains), output.Count(r.ChainsAdopted), output.Count(r.ChainsSealed))},
		{"logs", fmt.Sprintf("%s; %s", output.Count(r.LogsTotal), logsText(r))},
		{"nodes removed", strings.Join(r.Removed, ", ")},
	})
	if err != nil {
		return err
	}
	if err := printRecoveredLogs(w, ink, r); err != nil {
		return err
	}
	if r.MetadataDamage != "" {
		fmt.Fprintf(w, "%s%s; the records from there on are not used\n", ink.Red("damaged metadata: "), r.MetadataDamage)
	}
	for _, name := range r.JournalsDropped {
		fmt.Fprintf(w, "durability of %s: bucket in place of journal, because a stateless node has no journals without --journal-buckets\n", name)
	}
	printJournalDefault(w, r)
	if urls := r.OriginalJournalBuckets; len(urls) > 0 {
		fmt.Fprintf(w, "journal buckets: %s stay the original's, and nothing is taken from them. Give this deployment its own\n", strings.Join(urls, ", "))
	}
	printRepairs(w, ink, r)
	printCollected(w, ink, r, c)
	for _, l := range r.Dropped {
		fmt.Fprintf(w, "not taken in: log %s (%d): %s\n", l.Name, l.ID, l.Reason)
	}
	for _, text := range r.Conflicts {
		fmt.Fprintln(w, ink.Red("conflict: ")+text)
	}
	for _, l := range r.Lost[:min(len(r.Lost), recoverLogsShown)] {
		fmt.Fprintln(w, ink.Red("lost: ")+lostText(l))
	}
	if left := len(r.Lost) - recoverLogsShown; left > 0 {
		fmt.Fprintf(w, "… and %s; -o json lists all\n", output.Plural(left, "more lost range"))
	}
	if len(r.Lost) > 0 {
		fmt.Fprint(w, lossEffects)
	}
	for _, p := range r.SetBack[:min(len(r.SetBack), recoverLogsShown)] {
		fmt.Fprintf(w, "set back: %s %s of log %s, from LSN %d to %d, where the log ends\n", p.Kind, p.Name, p.Log, p.From, p.To)
	}
	if left := len(r.SetBack) - recoverLogsShown; left > 0 {
		fmt.Fprintf(w, "… and %s; -o json lists all\n", output.Plural(left, "more position"))
	}
	printAhead(w, ink, r)
	for _, t := range r.Aborted {
		if t.Producer == 0 {
			fmt.Fprintf(w, "aborted: the open transactions in logs %q\n", t.Logs)
			continue
		}
		fmt.Fprintf(w, "aborted: the open transaction of %q (producer %d, epoch %d), in logs %q and groups %q\n", t.ID, t.Producer, t.Epoch, t.Logs, t.Groups)
	}
	switch {
	case r.CollectionPaused && len(r.Conflicts) > 0:
		fmt.Fprintln(w, "garbage collection is paused because of the conflicts: check these logs, then run wpd gc resume")
	case r.CollectionPaused && r.MetadataOutdated:
		fmt.Fprintln(w, "garbage collection is paused because the metadata are outdated: check the logs, then run wpd gc resume")
	case r.CollectionPaused:
		fmt.Fprintln(w, "garbage collection is paused, as it was in these metadata: wpd gc resume lets it go on")
	}
	printExpired(w, ink, r)
	printTrashWindow(w, r)
	printImporting(w, ink, r)
	if r.TokensSuspended > 0 {
		fmt.Fprintf(w, "%s suspended, because these metadata may lack a revocation: with the root token, run wpd token list, then wpd token resume NAME\n", output.Plural(r.TokensSuspended, "token"))
	}
	notice.NeededKeys(w, r.Keys)
	if len(r.Keys) > 0 {
		fmt.Fprintln(w, "an erased log that comes back needs no key, and stays unreadable: wpd key status names it, and wpd log delete removes it again")
		fmt.Fprintln(w, "a cluster on a copy of the bucket creates and erases no key. If it replaces the original for good, start it and run wpd key adopt")
	}
	_, err = fmt.Fprint(w, cantKnow(r))
	return err
}

// printRepairs names the lost objects and journals that the recovery goes on without.
func printRepairs(w io.Writer, ink output.Ink, r *adopt.Report) {
	if r.ClusterObjectLost {
		fmt.Fprintln(w, "cluster.json is lost or damaged: the recovery writes it again, and nothing is given up with it")
	}
	for _, text := range r.JournalsMissing {
		fmt.Fprintln(w, ink.Red("too few journals: ")+text)
	}
	for _, name := range r.CleaningsUndone[:min(len(r.CleaningsUndone), recoverLogsShown)] {
		what := "the entries that its damaged cleaned part had replaced"
		if slices.Contains(r.CleaningsUndoneInPart, name) {
			what = "some of " + what + "; a key that was changed or deleted in its lost LSNs may show an earlier value"
		}
		fmt.Fprintf(w, "cleaning undone: log %s gets back %s\n", name, what)
	}
	if left := len(r.CleaningsUndone) - recoverLogsShown; left > 0 {
		fmt.Fprintf(w, "… and %s; -o json lists all\n", output.Plural(left, "more log"))
	}
	for _, chain := range r.ChainsReindexed {
		fmt.Fprintf(w, "%sthe recovery rebuilds those of chain %d from the objects that are left. wpd verify says whether a backup has them\n", ink.Red("lost indexes: "), chain)
	}
	for _, name := range r.StatesLost[:min(len(r.StatesLost), recoverLogsShown)] {
		fmt.Fprintf(w, "%slog %s\n", ink.Red("state lost: "), name)
	}
	if left := len(r.StatesLost) - recoverLogsShown; left > 0 {
		fmt.Fprintf(w, "… and %s; -o json lists all\n", output.Plural(left, "more log"))
	}
	if len(r.StatesLost) > 0 {
		fmt.Fprintln(w, "these logs forget their producers and abort their transactions without a marker, and a closed HTTP stream is open again. Resume producers from what the log holds, or a retry is stored twice")
	}
	for _, text := range r.CommitsInDoubt {
		fmt.Fprintln(w, ink.Red("aborted, but perhaps committed: ")+text)
	}
	if len(r.CommitsInDoubt) > 0 {
		fmt.Fprintln(w, "readers skip these entries. A Kafka consumer with read_uncommitted gets them: append those again that were committed")
	}
}

// printCollected names what a recovery from outdated metadata takes for trimmed.
func printCollected(w io.Writer, ink output.Ink, r *adopt.Report, c node.RecoverConfig) {
	if !r.MetadataOutdated {
		return
	}
	text := "garbage was collected after them, so compactions, trims and deletions are taken from the bucket"
	if c.From == "" {
		text += ". A backup may have newer metadata, with more names and settings: give it as --from"
	}
	fmt.Fprintln(w, ink.Red("outdated metadata: ")+text)
	for _, l := range r.Collected[:min(len(r.Collected), recoverLogsShown)] {
		fmt.Fprintln(w, "collected or lost, and taken as trimmed: "+lostText(l))
	}
	if left := len(r.Collected) - recoverLogsShown; left > 0 {
		fmt.Fprintf(w, "… and %s; -o json lists all\n", output.Plural(left, "more range"))
	}
}

// levelText says so if the cluster may have had a higher feature level, which only its metadata knew.
func levelText(r *adopt.Report) string {
	text := output.Count(r.FeatureLevel)
	if r.Base == "none" && r.FeatureLevel < fsm.FeatureLevel {
		text += ", the highest that the bucket shows; wpd cluster upgrade raises it again"
	}
	return text
}

// printAhead names each consumer that may be ahead of its results once, however many logs it reads.
func printAhead(w io.Writer, ink output.Ink, r *adopt.Report) {
	if len(r.MayBeAhead) == 0 {
		return
	}
	for rest := r.MayBeAhead; len(rest) > 0; {
		p := rest[0]
		logs := make(map[string]bool)
		for len(rest) > 0 && rest[0].Kind == p.Kind && rest[0].Name == p.Name {
			logs[rest[0].Log] = true
			rest = rest[1:]
		}
		text := fmt.Sprintf("%s %q, in log %s", p.Kind, p.Name, p.Log)
		if len(logs) > 1 {
			text += " and " + output.Plural(len(logs)-1, "more log")
		}
		fmt.Fprintln(w, ink.Red("may be ahead: ")+text)
	}
	fmt.Fprintf(w, "results written since %s may be lost. If one of these consumers writes to a log that has lost entries, move it back before you start it\n",
		r.JournalsLostSince.Format(time.RFC3339))
}

func lostText(l adopt.LostRange) string {
	if l.Cleaned {
		return fmt.Sprintf("log %s (%d), entries among the cleaned LSNs %d to %d; wpd verify says which", l.Name, l.ID, l.From, l.To-1)
	}
	if l.To == 0 {
		return fmt.Sprintf("log %s (%d), an unknown number of entries from LSN %d on", l.Name, l.ID, l.From)
	}
	return fmt.Sprintf("log %s (%d), LSNs %d to %d", l.Name, l.ID, l.From, l.To-1)
}

// logsText counts the logs by what became of them.
func logsText(r *adopt.Report) string {
	count := map[string]int{}
	for _, l := range r.Logs {
		count[l.State]++
	}
	text := fmt.Sprintf("%s not in the metadata, %s went on elsewhere since", output.Count(count["adopted"]), output.Count(count["went on"]))
	if r.Fenced > 0 {
		text += fmt.Sprintf("; exclusive writers of %s must open again", output.Plural(r.Fenced, "log"))
	}
	return text
}

func printRecoveredLogs(w io.Writer, ink output.Ink, r *adopt.Report) error {
	var rows [][]string
	for _, l := range r.Logs[:min(len(r.Logs), recoverLogsShown)] {
		tail := output.Count(uint64(l.Tail))
		if l.Missing {
			tail += " at least: objects are lost"
		}
		rows = append(rows, []string{l.Name, output.Count(uint64(l.ID)), l.State, output.Count(uint64(l.First)), tail})
	}
	if len(rows) == 0 {
		return nil
	}
	fmt.Fprintln(w, "\nthe logs in the objects that the metadata do not cover yet:")
	if err := output.Table(w, ink, []output.Column{{Title: "log", Left: true}, {Title: "id"}, {Title: "state", Left: true}, {Title: "first"}, {Title: "tail"}}, rows); err != nil {
		return err
	}
	if left := len(r.Logs) - len(rows); left > 0 {
		fmt.Fprintf(w, "… and %s; -o json lists all\n", output.Plural(left, "more log"))
	}
	_, err := fmt.Fprintln(w)
	return err
}

// cantKnow says what is lost with the metadata.
func cantKnow(r *adopt.Report) string {
	if !r.MetadataOutdated {
		return cantKnowChanges(r)
	}
	return cantKnowChanges(r) + `  - the names and settings of newer logs whose first fragments are collected: each is called recovered-ID. It may be a partition,
    a snapshot, or wpd's own log of cursors, groups or transactions, which are then forgotten
  - which of those logs are forks: their sources serve the shared entries
  - whether entries before a log's first one were trimmed or lost
`
}

func cantKnowChanges(r *adopt.Report) string {
	if r.RaftIndex == 0 {
		return `without any metadata, the recovery cannot know:
  - which logs were deleted: all that have entries are back, unless another log has taken the name
  - trims since a log last got a new writer: those entries are readable again
  - logs without any entry, and which logs had a chain of their own, a zone, retention, holds or durability journal
`
	}
	return `the recovery cannot know these changes, if they came after the metadata that it uses:
  - deletions of logs: those logs are back
  - trims since a log last got a new writer: those entries are readable again
  - new logs without any entry, and new settings: a log that is not in the metadata has no chain of its own, no zone, no retention and durability bucket
  - new holds and longer retention: set them again at once, before the old retention trims those entries, or add --pause-retention
`
}

func printExpired(w io.Writer, ink output.Ink, r *adopt.Report) {
	for _, name := range r.Expired[:min(len(r.Expired), recoverLogsShown)] {
		fmt.Fprintf(w, "%slog %s may lose entries at once to its retention or expiry\n", ink.Red("expired: "), name)
	}
	if left := len(r.Expired) - recoverLogsShown; left > 0 {
		fmt.Fprintf(w, "… and %s; -o json lists all\n", output.Plural(left, "more log"))
	}
	if len(r.Expired) > 0 {
		fmt.Fprintln(w, "to keep such a log, raise its limit with wpd log set. An HTTP stream's expiry cannot be raised: use wpd log hold")
	}
	if r.RetentionPaused > 0 {
		fmt.Fprintln(w, "retention is "+notice.RetentionPausedText(r.RetentionPaused))
	}
	if r.TrashItems > 0 {
		fmt.Fprintf(w, "the trash has %s, and its window begins anew: wpd trash list shows what can be restored\n", output.Plural(r.TrashItems, "item"))
	}
}

func printTrashWindow(w io.Writer, r *adopt.Report) {
	if r.TrashWindowReset {
		fmt.Fprintln(w, "the trash is empty and has the default window, because no metadata tell another: wpd trash window changes it")
	}
}

func printImporting(w io.Writer, ink output.Ink, r *adopt.Report) {
	for _, name := range r.Importing[:min(len(r.Importing), recoverLogsShown)] {
		fmt.Fprintf(w, "%s%s may be incomplete: run its restore or mirror again, or keep it as it is with wpd log promote or wpd mirror promote\n", ink.Red("importing: "), name)
	}
	if left := len(r.Importing) - recoverLogsShown; left > 0 {
		fmt.Fprintf(w, "… and %s; -o json lists all\n", output.Plural(left, "more import"))
	}
}

func sameFindings(found, done *adopt.Report) bool {
	expected := *found
	if found.Base == "records" && found.MetadataDamage == "" {
		expected.RaftIndex++ // the recovery's fence
	}
	return reflect.DeepEqual(&expected, done)
}

const newTargetAdvice = "backups: give wpd backup a new target. It refuses those of earlier incarnations, which you can still restore from\n"

// journalBucketsArgument returns the end of the command that starts the node.
func journalBucketsArgument(r *adopt.Report, urls []string) string {
	var shown []string
	for _, url := range urls {
		shown = append(shown, blobstore.Redact(url))
	}
	switch {
	case len(shown) > 0:
		return " --journal-buckets " + output.ShellWords(strings.Join(shown, ","))
	case r.JournalBucketsNeeded:
		return "\n  with --journal-buckets: without it, logs with durability journal are acknowledged from the bucket, and no new one is created"
	}
	return ""
}

// sayGoOn says what comes next.
func sayGoOn(cmd *cobra.Command, r *adopt.Report, c node.RecoverConfig) error {
	if c.Stateless {
		_, err := fmt.Fprintf(cmd.ErrOrStderr(), `incarnation %d is ready in the bucket
now: wpd serve --stateless --bucket %s%s
then: wpd verify --bucket %[2]s
`+newTargetAdvice, r.Incarnation, output.ShellWords(c.Bucket), journalBucketsArgument(r, c.JournalBuckets))
		return err
	}
	_, err := fmt.Fprintf(cmd.ErrOrStderr(), `incarnation %d is ready in %s
now: start node %s on it, as before; then give every other node an empty data directory, and start it with --join: it becomes a new member
then: wpd verify --bucket %s
`+newTargetAdvice, r.Incarnation, c.DataDir, r.Node, output.ShellWords(c.Bucket))
	return err
}

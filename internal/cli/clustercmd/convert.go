package clustercmd

import (
	"cmp"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd/cluster"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/cli/servecmd"
	"github.com/wpd-io/wpd/internal/maintenance/recovery"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/adopt"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/base"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/segment/journal/bucketjournal"
	"github.com/wpd-io/wpd/wal/offline"
)

// The values of --to.
const (
	toStateless = "stateless"
	toDataDir   = "data-dir"
)

// conversionJSON is what wpd cluster convert prints for programs.
type conversionJSON struct {
	To      string `json:"to"`
	Changed bool   `json:"changed"` // false: it was already converted, and the report is absent
	DataDir string `json:"data_dir"`
	*adopt.Report
}

func newClusterConvertCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "convert --bucket URL --to stateless|data-dir --data-dir DIR",
		Short: "Convert a stateless node to one with a data directory, or back",
		Long: `Move the metadata of a stopped deployment between its bucket and a data directory.

--to data-dir gives a stateless node a data directory, so that it can have journals on its
disk and other nodes can join it. --to stateless moves the metadata of a cluster's only node
into the bucket. Remove all other nodes first. Logs keep durability journal if the node has
used journal buckets or --journal-buckets is given; otherwise give them durability bucket
first. After a crash, the command needs the node's journal buckets.

Entries, settings, cursors, groups, tokens and keys stay as they are, and clients go on as
after a restart. The command refuses if it finds the node running, or cannot tell that the
metadata are complete. If it is interrupted, run it again; no node starts before that.`,
		Example: `  wpd cluster convert --bucket s3://our-wal --to data-dir --data-dir /var/lib/wpd/node
  wpd cluster convert --bucket s3://our-wal --to stateless --data-dir /var/lib/wpd/node`,
		Args: cobra.NoArgs,
	}
	c := node.ConvertConfig{Alive: answers}
	f := cmd.Flags()
	f.StringVar(&c.Bucket, "bucket", "", "directory or URL of the deployment's bucket")
	to := f.String("to", "", "what the node becomes: stateless or data-dir")
	f.StringVar(&c.DataDir, "data-dir", "", "data directory that the metadata come from, or go to")
	f.StringVar(&c.Name, "node-id", "", "name of the node (default: the name that it had)")
	addJournalBucketsFlag(cmd, &c.JournalBuckets)
	cmdline.CompleteValues(cmd, "to", toStateless, toDataDir)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		connect.WarnOfIgnoredVariables(cmd)
		switch {
		case c.Bucket == "":
			return exit.Usagef(cmd, "no bucket: --bucket URL of the deployment's bucket")
		case *to != toStateless && *to != toDataDir:
			return exit.Usagef(cmd, "--to is %q, want %s or %s", *to, toStateless, toDataDir)
		case c.DataDir == "":
			return exit.Usagef(cmd, "no data directory: --data-dir DIR that the metadata come from, or go to")
		}
		c.Stateless = *to == toStateless
		return convert(cmd, c, *to)
	}
	return cmd
}

func convert(cmd *cobra.Command, c node.ConvertConfig, to string) error {
	// A directory that is not there is no bucket to be made.
	probe, err := connect.OpenExistingBucket(cmd.Context(), c.Bucket)
	if err != nil {
		return err
	}
	url := probe.URL()
	if err := probe.Close(); err != nil {
		return err
	}
	say := output.NewProgress(cmd)
	c.Progress = func(p offline.Progress) {
		say.Say("looking: %s of %s objects", output.Count(p.Objects), output.Count(p.Of))
	}
	report, err := withJournalBuckets(cmd, c.Bucket, &c.JournalBuckets, func() (*adopt.Report, error) {
		return node.Convert(cmd.Context(), c)
	})
	say.Clear()
	result := conversionJSON{To: to, Changed: err == nil, DataDir: c.DataDir, Report: report}
	switch {
	case errors.Is(err, cluster.ErrAlreadyConverted) && c.Stateless:
		return tellResult(cmd, result, "nothing to do: %s already belongs to a stateless node", url)
	case errors.Is(err, cluster.ErrAlreadyConverted):
		return tellResult(cmd, result, "nothing to do: %s already belongs to a node with the data directory %s", url, c.DataDir)
	case err != nil:
		return convertAdvice(err)
	}
	err = output.Result(cmd, result, func(w io.Writer, _ output.Ink) error { return printConversion(w, report, c, url) })
	return cmp.Or(err, lossError(report, "the conversion is complete, and did not cause that; wpd verify names the missing objects"))
}

func printConversion(w io.Writer, r *adopt.Report, c node.ConvertConfig, url string) error {
	fmt.Fprintf(w, "converted: node %s with %s goes on as incarnation %d\n", r.Node, output.Plural(r.LogsTotal, "log"), r.Incarnation)
	printJournalDefault(w, r)
	if c.Stateless {
		fmt.Fprintf(w, "now: wpd serve --stateless --bucket %s%s\n  with its other settings, but without those of the data directory, journals on disks and a cluster\n",
			output.ShellWords(url), journalBucketsArgument(r, c.JournalBuckets))
		fmt.Fprintf(w, "then: delete %s; no node starts on it again\n", output.ShellWords(c.DataDir))
	} else {
		fmt.Fprintf(w, "now: wpd serve --bucket %s --data-dir %s%s\n  with its other settings, but without --stateless\n",
			output.ShellWords(url), output.ShellWords(c.DataDir), journalBucketsArgument(r, c.JournalBuckets))
		fmt.Fprintln(w, "to grow: give it the addresses of a cluster, and start other nodes with empty data directories and --join")
	}
	fmt.Fprintln(w, "clients: they go on as after a restart; read-only instances end, and must be started again")
	if len(r.Keys) > 0 {
		fmt.Fprintln(w, "keys: if the node reaches the bucket under another endpoint or path than when it got its key store, run wpd key adopt")
	}
	_, err := fmt.Fprintln(w, "backups: give wpd backup a new, empty target; an earlier one stays usable, but is not continued")
	return err
}

func printJournalDefault(w io.Writer, r *adopt.Report) {
	if r.JournalDefaultDropped {
		fmt.Fprintln(w, "defaults for new topics: wpd.durability=journal is removed, because a stateless node has no journals without --journal-buckets")
	}
}

func convertAdvice(err error) error {
	if refusal, ok := errors.AsType[*cluster.ConversionError](err); ok {
		return exit.Advise(exit.WithCode(exit.Conflict, errors.New(refusal.Reason)), refusal.Remedy)
	}
	short, _ := errors.AsType[*recovery.JournalLossError](err)
	switch {
	case errs.Has[*bucketjournal.RefusedError](err):
		return recoverAdvice(err)
	case errs.Has[*recovery.AliveError](err):
		return exit.WithCode(exit.Conflict, err)
	case short != nil && short.InBuckets:
		return exit.Advise(exit.WithCode(exit.Conflict, err), "name the missing buckets in --journal-buckets, and make them reachable and writable; if they are lost, use wpd cluster recover")
	case short != nil:
		return exit.Advise(exit.WithCode(exit.Conflict, err), "start the node, so that it uploads its journals, and stop it cleanly")
	case errs.Has[*cluster.NameError](err):
		return exit.Advise(err, "to rename the node, convert it with --to stateless, and then into an empty directory with the new --node-id")
	case errs.Has[*base.Error](err):
		return exit.WithCode(exit.DataLoss, err)
	}
	return servecmd.OpenAdvice(err)
}

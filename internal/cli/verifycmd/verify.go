// Package verifycmd implements wpd verify, which checks a bucket, and wpd inspect, which prints the stored objects.
package verifycmd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/wal/offline"
)

// searchedMin is for how many problems copies are searched, even if --keep prints fewer.
const searchedMin = 1000

type options struct {
	bucket  string
	backups []string
	keep    int
}

// NewCommand returns wpd verify.
func NewCommand() *cobra.Command {
	var o options
	cmd := &cobra.Command{
		Use:   "verify [--bucket URL | --addr HOST:PORT]",
		Short: "Check every byte of a bucket",
		Long: `Read a whole bucket and check that it is consistent:

  - Every object decodes, down to its entries, and is stored under the right key.
  - Every chain is complete up to its seal or end, and matches its summaries and indexes.
  - Every LSN of every log appears once, in order, unless it is trimmed.
  - The bucket holds everything that the metadata know of, and its checkpoints can be read.

The command writes nothing and can run while nodes write, compact and collect. It does not
read garbage. With --bucket it reads the bucket itself, takes the metadata from the newest
checkpoint, and needs no node or data directory. Otherwise a server checks its own bucket
against its current metadata. Encrypted entries need no key for their checksums. A server
with a key store, and --bucket with the key flags, also decrypt and authenticate them.

Of a backup with a history, the command verifies the last run in this way, and checks every
object that only older runs need, once. --at verifies one run in full, and no other.

Each problem is one line: what is wrong, where, and which entries are lost. Notes
report findings that are not damage, and losses that were accepted. The exit code is 7 if
anything else is lost or damaged, and 3 if the key store lacks a key that a log needs.

The report says where intact copies are, and ends with the next step: a copy, a checkpoint,
a recovery or, if no copy is known, wpd cluster accept-loss. Take that step, and verify
again. Copies are searched in the bucket itself and in each --backup. Without that flag, they
are searched in the cluster's backups that are directories on this machine. This process
searches the backups, also with --addr, and for that it reads the cluster's bucket too.
It does not search a store's earlier versions of objects, but lists those to look for first.`,
		Example: `  wpd verify --bucket file:///var/lib/wpd/objects
  wpd verify --addr 127.0.0.1:7070 --backup s3://wpd-backup
  wpd verify --bucket s3://wpd -o json | jq '.problems[].object'`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return runVerify(cmd, o) },
	}
	connect.AddServerFlags(cmd)
	connect.AddKeyFlags(cmd)
	connect.AddBucketAtFlag(cmd)
	cmd.Flags().StringVar(&o.bucket, "bucket", "", "the bucket: a directory, or file:///path, s3://, gs://, azblob://")
	cmd.Flags().StringArrayVar(&o.backups, "backup", nil, "directory or `URL` of a backup to search for what is lost; may be repeated")
	cmd.Flags().IntVar(&o.keep, "keep", 1000, "maximum number of problems, and of notes, to print; all are counted")
	return cmd
}

func runVerify(cmd *cobra.Command, o options) error {
	if o.keep <= 0 {
		return exit.Usagef(cmd, "--keep is %d; want at least 1", o.keep)
	}
	for i, given := range o.backups {
		url, err := cmdline.DirURL(given)
		if err != nil {
			return exit.Usagef(cmd, "--backup: %w", err)
		}
		o.backups[i] = url
	}
	start := time.Now()
	verify, where := verifyServer, "the server's bucket"
	if o.bucket != "" {
		where = o.bucket
		verify = func(cmd *cobra.Command, say *output.Progress) (*offline.Report, error) {
			return verifyBucket(cmd, o.bucket, max(o.keep, searchedMin), say)
		}
	}
	say := output.NewProgress(cmd)
	r, err := verify(cmd, say)
	if err != nil {
		say.Clear()
		return connect.RunError(err)
	}
	unsearched := searchBackups(cmd, o, r, say)
	say.Clear()
	r.Problems = r.Problems[:min(len(r.Problems), o.keep)]
	r.Notes = r.Notes[:min(len(r.Notes), o.keep)]
	r.Intact = r.Intact[:min(len(r.Intact), o.keep)]
	if r.Cluster == "" && r.Chains == 0 && r.OK() {
		return exit.Advise(exit.WithCode(exit.NotFound, fmt.Errorf("%s holds no wpd cluster: no cluster.json, and no chain", where)),
			"check the URL, and the prefix in it: an empty bucket must not pass for a whole one")
	}
	took := time.Since(start)
	object, err := r.JSON(took)
	if err != nil {
		return err
	}
	err = output.Result(cmd, json.RawMessage(object), func(w io.Writer, ink output.Ink) error { return printReport(w, ink, r, took) })
	switch {
	case err != nil:
		return err
	case unsearched != nil:
		return exit.WithCode(exit.DataLoss, fmt.Errorf("%s in the bucket; %w", output.Plural(int(r.ProblemsTotal), "problem"), unsearched))
	case r.Damaged():
		return exit.Advise(exit.WithCode(exit.DataLoss, fmt.Errorf("%s in the bucket", output.Plural(int(r.ProblemsTotal), "problem"))), advice(r))
	case r.KeysTotal > 0:
		return exit.Advise(exit.WithCode(exit.NotFound, fmt.Errorf("the key store lacks %s that logs need", output.Plural(int(r.KeysTotal), "key"))),
			"if this key store is a copy, bring it up to date with wpd key backup; wpd key status checks the cluster's own; delete a log whose key was erased")
	case !r.OK():
		return exit.Advise(fmt.Errorf("%s of a newer format, which could not be checked", output.Plural(int(r.ProblemsTotal), "object")), "use a newer wpd")
	}
	return nil
}

// verifyBucket reads a bucket in this process.
func verifyBucket(cmd *cobra.Command, url string, keep int, say *output.Progress) (_ *offline.Report, err error) {
	ctx, store, done, err := connect.OfflineBucket(cmd, url)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, done()) }()
	keys, closeKeys, err := connect.OfflineKeys(ctx, cmd)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, closeKeys()) }()
	run, err := connect.ChosenRun(ctx, cmd, store)
	if err != nil {
		return nil, err
	}
	return offline.Verify(ctx, run, offline.VerifyOptions{Keep: keep, URL: store.URL(), Options: offline.Options{Keys: keys, Progress: func(p offline.Progress) {
		say.Say("verifying: %s of %s objects, %s", output.Count(p.Objects), output.Count(p.Of), output.Size(int64(p.Bytes)))
	}}})
}

// verifyServer lets a server read its bucket, and takes its report.
func verifyServer(cmd *cobra.Command, say *output.Progress) (*offline.Report, error) {
	if err := connect.RefuseKeyFlags(cmd); err != nil {
		return nil, err
	}
	ctx, a, done, err := connect.Admin(cmd)
	if err != nil {
		return nil, err
	}
	defer done() //nolint:errcheck // nothing is under way
	return serverReport(ctx, a, say)
}

func serverReport(ctx context.Context, a *client.Admin, say *output.Progress) (*offline.Report, error) {
	raw, err := a.Verify(ctx, func(objects, bytes uint64) {
		say.Say("the server verifies: %s objects, %s", output.Count(objects), output.Size(int64(bytes)))
	})
	if err != nil {
		return nil, err
	}
	var r offline.Report
	if err := json.Unmarshal(raw, &r); err != nil {
		return nil, fmt.Errorf("report of the server: %w", err)
	}
	return &r, nil
}

func printReport(w io.Writer, ink output.Ink, r *offline.Report, took time.Duration) error {
	for _, p := range r.Problems {
		fmt.Fprintln(w, ink.Red(string(p.Kind))+p.String()[len(p.Kind):])
	}
	if left := int(r.ProblemsTotal) - len(r.Problems); left > 0 {
		fmt.Fprintf(w, "… and %s\n", output.Plural(left, "more problem"))
	}
	printCopies(w, ink, r)
	for _, p := range r.Notes {
		fmt.Fprintln(w, ink.Dim("note: "+p.String()))
	}
	if left := int(r.NotesTotal) - len(r.Notes); left > 0 {
		fmt.Fprintln(w, ink.Dim("… and "+output.Plural(left, "more note")))
	}
	if len(r.Problems)+len(r.Notes) > 0 {
		fmt.Fprintln(w)
	}
	verdict := ink.Green("whole")
	switch {
	case r.Damaged():
		verdict = ink.Red("damaged: " + output.Plural(int(r.ProblemsTotal), "problem"))
		if r.Lost > 0 {
			verdict += ", " + output.Entries(r.Lost) + " lost"
		}
	case r.KeysTotal > 0:
		verdict = ink.Red("unreadable in part: " + output.Plural(int(r.KeysTotal), "key") + " missing")
	case !r.OK():
		verdict = "not all of it could be checked"
	}
	if r.AcceptedTotal > 0 {
		verdict += "; accepted: " + output.Plural(int(r.AcceptedTotal), "problem")
	}
	if r.AcceptedLost > 0 {
		verdict += ", " + output.Entries(r.AcceptedLost) + " lost"
	}
	rate := ""
	if s := took.Seconds(); s > 0 {
		rate = ", " + output.Size(int64(float64(r.Bytes)/s)) + "/s"
	}
	_, err := fmt.Fprintf(w, "%s  %s\n%s  %s, %s\n%s  %s, %d of them sealed\n%s  %s, %s in %s\n%s  %s%s\n",
		ink.Dim("bucket "), verdict,
		ink.Dim("objects"), output.Count(r.Objects), output.Size(int64(r.Bytes)),
		ink.Dim("chains "), output.Count(r.Chains), r.Sealed,
		ink.Dim("logs   "), output.Count(r.Logs), output.Entries(r.Entries), output.Batches(r.Batches),
		ink.Dim("took   "), output.Duration(took), rate)
	if err == nil && r.Checkpoint != "" {
		_, err = fmt.Fprintf(w, "%s  %s\n", ink.Dim("newest "), r.Checkpoint)
	}
	if err == nil && r.Runs > 0 {
		_, err = fmt.Fprintf(w, "%s  %s; the chains and logs above are those of the last\n", ink.Dim("runs   "), output.Count(r.Runs))
	}
	if err == nil && r.Next != nil && r.Damaged() {
		printNext(w, ink, r.Next)
	}
	return err
}

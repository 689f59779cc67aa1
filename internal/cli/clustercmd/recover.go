package clustercmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/cluster"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/cli/servecmd"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/internal/maintenance/recovery"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/adopt"
	"github.com/wpd-io/wpd/internal/security/keys"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/segment/journal/bucketjournal"
	"github.com/wpd-io/wpd/wal/offline"
)

// aliveWait is how long a node is given to answer before it counts as gone.
const aliveWait = 3 * time.Second

// supersededWait is longer than a node remembers its last look at the bucket.
const supersededWait = 10 * time.Second

const recoverLong = `The command works offline, on one node's data directory. It starts a new incarnation of
the metadata with that node as the only member. All other nodes are removed permanently,
whatever their state, and must rejoin as new nodes with empty data directories. The command
refuses to run while it finds a node running, unless --force is given.

The bucket's newest checkpoint replaces the given metadata unless that is newer. The
command searches the bucket for data that the metadata lacks, seals every chain, and
recovers every log and every acknowledged entry. Before it does so, it prints its findings
and asks for confirmation; --dry-run stops after the findings, and writes nothing.

If the metadata knows of entries that the bucket lacks, the command lists them and exits
with 7, also with --dry-run. The recovery is still complete, and their LSNs are not reused.
It also exits with 7 if it lists a conflict, or a log that has lost its state.

Logs with durability journal may have entries that are only in the nodes' journals. Give
the journal directories of other stopped nodes with --journal-dir: each chain needs two of
its three. With fewer, the command refuses unless --accept-journal-loss is given.
The journals of a node that runs do not count, even with --force. If the nodes had
journal_buckets, give that setting as --journal-buckets. A recovery of a copy or a backup
refuses the original's journal buckets, and leaves them as they are: it needs new ones.
If journals are lost, the command lists the cursors and groups that may be ahead of their results.

The command also repairs a bucket that has lost cluster.json, indexes or checkpoints. It
rebuilds them, and lists the logs that lose their producers, their names or entries.

Only a recovery from old metadata, or from none, needs --key-store and a master key. It then
reads the cleaned parts of encrypted logs, to give them back to their logs.

Cursors and holds that are beyond the end of their log are set back to it, and listed.

With --stateless, the result goes into the bucket, and a stateless node starts on it.
--data-dir is then optional, and a source of metadata and journals. Except in a dry run, it is
still opened for writing, so give a copy if it must stay as it is. Logs with durability
journal get durability bucket, unless the deployment has used journal buckets or
--journal-buckets is given. The bucket of a stateless node can be recovered with or
without --stateless.

It cannot recover facts that only the lost metadata held. Its report lists them under
"the recovery cannot know". You can interrupt it at any point and run it again.`

func newClusterRecoverCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "recover --bucket URL --data-dir DIR",
		Short: "Recover a cluster that has lost its majority or all its metadata",
		Long: `Recover a cluster that has permanently lost a majority of its nodes. Give the data
directory of a surviving node, preferably the one with the newest metadata. With a new
data directory, the command rebuilds the metadata from the bucket alone.

With --from, the command copies one run of a backup into --bucket, and recovers the cluster
there. It only reads the backup. The bucket must be empty, and the data directory new. --at
chooses the run. If the command is interrupted, it goes on with what it has copied.
If --bucket is the bucket that was backed up, the command reads all of it, and copies back
only what it has lost. Everything newer than the backup stays, and the data directory and
journals are used as without --from.
Without --from, a backup given as --bucket becomes the cluster's bucket, and is no backup
any more. That is refused if it has earlier runs, or was given a --keep.

` + recoverLong,
		Example: `  wpd cluster recover --bucket s3://our-wal --data-dir /var/lib/wpd/node
  wpd cluster recover --bucket file:///srv/wpd --data-dir /var/lib/wpd/new --node-id n1 --dry-run
  wpd cluster recover --from s3://our-wal-backup --at -2h --bucket s3://our-wal-2 --stateless`,
		Args: cobra.NoArgs,
	}
	cmd.Flags().String("from", "", "directory or URL of a backup, which is copied into --bucket and only read")
	connect.AddAtFlag(cmd)
	return recoverCommand(cmd)
}

func newSnapshotRestoreCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "restore FILE --bucket URL --data-dir DIR",
		Short: "Restore a cluster's metadata from a file",
		Long: `Restore a cluster's metadata from a file written by "wpd cluster snapshot save", and
recover the cluster from there. Stop all nodes first. The data directory may be a
node's or a new one.

` + recoverLong,
		Example: `  wpd cluster snapshot restore wpd-metadata.snap --bucket s3://our-wal --data-dir /var/lib/wpd/node
  wpd cluster snapshot restore wpd-metadata.snap --bucket file:///srv/wpd --data-dir /var/lib/wpd/new --node-id n1 --yes`,
		Args: cobra.ExactArgs(1),
	}
	return recoverCommand(cmd)
}

// recoverCommand makes cmd begin another incarnation, from the file that its
// first argument names, or without one from the data directory.
func recoverCommand(cmd *cobra.Command) *cobra.Command {
	f := cmd.Flags()
	bucket := f.String("bucket", "", "directory or URL of the cluster's bucket")
	dir := f.String("data-dir", "", "data directory of the node that continues the cluster; created if missing")
	stateless := f.Bool("stateless", false, "continue as a stateless node, which has no data directory")
	name := f.String("node-id", "", "name of that node (default: the name in the data directory, or n1)")
	dry := f.Bool("dry-run", false, "print the findings and the plan, then stop")
	force := f.Bool("force", false, "go on although nodes of the cluster are running; they stop, and must rejoin as new nodes")
	journals := f.StringArray("journal-dir", nil, "journal directory of a stopped node, beside the one in the data directory; may be repeated")
	var journalBuckets []string
	addJournalBucketsFlag(cmd, &journalBuckets)
	acceptLoss := f.Bool("accept-journal-loss", false, "go on with too few journals, and give up the entries that were not uploaded")
	pauseRetention := f.Bool("pause-retention", false, "pause retention and cleaning until wpd gc resume --retention, even if no entry has expired yet")
	connect.AddKeyFlags(cmd)
	cmdline.AddYesFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		connect.WarnOfIgnoredVariables(cmd)
		switch {
		case *bucket == "":
			return exit.Usagef(cmd, "no bucket: --bucket URL of the cluster's bucket")
		case *dir == "" && !*stateless:
			return exit.Usagef(cmd, "no data directory: --data-dir DIR of the node that goes on, or of a new one; or --stateless")
		}
		c := node.RecoverConfig{
			Bucket: *bucket, DataDir: *dir, Stateless: *stateless, Name: *name, Alive: answers, AliveConcurrent: true, Force: *force || *dry,
			JournalDirs: *journals, JournalBuckets: journalBuckets, AcceptJournalLoss: *acceptLoss, PauseRetention: *pauseRetention, DryRun: *dry,
		}
		if err := chooseBackup(cmd, &c); err != nil {
			return err
		}
		return recoverCluster(cmd, c, args)
	}
	return cmd
}

func recoverCluster(cmd *cobra.Command, c node.RecoverConfig, file []string) (err error) {
	ctx := cmd.Context()
	if len(file) > 0 {
		f, err := os.Open(file[0])
		if err != nil {
			return err
		}
		defer f.Close() //nolint:errcheck // it was only read
		c.Snapshot = f
	}
	// A directory that is not there is no bucket to be made, unless a backup fills it.
	probe, err := connect.OpenExistingBucket(ctx, cmp.Or(c.From, c.Bucket))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, probe.Close()) }()
	say := output.NewProgress(cmd)
	c.Progress = func(p offline.Progress) {
		say.Say("looking: %s of %s objects", output.Count(p.Objects), output.Count(p.Of))
	}
	c.CopyProgress = copyProgress(say)
	keyStore := &lateKeys{Store: keys.None, cmd: cmd}
	defer func() { err = errors.Join(err, keyStore.close()) }()
	if connect.HasKeyFlags(cmd) { // no later recovery can give a cleaned part back to its log
		if err := keyStore.open(ctx); err != nil {
			return err
		}
	}
	c.Keys = keyStore
	r, err := openRecovery(cmd, &c)
	if err != nil {
		return recoverAdvice(err)
	}
	defer func() { err = errors.Join(err, r.Close()) }()
	sayBackup(cmd, r.Backup())
	defer func() { err = adviseIntactRun(ctx, err, probe, r.Backup()) }()
	found, err := r.Look(ctx)
	say.Clear()
	if err != nil {
		return connect.RunError(err)
	}
	var running []recovery.RunningNode
	if c.Force { // otherwise they make the recovery refuse
		if running, err = r.Running(ctx); err != nil {
			return err
		}
	}
	var names []string
	for _, n := range running {
		names = append(names, n.Description)
	}
	if len(names) > 0 {
		fmt.Fprintf(cmd.ErrOrStderr(), "warning: nodes of the cluster are running: %s. A recovery stops them for good, and needs --force while they run\n", strings.Join(names, ", "))
	}
	if c.DryRun {
		return cmp.Or(tellRecovery(cmd, found, r.Backup(), c, false, names...), lossError(found, dryRunAdvice(found)))
	}
	if !output.WantsObjects(cmd) {
		if err := tellRecovery(cmd, found, r.Backup(), c, false); err != nil {
			return err
		}
	}
	what := fmt.Sprintf("This begins incarnation %d of the cluster, with node %s alone; no node of an earlier one starts again", found.Incarnation, found.Node)
	what = withBackup(what, r.Backup(), c.Bucket, found.Node)
	if len(found.Lost) > 0 {
		what += ". It gives up the entries that the bucket lacks"
	}
	if err := cmdline.Confirm(ctx, cmd, what, found.Node); err != nil {
		return err
	}
	done, err := runAndStopNodes(ctx, r, running)
	say.Clear()
	if err != nil {
		return runAdvice(err)
	}
	const complete = "the recovery is complete, so do not run it again; start the node, and wpd verify names the missing objects"
	lost := cmp.Or(lossError(done, complete), damageError(r.Backup(), complete))
	if output.WantsObjects(cmd) {
		return cmp.Or(tellRecovery(cmd, done, r.Backup(), c, true), lost)
	}
	if !sameFindings(found, done) { // a node has written meanwhile
		if err := tellRecovery(cmd, done, r.Backup(), c, true); err != nil {
			return err
		}
	}
	printCopied(cmd.OutOrStdout(), r.Backup())
	return cmp.Or(sayGoOn(cmd, done, c), lost)
}

// doubtError is the error for the commits that a recovery may undo; nil if there are none.
func doubtError(r *adopt.Report) error {
	if len(r.CommitsInDoubt) == 0 {
		return nil
	}
	err := errors.New("a committed transaction may be aborted: " + r.CommitsInDoubt[0])
	return exit.Advise(exit.WithCode(exit.DataLoss, err), "after the recovery, read these entries with Kafka's read_uncommitted, and append those again that were committed")
}

// unlikeError is the error for the logs that a recovery does not bring back as they were; nil if there are none.
func unlikeError(r *adopt.Report) error {
	var first string
	switch {
	case len(r.Conflicts) > 0:
		first = r.Conflicts[0]
	case len(r.StatesLost) > 0:
		first = "log " + r.StatesLost[0] + " has lost its producers"
	default:
		return nil
	}
	err := errors.New("not every log comes back as it was: " + first)
	return exit.Advise(exit.WithCode(exit.DataLoss, err), "the recovery goes through anyway, so run it only once; then start the node, and check the logs that the report names")
}

// lossError is the error for what a report lists as lost; nil if there is nothing.
func lossError(r *adopt.Report, advice string) error {
	if len(r.Lost) == 0 {
		return cmp.Or(doubtError(r), unlikeError(r))
	}
	text := "data loss: the metadata know of more than the bucket holds: " + lostText(r.Lost[0])
	if more := len(r.Lost) - 1; more > 0 {
		text += ", and " + output.Plural(more, "more range")
	}
	return exit.Advise(exit.WithCode(exit.DataLoss, errors.New(text)), advice)
}

// answers tells whether a node of a cluster serves at an address.
func answers(ctx context.Context, clusterID, addr string) bool {
	ctx, cancel := context.WithTimeout(ctx, aliveWait)
	defer cancel()
	a, err := connect.AdminAt(ctx, addr)
	if err != nil {
		return errors.Is(err, wpd.ErrNotAllowed) // a secured node does not tell its cluster
	}
	defer a.Close() //nolint:errcheck // nothing is under way
	s, err := a.Status(ctx)
	return err == nil && s.GetClusterId() == clusterID
}

// runAndStopNodes runs a recovery, and then waits up to supersededWait for the running nodes to
// stop. It checks their health from the start, because a seal cannot overtake a busy writer.
func runAndStopNodes(ctx context.Context, r *recovery.Recovery, running []recovery.RunningNode) (*adopt.Report, error) {
	checking, cancel := context.WithCancel(ctx)
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		stopSuperseded(checking, running)
	}()
	report, err := r.Run(ctx)
	if err == nil {
		select {
		case <-stopped:
		case <-time.After(supersededWait):
		}
	}
	cancel()
	<-stopped
	return report, err
}

// stopSuperseded asks nodes for their health until they have stopped or ctx ends. A health check
// makes a node look for a later incarnation, sooner than it would by itself.
func stopSuperseded(ctx context.Context, nodes []recovery.RunningNode) {
	var asking sync.WaitGroup
	for _, n := range nodes {
		if n.Addr == "" {
			continue
		}
		asking.Go(func() {
			for stillWorks(ctx, n.Addr) {
				if retry.Sleep(ctx, waitPause) != nil {
					return
				}
			}
		})
	}
	asking.Wait()
}

// stillWorks checks a node's health, and reports whether another check may make it stop.
func stillWorks(ctx context.Context, addr string) bool {
	if err := client.CheckHealth(ctx, connect.ConfigAt(ctx, addr)); errors.Is(err, wpd.ErrNotAllowed) {
		return false // it needs TLS
	}
	a, err := connect.AdminAt(ctx, addr)
	if err != nil {
		return errors.Is(err, wpd.ErrNotAllowed) // it needs a token, but not for its health
	}
	s, err := a.Status(ctx)
	return errors.Join(err, a.Close()) == nil && s.GetFailure() == ""
}

// runAdvice says what to do about a recovery that was to begin, and has not
// succeeded. While nodes are alive, it does not begin.
func runAdvice(err error) error {
	if errs.Has[*recovery.AliveError](err) {
		return recoverAdvice(err)
	}
	if short, ok := errors.AsType[*recovery.JournalLossError](err); ok {
		return exit.Advise(exit.WithCode(exit.Conflict, err), journalAdvice(short.InBuckets))
	}
	if errors.Is(err, backup.ErrRunGone) {
		return exit.Advise(exit.WithCode(exit.NotFound, err), "run it again for a run that wpd backup list shows: it keeps what the two share. Pause wpd backup meanwhile, or raise its --keep")
	}
	if errs.Has[*node.BucketError](err) || errors.Is(err, wpd.ErrInvalid) || errors.Is(err, backup.ErrDamaged) { // it has not begun
		return err
	}
	return exit.Advise(recoverAdvice(err), "run the same command again; if it had begun, no node of the cluster starts until it has succeeded")
}

// recoverAdvice says what to do where the error alone leaves that open.
func recoverAdvice(err error) error {
	switch {
	case errs.Has[*recovery.AliveError](err):
		return exit.Advise(exit.WithCode(exit.Conflict, err), "stop them; a cluster that has a majority needs no recovery. --force goes on anyway, and stops them for good")
	case errs.Has[*bucketjournal.RefusedError](err):
		return exit.Advise(exit.WithCode(exit.Usage, err), "nothing was changed; correct --journal-buckets, or leave it out")
	case errs.Has[*cluster.SnapshotError](err):
		return exit.Advise(exit.WithCode(exit.Conflict, err), "use the file and the bucket that belong together")
	case errs.Has[*cluster.DataDirError](err) && errors.Is(err, fs.ErrNotExist): // only --stateless creates none
		return exit.Advise(err, "check --data-dir; with --stateless, leave it out if no data directory is left")
	case errs.Has[*cluster.DataDirError](err):
		return exit.Advise(err, "use a new --data-dir, with a saved snapshot if there is one")
	}
	return servecmd.OpenAdvice(connect.RunError(err))
}

func journalAdvice(inBuckets bool) string {
	if inBuckets {
		return "name the missing buckets in --journal-buckets, and make them reachable and writable. If they are lost, or this bucket is a copy, " +
			"give those entries up with --accept-journal-loss; it keeps the entries up to the first that none of the named buckets has"
	}
	return "stop the nodes whose journals are in use, add --journal-dir with the journal directory of another node, " +
		"or give those entries up with --accept-journal-loss"
}

// dryRunAdvice says how to avoid the loss that a dry run has found.
func dryRunAdvice(r *adopt.Report) string {
	const copyAdvice = "nothing was changed; if this bucket is a copy, complete it first"
	if r.JournalsLostSince.IsZero() {
		return copyAdvice
	}
	return copyAdvice + ". Journals are missing: " + journalAdvice(r.JournalBucketsMissing)
}

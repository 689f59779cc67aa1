package exit

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"strconv"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/drivers"
	"github.com/wpd-io/wpd/cluster"
	"github.com/wpd-io/wpd/cluster/metalog"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/internal/maintenance/gc/reserve"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/internal/security/auth/oidc"
	"github.com/wpd-io/wpd/internal/security/keys"
	"github.com/wpd-io/wpd/internal/security/keys/keystore"
	"github.com/wpd-io/wpd/internal/service/cursors"
	"github.com/wpd-io/wpd/internal/service/shardlog"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/segment/indexstore"
	"github.com/wpd-io/wpd/segment/journal/bucketjournal"
	"github.com/wpd-io/wpd/wal/api"
)

// The exit codes; scripts rely on them.
const (
	Done        = 0
	Unexpected  = 1
	Usage       = 2
	NotFound    = 3
	Conflict    = 4 // exists, tail mismatch, fenced, sequence, in use, belongs elsewhere
	Unavailable = 5 // nothing was done
	Unknown     = 6 // it may have been done, or was in part
	DataLoss    = 7 // or a store on which it can't be avoided
	Limit       = 8
	NotAllowed  = 9  // no valid token or certificate, or no permission
	Superseded  = 10 // a newer stateless instance has taken over the bucket
	Interrupted = 130
	Pipe        = 141 // as a shell sees a process that died of SIGPIPE
)

// UnsafeFlag lets a node work on an unsafe bucket. Advice names it.
const UnsafeFlag = "--unsafe-bucket-i-accept-data-loss"

// FailureCode is the annotation of a command that exits with one code for all errors, also for wrong usage.
const FailureCode = "failure-code"

// Error is an error whose exit code was chosen where it arose.
type Error struct {
	code int
	err  error
}

func (e *Error) Error() string { return e.err.Error() }
func (e *Error) Unwrap() error { return e.err }

// WithCode sets the exit code of err, whatever its type would give.
func WithCode(code int, err error) error { return &Error{code, err} }

// adviceError adds what the user may try.
type adviceError struct {
	err error
	try string
}

func (e *adviceError) Error() string { return e.err.Error() }
func (e *adviceError) Unwrap() error { return e.err }

// Advise adds what the user may try to err.
func Advise(err error, try string) error { return &adviceError{err, try} }

// AdviseByDefault is Advise, unless err has advice already.
func AdviseByDefault(err error, try string) error {
	if errs.Has[*adviceError](err) {
		return err
	}
	return Advise(err, try)
}

// UsageError is a wrong command line.
func UsageError(cmd *cobra.Command, err error) error {
	return WithCode(Usage, Advise(err, cmd.CommandPath()+" --help"))
}

// Usagef is a wrong command line.
func Usagef(cmd *cobra.Command, format string, args ...any) error {
	return UsageError(cmd, fmt.Errorf(format, args...))
}

// kind is what an exit code means, and what may be tried if the error does not
// say it.
type kind struct {
	is   func(error) bool
	code int
	try  string
}

func heldByCursors(err error) bool {
	held, ok := errors.AsType[*wpd.HeldError](err)
	return ok && strings.HasPrefix(held.Hold.Name, cursors.HoldPrefix)
}

// kinds is the one table from errors to exit codes; the first that fits
// counts. An unknown outcome and lost data go first: they must not hide behind
// what they wrap.
var kinds = []kind{
	{anyOf(cluster.ErrSuperseded), Superseded, "do not start this instance again while that one runs: it would take the bucket back"},
	{becameUnsafe, DataLoss, tryBecameUnsafe},
	{anyOf(wpd.ErrUncertain, cluster.ErrUncertain, blobstore.ErrUnknown), Unknown, tryUnknown},
	{errs.Has[*wpd.DataLossError], DataLoss, TryVerify + "; all around it can still be read"},
	{anyOf(backup.ErrDamaged), DataLoss, "take another run: wpd backup list --bucket COPY shows them, and --at with the exact time of one chooses it"},
	{anyOf(backup.ErrNoRecord), DataLoss, "wpd backup --to COPY --recheck, with the copy's --keep; if the cluster is gone, copy the bucket without backup/, and run wpd cluster recover on that"},
	{isDamagedRecord, DataLoss, "wpd cluster recover --bucket URL --stateless goes on from the records before it and the chains; wpd verify --bucket URL lists all damage"},
	{isLost(fragment.ClusterKey), DataLoss, tryClusterObject},
	{isLost(fragment.IncarnationsPrefix()), DataLoss, tryCopyOr + "run wpd cluster recover --bucket URL --stateless"},
	{isDamaged(fragment.ClusterKey), DataLoss, "if the bucket is wpd's, " + tryClusterObject},
	{isDamaged(fragment.IncarnationsPrefix()), DataLoss, tryCopyOr + "stop all nodes and run wpd cluster recover"},
	{isLostEnd, DataLoss, tryLostEnd},
	{api.IsOtherHistory, DataLoss, "--from earliest reads it anew; --from with a time before the copy was made reads all that may differ"},
	{errs.Has[*fsm.CorruptError], DataLoss, "use another saved snapshot; without one, wpd cluster recover rebuilds the metadata from the bucket, in a new data directory"},
	{errs.Has[*fragment.CorruptError], DataLoss, TryVerify},
	{errs.Has[*segment.LostError], DataLoss, TryVerify},
	{errs.Has[*UnsafeError], DataLoss, "use another store; docs/operations/stores.md says which are known, and what to set"},
	{errs.Has[*node.UnsafeBucketError], DataLoss, tryUnsafe},
	{errs.Has[*blobstore.ProbeError], DataLoss, "use another store, or correct the bucket's settings; docs/operations/stores.md says which stores are known"},
	{anyOf(blobstore.ErrUnsorted), Usage, ""},
	{anyOf(wpd.ErrArchived, blobstore.ErrArchived), Unavailable, "restore the archived objects, and run it again; docs/operations/stores.md#archived-objects has the steps"},
	{anyOf(node.ErrNoDeployment), NotFound, "check the bucket's URL and prefix; for the first start of a new deployment, leave out --require-existing"},
	{anyOf(node.ErrNoBucketDirectory), NotFound, ""},
	{anyOf(node.ErrBackupCopy), Conflict, "wpd cluster recover --bucket URL --data-dir DIR, or with --stateless in place of --data-dir"},
	{errs.Has[*auth.RootTokenError], Usage, "a --root-token-file with a long random token on each line; docs/operations/tokens.md says how to make one"},
	{errs.Has[*auth.AuditLogError], Usage, "an --audit-log file that this user may write, in a directory that exists"},
	{errs.Has[*oidc.FileError], Usage, "docs/operations/tokens.md#oidc says what --oidc-keys and --oidc-ca must contain"},
	{errs.Has[*node.CredentialsError], Usage, "wpd cert node makes a certificate, wpd cert gossip a gossip key; docs/operations/security.md says what they must contain"},
	{anyOf(keys.ErrWrongMaster), Conflict, "give the master key that the key store was created with, or last rotated to"},
	{anyOf(keystore.ErrOtherStore), Conflict, "give the cluster's key store; docs/operations/encryption.md says what to do if it is lost"},
	{anyOf(keystore.ErrTarget), Conflict, "an empty directory or bucket that holds only keys"},
	{anyOf(keystore.ErrEmpty), NotFound, "give the --key-store that the nodes use"},
	{anyOf(keys.ErrErased, wpd.ErrErased), NotFound, ""},
	{anyOf(keystore.ErrNoSuchMaster), NotFound, ""},
	{anyOf(keys.ErrNotOwner), Conflict, ""},
	{anyOf(keys.ErrMissing), NotFound, "restore the key store from a copy: wpd key backup --key-store COPY --to KEY_STORE"},
	{anyOf(keys.ErrNoStore), Usage, ""},
	{anyOf(keys.ErrUnreachable), Unavailable, "check the URL, the credentials and the network, and try again"},
	{isKeySetting, Usage, "docs/operations/encryption.md explains key stores and master keys"},
	{notImplementedByStore, Unavailable, tryAnotherStore},
	{isOverQuota, Unavailable, reserve.QuotaAdvice},
	{isBucketWithoutSpace, Unavailable, "free space on the bucket's disk, or raise its quota"},
	{errs.Has[*node.BucketError], Unavailable, CheckAccess},
	{errs.Has[*segment.ForeignError], Conflict, "find out who else writes to this bucket"},
	{anyOf(wpd.ErrUnauthenticated), NotAllowed, "give a valid token with --token-file or WPD_TOKEN; an admin makes one with wpd token create"},
	{anyOf(wpd.ErrNotAllowed), NotAllowed, "ask an admin for a token with that permission"},
	{errs.Has[*wpd.LimitError], Limit, ""},
	{anyOf(blobstore.ErrTooLarge), Limit, ""},
	{anyOf(drivers.ErrURL), Usage, "a directory such as ./NAME, file:///absolute/path, s3://NAME, gs://NAME, azblob://NAME or mem://"},
	{anyOf(bucketjournal.ErrMainChanged), Usage, "check --bucket, and that its volume is mounted; only if that deployment is gone for good, name new --journal-buckets, for example with ?prefix=second/"},
	{errs.Has[*bucketjournal.RefusedError], Usage, "correct --journal-buckets, because another start will be refused too; wpd doctor --bucket URL --journal-buckets URLS checks them"},
	{errs.Has[*bucketjournal.MissingError], Unavailable, tryMissingJournals},
	{anyOf(wpd.ErrReadOnly), Conflict, "--addr with the address of the stateless node"},
	{anyOf(wpd.ErrLogClosed), Conflict, "append to another log; wpd log fork makes one with the same entries"},
	{anyOf(wpd.ErrKey), Unavailable, tryKeyStatus},
	{anyOf(wpd.ErrInvalid, blobstore.ErrKey), Usage, ""},
	{anyOf(wpd.ErrNotFound, wpd.ErrUnknownProducer), NotFound, ""},
	{errs.Has[*wpd.TrimmedError], NotFound, "wpd read LOG --from earliest starts at the first LSN left"},
	{errs.Has[*wpd.BeyondTailError], NotFound, "wpd tail LOG waits for new entries"},
	{errs.Has[*wpd.FencedError], Conflict, "a newer writer has the log; open the writer again to take over"},
	{errs.Has[*wpd.SequenceError], Conflict, "two writers seem to use one producer name"},
	{errs.Has[*wpd.TailError], Conflict, "read up to the tail, then append with the new one"},
	{errs.Has[*wpd.OpenTransactionError], Conflict, "wpd transaction list --open shows the transaction; try again when it has ended"},
	{errs.Has[*wpd.UnconfirmedTailError], Conflict, "wpd status says why; --follow waits for the entries"},
	{errs.Has[*wpd.MissedDeletionsError], Conflict, "--from earliest reads the whole table; --strict=false goes on"},
	{errs.Has[*wpd.StaleError], Conflict, "try again"},
	{heldByCursors, Conflict, "cursors keep this hold: wpd cursor list LOG shows them, and wpd cursor set LOG NAME --hold=false ends one"},
	{errs.Has[*wpd.HeldError], Conflict, "wpd log show lists the holds of a log"},
	{anyOf(wpd.ErrGCPaused), Conflict, "wpd gc resume"},
	{errs.Has[*wpd.LevelError], Conflict, "wpd cluster upgrade"},
	{errs.Has[*fsm.LevelError], Conflict, "wpd cluster upgrade"},
	{errs.Has[*cluster.LockedError], Conflict, tryLocked},
	{errs.Has[*cluster.ModeError], Conflict, "docs/operations/stateless.md says how to convert a deployment"},
	{isNewDataDir, Conflict, "the cluster's data directory; if all of them are lost: wpd cluster recover --bucket URL --data-dir DIR"},
	{isBucketWithoutCluster, Conflict, "use the data directory and the bucket that belong together. If they do, " + tryClusterObject},
	{errs.Has[*cluster.OtherClusterError], Conflict, "use the data directory and the bucket that belong together"},
	{errs.Has[*cluster.CopiedError], Conflict, "use the data directory that was used last"},
	{errs.Has[*cluster.RolledBackError], Conflict, "use the data directory that was used last; if this is the one, it is damaged, and a single node needs wpd cluster recover; a stateless node has lost records, and needs wpd cluster recover --stateless"},
	{errs.Has[*cluster.RecoveryCutError], Conflict, "run wpd cluster recover, convert or snapshot restore again"},
	{isOverWithoutDataDir, Conflict, "let the recovery or conversion end, or run it again if it was cut off; then start this instance again, unless the bucket now belongs to a node with a data directory"},
	{errs.Has[*cluster.OverError], Conflict, "move the data directory away, and start the node again: it joins as a new one"},
	{errs.Has[*cluster.NameError], Conflict, ""},
	{anyOf(cluster.ErrTooOld), Conflict, "use a newer wpd"},
	{anyOf(cluster.ErrOlderMembers), Conflict, "docs/operations/upgrades.md has the steps"},
	{errs.Has[*cluster.VersionError], Conflict, "use a newer wpd"},
	{errs.Has[*fsm.VersionError], Conflict, "use a newer wpd"},
	{errs.Has[*wpd.WrongClusterError], Conflict, "run the command again; if the cluster changes once more, --addr names servers of two"},
	{AwaitsLoss, Unavailable, TryVerify},
	{anyOf(context.DeadlineExceeded), Unavailable, tryTimeout},
	{anyOf(wpd.ErrUnavailable, wpd.ErrClosed, cluster.ErrNotLeader, cluster.ErrBusy, cluster.ErrClosed), Unavailable, "try again"},
	{anyOf(api.ErrForbidden), Unexpected, ""},
	{anyOf(fs.ErrExist), Conflict, ""},
	{anyOf(fs.ErrNotExist), NotFound, ""},
	{anyOf(syscall.ENOSPC, syscall.EDQUOT), Limit, "free space on the disk"},
	{deniedByStore, Unavailable, CheckAccess},
	{anyOf(fs.ErrPermission, syscall.EROFS), Unexpected, "check the owner and the mode of that file or directory, and that its disk is writable"},
	{anyOf(blobstore.ErrUnavailable), Unavailable, "try again once the store answers"},
}

const tryMissingJournals = "if an instance still runs, stop it cleanly, which uploads its entries; otherwise name those buckets in " +
	"--journal-buckets, mount their volumes, and make them reachable and writable; if they are damaged or lost for good, " +
	"run wpd cluster recover --bucket URL --stateless --journal-buckets URLS --accept-journal-loss, with all buckets that are left, also damaged ones. " +
	"A copy of a bucket cannot use the original's: run that command without --journal-buckets, and then start with new ones"

func isDamagedRecord(err error) bool { return metalog.DamagedRecord(err) != nil }

// isLost matches the loss of one of the cluster's own objects, by the beginning of its key.
func isLost(prefix string) func(error) bool {
	return func(err error) bool {
		e, ok := errors.AsType[*cluster.BucketError](err)
		return ok && strings.HasPrefix(e.Key, prefix) && errors.Is(err, fs.ErrNotExist)
	}
}

// TryVerify is the advice for a damaged or missing object.
const TryVerify = "wpd verify says what is damaged, where an intact copy is, and the next command"

// tryCopyOr begins the advice for damage that keeps a node from working.
const tryCopyOr = "wpd verify --bucket URL says where an intact copy is; without one, "

const tryClusterObject = tryCopyOr + "stop all nodes and run wpd cluster recover, which writes cluster.json again"

// isDamaged is isLost for an object that is there.
func isDamaged(prefix string) func(error) bool {
	return func(err error) bool {
		e, ok := errors.AsType[*cluster.BucketError](err)
		return ok && strings.HasPrefix(e.Key, prefix) && strings.HasPrefix(e.Reason, "is damaged")
	}
}

func isBucketWithoutCluster(err error) bool {
	e, ok := errors.AsType[*cluster.OtherClusterError](err)
	return ok && e.Bucket.IsZero()
}

const tryLostEnd = tryCopyOr + "stop all nodes and run wpd cluster recover, whose --dry-run says what it gives up"

// isLostEnd goes by the text, because a node's answer has no more than that.
func isLostEnd(err error) bool {
	return err != nil && strings.Contains(err.Error(), indexstore.ErrEndLost.Error())
}

// AwaitsLoss reports whether cursors, groups or transactions wait at a loss. Only the text of a node's error tells.
func AwaitsLoss(err error) bool {
	return err != nil && strings.Contains(err.Error(), shardlog.ErrAwaitsLoss.Error())
}

func isOverWithoutDataDir(err error) bool {
	e, ok := errors.AsType[*cluster.OverError](err)
	return ok && e.Dir == ""
}

// deniedByStore tells a cloud's refusal from a file system's.
func deniedByStore(err error) bool {
	_, _, answered := blobstore.Told(err)
	return answered && errors.Is(err, fs.ErrPermission)
}

const (
	tryBecameUnsafe = `correct the bucket's settings; docs/operations/stores.md, "When a store becomes unsafe", has the steps`
	tryAnotherStore = "use a store with conditional creates; docs/operations/stores.md says which are known"
)

// becameUnsafe matches a write to a store that has broken a promise since its check.
func becameUnsafe(err error) bool {
	return errors.Is(err, blobstore.ErrUnknown) && errs.Has[*blobstore.ProbeError](err)
}

func notImplementedByStore(err error) bool {
	_, _, answered := blobstore.Told(err)
	return answered && errors.Is(err, errors.ErrUnsupported)
}

// isOverQuota tells a cloud's quota from a file system's.
func isOverQuota(err error) bool {
	_, _, answered := blobstore.Told(err)
	return answered && errors.Is(err, syscall.EDQUOT) || errors.Is(err, reserve.ErrQuota)
}

func isBucketWithoutSpace(err error) bool {
	return errs.Has[*node.BucketError](err) && anyOf(syscall.ENOSPC, syscall.EDQUOT)(err)
}

func isKeySetting(err error) bool {
	return errs.Has[*node.KeyError](err) && !errors.Is(err, blobstore.ErrUnavailable)
}

// isNewDataDir reports whether a new data directory met a bucket that has a cluster.
func isNewDataDir(err error) bool {
	e, ok := errors.AsType[*cluster.OtherClusterError](err)
	return ok && e.Fresh && e.Dir != "" || errs.Has[*cluster.NoGroupError](err)
}

func anyOf(targets ...error) func(error) bool {
	return func(err error) bool {
		for _, target := range targets {
			if errors.Is(err, target) {
				return true
			}
		}
		return false
	}
}

// Classify returns the exit code of an error, and what may be tried.
func Classify(err error) (code int, try string) {
	code = Unexpected
	for _, k := range kinds {
		if k.is(err) {
			code, try = k.code, k.try
			break
		}
	}
	if e, ok := errors.AsType[*Error](err); ok {
		code = e.code
	}
	if e, ok := errors.AsType[*adviceError](err); ok {
		try = e.try
	}
	return code, try
}

// IsBrokenPipe says whether the reader of our output has left. That of a
// connection is another matter.
func IsBrokenPipe(err error) bool {
	return errors.Is(err, syscall.EPIPE) && !errs.Has[*net.OpError](err)
}

// headlines say in a word or two what went wrong, by exit code.
var headlines = map[int]string{
	Unexpected: "failed", Usage: "wrong usage", NotFound: "not found", Conflict: "conflict",
	Unavailable: "unavailable", Unknown: "outcome unknown", DataLoss: "data loss", Limit: "over a limit",
	NotAllowed: "not allowed", Superseded: "superseded",
}

// headline says in a word or two what an error is.
func headline(code int, err error) string {
	if errs.Has[*UnsafeError](err) || errs.Has[*node.UnsafeBucketError](err) {
		return "unsafe bucket" // nothing is lost yet
	}
	if errors.Is(err, ErrPartial) {
		return "done in part"
	}
	return headlines[code]
}

// Failure is an error as -o json and -o yaml print it.
type Failure struct {
	Error    string `json:"error"` // the kind, for example "not found"
	ExitCode int    `json:"exit_code"`
	Command  string `json:"command"`
	Why      string `json:"why"`
	Try      string `json:"try,omitempty"`
}

// printObject prints f if -o asks for objects, and reports whether it did.
func (f Failure) printObject(cmd *cobra.Command) bool {
	switch output.Format(cmd) {
	case "json":
		return output.JSON(cmd.ErrOrStderr(), f) == nil
	case "yaml":
		return output.YAML(cmd.ErrOrStderr(), f) == nil
	}
	return false
}

// Report tells of an error on stderr, in lines of what, why and what to try or
// as a Failure, and returns the exit code. Stdout is left to results. A closed
// stdout is not reported, because its reader has left on purpose.
func Report(cmd *cobra.Command, err error, interrupted bool) int {
	w := cmd.ErrOrStderr()
	ink := output.InkFor(cmd, w)
	switch {
	case IsBrokenPipe(err):
		return Pipe
	case errs.Has[*QuietError](err):
		quiet, _ := errors.AsType[*QuietError](err)
		return quiet.Code
	case interrupted && !errs.Has[*Error](err):
		fmt.Fprintln(w, cmd.CommandPath()+": interrupted")
		return Interrupted
	}
	code, try := Classify(err)
	why := strings.ReplaceAll(err.Error(), "\n", "; ") // of joined errors
	why, try = explainSettings(cmd, err, why, try)
	try = fitAdvice(cmd, try)
	why, offered := api.CutStaleOffer(why)
	if offered && cmd.Flags().Lookup("linearizable") != nil {
		try += "; --linearizable=false accepts a result that may lack acknowledged entries"
	}
	kind := headline(code, err)
	if code == Unavailable {
		why = strings.TrimPrefix(why, kind+": ")
	}
	if fixed, err := strconv.Atoi(cmd.Annotations[FailureCode]); err == nil {
		code = fixed
	}
	if (Failure{kind, code, cmd.CommandPath(), why, try}).printObject(cmd) {
		return code
	}
	fmt.Fprintf(w, "%s: %s\n  why: %s\n", cmd.CommandPath(), ink.Red(kind), why)
	if try != "" {
		fmt.Fprintf(w, "  try: %s\n", try)
	}
	return code
}

// ErrPartial is an append that ended in the middle of its input.
var ErrPartial = errors.New("a part of the input is stored")

// CheckAccess is what to try where a store does not let us in.
const CheckAccess = "check the bucket's name, its region and endpoint, the credentials, and the network"

// AdviseAccess says what to try after a store has refused a request.
func AdviseAccess(err error) error {
	try := CheckAccess
	switch {
	case errors.Is(err, blobstore.ErrUnsorted): // access is not the problem
		return err
	case isOverQuota(err):
		try = reserve.QuotaAdvice
	case notImplementedByStore(err):
		try = tryAnotherStore
	}
	return Advise(WithCode(Unavailable, err), try)
}

// UnsafeError is a store that breaks a promise.
type UnsafeError struct {
	Bucket string
	Broken int
	Of     int
}

func (e *UnsafeError) Error() string {
	return fmt.Sprintf("%s breaks %d of the %d promises that wpd rests on: it would lose acknowledged entries", e.Bucket, e.Broken, e.Of)
}

// QuietError is an exit code, where all was said already.
type QuietError struct{ Code int }

func (e *QuietError) Error() string { return fmt.Sprintf("exit code %d", e.Code) }

// UntilInterrupt makes an interrupt a quiet end, of what would never end by
// itself.
func UntilInterrupt(cmd *cobra.Command, err error) error {
	if err != nil && cmd.Context().Err() != nil {
		return &QuietError{Code: Interrupted}
	}
	return err
}

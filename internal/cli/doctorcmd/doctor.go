package doctorcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/doctor"
	"github.com/wpd-io/wpd/blobstore/drivers"
	"github.com/wpd-io/wpd/blobstore/requestbudget"
	"github.com/wpd-io/wpd/internal/cli/config"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/node"
)

// doctorProcessesMax is more than what any machine has use for.
const doctorProcessesMax = 64

// doctorConfig is what the flags of wpd doctor say.
type doctorConfig struct {
	bucket    string
	rounds    int
	processes int
	quick     bool
	speed     bool
	timeout   time.Duration
	prices    []string
	prove     time.Duration

	clearVerdict   bool
	journalBuckets []string
}

// NewCommand returns wpd doctor.
func NewCommand() *cobra.Command {
	c := &doctorConfig{}
	cmd := &cobra.Command{
		Use:   "doctor --bucket URL",
		Short: "Test whether a bucket is safe to use, and measure its speed",
		Long: `Test whether a bucket gives the guarantees ("promises") that wpd relies on, and
measure its speed. The most important one is that only one of several concurrent
creates of a key succeeds. To test it, several processes race for many keys. A store
that ignores the condition, or checks first and writes later, would lose acknowledged
entries.

The report shows whether each promise was kept and how it was tested, the store's
clock offset, and request latencies with histograms. The command writes only below
scratch/ and removes its objects, so it can run on a bucket that a cluster uses. It
sends 8,000 requests (up to 25,000 to a store without latency) and transfers up to
1.4 GB. --quick does a tenth of that; --speed=false skips most of the bytes.

It ends with a forecast for three settings of request_budget on this bucket: how long
an append takes, and what a node's requests cost a month. --speed=false omits that.

A failed startup check is recorded in the bucket, and nodes refuse the bucket from
then on. Once the store is repaired, --clear-verdict deletes that record.

With --key-store it also checks that the key store works, and warns if it keeps versions
of deleted objects, because those defeat the erasure of a log.

With --journal-buckets it tests those too, each within --timeout. Their listings need no
order, but must be whole while keys come and go. It says whose member each is, changes
no member.json, and adds a forecast for logs with durability journal. It exits with 2
if a node would refuse one, because it is repeated or another deployment's.

--prove tests wpd on the store instead. For the given time it appends to a stateless node
and then to a cluster of three, while it kills, pauses and replaces their processes,
collects garbage and makes backups. It then recovers both, and checks every acknowledged
entry. It says beforehand how many requests and dollars that takes at most, and stops
there. It removes what it wrote, also after one Ctrl-C. Its report shows the same run on
a model of S3 beside yours, and has no bucket name or credential. With
--journal-buckets, the stateless node keeps its log's journals in those, below scratch/.

Exit codes: 0 if all promises were kept, 7 if one was broken, now or in that record
(use another store), and 5 if the store could not be used or the test did not finish.
A pass does not prove that the store always behaves, and the command cannot test
whether stored data survives a power loss.`,
		Example: `  wpd doctor --bucket 's3://wpd?region=eu-central-1'
  wpd doctor --bucket 's3://wpd?region=eu-central-1' --prove 2m
  wpd doctor --bucket 's3://wpd' --journal-buckets 's3://a--use1-az4--x-s3,s3://b--use1-az5--x-s3'
  wpd doctor --bucket file:///mnt/nfs/wpd --quick
  wpd doctor --bucket gs://wpd -o json | jq '.findings[] | select(.verdict != "kept")'`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return c.run(cmd) },
	}
	f := cmd.Flags()
	f.StringVar(&c.bucket, "bucket", "", "the bucket: a directory, or file:///path, s3://, gs://, azblob://")
	f.String("key-store", "", "directory or URL of the key store of encrypted logs (default $WPD_KEY_STORE)")
	f.Var(config.JournalBucketsFlag(&c.journalBuckets), "journal-buckets", "directories or URLs of the journal buckets, with commas between them (default $WPD_JOURNAL_BUCKETS)")
	f.IntVar(&c.rounds, "rounds", 250, "number of keys to race for (with --quick: 40)")
	f.IntVar(&c.processes, "processes", 4, "number of racing processes, including this one (with --quick: 2)")
	f.BoolVar(&c.quick, "quick", false, "run a shorter test")
	f.BoolVar(&c.speed, "speed", true, "also measure request speed")
	f.DurationVar(&c.timeout, "timeout", 10*time.Minute, "stop after this long, and report what was not tested as unclear; one check gets a part of it")
	f.BoolVar(&c.clearVerdict, "clear-verdict", false, "if the bucket passes, delete the record of a failed startup check")
	f.DurationVar(&c.prove, "prove", 0, "test wpd itself on the bucket, with faults for this long: 1s to 1h")
	requestbudget.AddPricesFlag(f, &c.prices)
	_ = cmd.MarkFlagRequired("bucket") // it is there
	return cmd
}

// options are what the flags say, some of them only with --quick.
func (c *doctorConfig) options(cmd *cobra.Command) (doctor.Options, error) {
	o := doctor.Options{Rounds: c.rounds}
	if c.quick {
		o.Keys, o.Large, o.SpeedTime = 100, 2, 300*time.Millisecond
		if !cmd.Flags().Changed("rounds") {
			o.Rounds = 40
		}
		if !cmd.Flags().Changed("processes") {
			c.processes = 2
		}
	}
	if !c.speed {
		o.SpeedTime = -1
	}
	switch {
	case o.Rounds < 1:
		return o, exit.Usagef(cmd, "--rounds is %d; want at least 1", o.Rounds)
	case c.processes < 1 || c.processes > doctorProcessesMax:
		return o, exit.Usagef(cmd, "--processes is %d; want 1 to %d", c.processes, doctorProcessesMax)
	case c.timeout <= 0:
		return o, exit.Usagef(cmd, "--timeout is %v; want more than 0", c.timeout)
	}
	if strings.HasPrefix(c.bucket, "mem:") {
		c.processes = 1 // each would have a bucket of its own
	}
	return o, nil
}

func (c *doctorConfig) run(cmd *cobra.Command) (err error) {
	if err := c.readJournalBuckets(cmd); err != nil {
		return err
	}
	defer removeDirs(cmd, temporaryDirs(append([]string{c.bucket}, c.journalBuckets...)...))
	if cmd.Flags().Changed("prove") {
		return c.runProof(cmd)
	}
	o, err := c.options(cmd)
	if err != nil {
		return err
	}
	prices, err := requestbudget.PricesOf(c.bucket, c.prices)
	if err != nil {
		return exit.UsageError(cmd, err)
	}
	keyStore, err := c.examineKeyStore(cmd)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), c.timeout)
	defer cancel()
	bucket, err := drivers.Open(ctx, c.bucket, blobstore.Options{})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, bucket.Close()) }()
	r, err := c.examine(ctx, cmd, c.bucket, bucket, o, doctor.Examine)
	if err != nil {
		return err
	}
	journals, journalsErr := c.examineJournals(cmd, bucket, o) // the report on the bucket is worth printing even so
	journalCost, err := forecastJournalCost(r, prices, journals, c.prices)
	if err != nil {
		return err
	}
	result := struct {
		*doctor.Report
		KeyStore *keyStoreFinding `json:"key_store,omitempty"`
		Cost     *costForecast    `json:"cost,omitempty"`

		JournalBuckets []*journalFinding `json:"journal_buckets,omitempty"`
		JournalCost    *costForecast     `json:"journal_cost,omitempty"`
	}{r, keyStore, forecastCost(r, prices), journals, journalCost}
	err = output.Result(cmd, result, func(w io.Writer, ink output.Ink) error {
		return errors.Join(printDoctor(w, ink, r), keyStore.print(w, ink), result.Cost.print(w, ink), printJournals(w, ink, journals), journalCost.print(w, ink))
	})
	if err != nil {
		return err
	}
	if err := doctorVerdict(r); err != nil {
		return err
	}
	if err := c.earlierVerdict(cmd, bucket); err != nil {
		return err
	}
	if journalsErr != nil {
		return journalsErr
	}
	return journalsVerdict(journals)
}

// examination is doctor.Examine or doctor.ExamineJournal.
type examination func(context.Context, *blobstore.Bucket, doctor.Options) (*doctor.Report, error)

// examine runs an examination of the bucket at url, with the other processes.
func (c *doctorConfig) examine(ctx context.Context, cmd *cobra.Command, url string, bucket *blobstore.Bucket, o doctor.Options, run examination) (*doctor.Report, error) {
	crew, err := startCrew(ctx, url, c.processes-1)
	if err != nil {
		return nil, err
	}
	o.Crew = crew.members()
	progress := &doctorProgress{line: output.NewProgress(cmd), stderr: cmd.ErrOrStderr()}
	o.Progress = progress.step
	r, err := run(ctx, bucket, o)
	progress.end()
	if cerr := crew.end(); err == nil && ctx.Err() == nil {
		err = cerr
	}
	switch {
	case cmd.Context().Err() != nil:
		return nil, errors.Join(cmd.Context().Err(), err)
	case err != nil:
		return nil, exit.AdviseAccess(err)
	}
	return r, nil
}

const tryClearVerdict = "use another store; if this one was repaired since, run again with --clear-verdict"

// earlierVerdict deals with the failure that a startup check has recorded on a bucket that has
// now passed. A pass may be luck, so only the operator clears it.
func (c *doctorConfig) earlierVerdict(cmd *cobra.Command, bucket *blobstore.Bucket) error {
	ctx, cancel := context.WithTimeout(cmd.Context(), c.timeout)
	defer cancel()
	verdict, err := blobstore.RecordedFailure(ctx, bucket)
	switch {
	case err != nil:
		return err
	case verdict == nil && c.clearVerdict:
		fmt.Fprintln(cmd.ErrOrStderr(), "there is no verdict to clear")
	case c.clearVerdict:
		if err := bucket.Delete(ctx, blobstore.VerdictKey); err != nil {
			return fmt.Errorf("clear the verdict: %w", err)
		}
		fmt.Fprintln(cmd.ErrOrStderr(), "cleared the verdict of an earlier check: nodes start on this bucket again")
	case verdict != nil:
		return exit.Advise(&node.UnsafeBucketError{URL: bucket.URL(), Err: verdict}, tryClearVerdict)
	}
	return nil
}

// doctorVerdict is what the exit code tells.
func doctorVerdict(r *doctor.Report) error {
	switch r.Verdict() {
	case doctor.Broken:
		return &exit.UnsafeError{Bucket: r.Bucket, Broken: r.Count(doctor.Broken), Of: len(r.Findings)}
	case doctor.Unclear:
		return exit.Advise(exit.WithCode(exit.Unavailable, fmt.Errorf("%s could not be tested to the end", r.Bucket)), unclearAdvice(r))
	}
	return nil
}

// unclearAdvice goes by the findings' texts, which are all that a report keeps of an error.
func unclearAdvice(r *doctor.Report) string {
	for _, f := range r.Findings {
		if f.Verdict == doctor.Unclear && strings.Contains(f.Seen, fs.ErrPermission.Error()) {
			return "the store has refused a request: allow these credentials to create, read, list and delete objects"
		}
	}
	return "look at what is unclear; give it more time: --timeout"
}

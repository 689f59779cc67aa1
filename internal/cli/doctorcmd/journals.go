package doctorcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/doctor"
	"github.com/wpd-io/wpd/blobstore/drivers"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/cli/config"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/segment/checked"
	"github.com/wpd-io/wpd/segment/journal/bucketjournal"
)

// The states of a journal bucket.
const (
	journalEmpty       = "empty"
	journalMember      = "member"
	journalRefused     = "refused" // a node would not use it
	journalUnreachable = "unreachable"
)

// journalFinding is what wpd doctor found out about a journal bucket.
type journalFinding struct {
	URL          string               `json:"url"`
	State        string               `json:"state"`
	MemberID     string               `json:"member_id,omitempty"`
	Owner        *bucketjournal.Owner `json:"owner,omitempty"`
	Problem      string               `json:"problem,omitempty"`
	Warning      string               `json:"warning,omitempty"`
	KeepsDeleted string               `json:"keeps_deleted,omitempty"` // how; empty: it does not, or does not tell
	Report       *doctor.Report       `json:"report,omitempty"`        // nil: it was not tested

	err error // for the exit code
}

// readJournalBuckets completes the flag from the environment, and refuses what a node's settings could not name.
func (c *doctorConfig) readJournalBuckets(cmd *cobra.Command) error {
	if !cmd.Flags().Changed("journal-buckets") {
		if err := config.JournalBucketsFlag(&c.journalBuckets).Set(os.Getenv("WPD_JOURNAL_BUCKETS")); err != nil {
			return exit.UsageError(cmd, err)
		}
	}
	if len(c.journalBuckets) == 0 {
		return nil
	}
	settings := node.Config{Bucket: c.bucket, Stateless: cmd.Flags().Changed("prove"), JournalBuckets: c.journalBuckets}
	if !settings.Stateless {
		settings.DataDir = "unset" // a node with a data directory may have journal buckets that a stateless one refuses
	}
	if err := settings.Validate(); err != nil {
		return exit.UsageError(cmd, err)
	}
	return nil
}

// ownerOf returns the deployment in a bucket as its journal buckets name it. Without one, the cluster is empty.
func ownerOf(ctx context.Context, bucket *blobstore.Bucket) (bucketjournal.Owner, error) {
	owner := bucketjournal.Owner{Bucket: bucket.URL()}
	object, _, err := checked.ReadRecord[checked.ClusterRecord](ctx, bucket, fragment.ClusterKey, nil)
	if errors.Is(err, fs.ErrNotExist) {
		return owner, nil
	}
	if err != nil {
		return owner, fmt.Errorf("read %s, to tell whose the journal buckets are: %w", fragment.ClusterKey, err)
	}
	owner.Cluster = object.Cluster
	owner.Origin, err = backup.Origin(ctx, bucket)
	return owner, err
}

// examineJournals tests the journal buckets one after the other, each within --timeout.
func (c *doctorConfig) examineJournals(cmd *cobra.Command, main *blobstore.Bucket, o doctor.Options) (all []*journalFinding, _ error) {
	if len(c.journalBuckets) == 0 {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), c.timeout)
	defer cancel()
	owner, err := ownerOf(ctx, main)
	if err != nil {
		return nil, err
	}
	local := bucketjournal.LostWithMachine(main.URL(), c.journalBuckets)
	for _, url := range c.journalBuckets {
		f := &journalFinding{URL: blobstore.Redact(url)}
		if slices.Contains(local, url) {
			f.Warning = bucketjournal.LocalWarning
		}
		if err := c.examineJournal(cmd, url, owner, o, all, f); err != nil {
			f.State = journalUnreachable
			f.Problem = err.Error()
			f.err = exit.AdviseAccess(fmt.Errorf("journal bucket %s: %w", f.URL, err))
		}
		all = append(all, f)
	}
	return all, cmd.Context().Err()
}

// examineJournal fills in f. It writes nothing to a bucket that a node would refuse. An error is the store's.
func (c *doctorConfig) examineJournal(cmd *cobra.Command, url string, owner bucketjournal.Owner, o doctor.Options, earlier []*journalFinding, f *journalFinding) (err error) {
	ctx, cancel := context.WithTimeout(cmd.Context(), c.timeout)
	defer cancel()
	bucket, err := drivers.Open(ctx, url, blobstore.Options{})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, bucket.Close()) }()
	m, err := bucketjournal.Inspect(ctx, bucket, owner)
	if err != nil {
		return err
	}
	if f.judge(m, earlier); f.err != nil {
		return nil
	}
	f.KeepsDeleted, _ = bucket.KeepsDeleted(ctx) // many stores do not tell, and it concerns only space and cost
	if f.Report, err = c.examine(ctx, cmd, url, bucketjournal.WithSortedListings(bucket), o, doctor.ExamineJournal); err != nil {
		return err
	}
	if f.err = doctorVerdict(f.Report); f.err != nil {
		return nil
	}
	return c.earlierJournalVerdict(ctx, cmd, bucket, f)
}

// judge sets the state from a bucket's member.json.
func (f *journalFinding) judge(m bucketjournal.Membership, earlier []*journalFinding) {
	f.State = journalEmpty
	if m.ID != "" {
		f.State = journalMember
		f.MemberID = m.ID
		f.Owner = &m.Owner
	}
	for _, other := range earlier {
		if m.Problem == nil && m.ID != "" && other.MemberID == m.ID {
			m.Problem = fmt.Errorf("it is the same bucket as %s, or a copy of it: name each journal bucket once", other.URL)
		}
	}
	if m.Problem != nil {
		f.refuse(m.Problem, "correct --journal-buckets")
	}
}

func (f *journalFinding) refuse(why error, try string) {
	f.State = journalRefused
	f.Problem = why.Error()
	f.err = exit.Advise(&bucketjournal.RefusedError{URL: f.URL, Err: why}, try)
}

// earlierJournalVerdict is earlierVerdict for a journal bucket.
func (c *doctorConfig) earlierJournalVerdict(ctx context.Context, cmd *cobra.Command, bucket *blobstore.Bucket, f *journalFinding) error {
	verdict, err := blobstore.RecordedFailure(ctx, bucket)
	if verdict == nil {
		return err
	}
	if !c.clearVerdict {
		f.refuse(verdict, tryClearVerdict)
		return nil
	}
	if err := bucket.Delete(ctx, blobstore.VerdictKey); err != nil {
		return fmt.Errorf("clear the verdict: %w", err)
	}
	fmt.Fprintf(cmd.ErrOrStderr(), "cleared the verdict of an earlier check of the journal bucket %s\n", f.URL)
	return nil
}

// journalsVerdict returns the error of an unsafe journal bucket, or else the first.
func journalsVerdict(all []*journalFinding) (first error) {
	for _, f := range all {
		if code, _ := exit.Classify(f.err); f.err != nil && code == exit.DataLoss {
			return f.err
		}
		if first == nil {
			first = f.err
		}
	}
	return first
}

func printJournals(w io.Writer, ink output.Ink, all []*journalFinding) error {
	if len(all) == 0 {
		return nil
	}
	var b strings.Builder
	for _, f := range all {
		fmt.Fprintf(&b, "\n%s\n", ink.Bold("journal bucket "+f.URL))
		if err := output.Fields(&b, ink, f.fields(ink)); err != nil {
			return err
		}
	}
	b.WriteString("\nLifecycle rules cannot be seen from here. Make sure that none deletes objects of a journal bucket: that can lose acknowledged entries.\n")
	_, err := io.WriteString(w, b.String())
	return err
}

func (f *journalFinding) fields(ink output.Ink) (fields [][2]string) {
	add := func(name, text string) { fields = append(fields, [2]string{name, text}) }
	switch f.State {
	case journalEmpty:
		add("state", "empty: the first node that starts with it makes it a member")
	case journalMember:
		add("state", fmt.Sprintf("member %s of this deployment, cluster %s", f.MemberID, f.Owner.Cluster))
	default:
		add("state", ink.Red(f.State+": "+f.Problem))
	}
	if f.Warning != "" {
		add("warning", ink.Red(f.Warning))
	}
	if f.KeepsDeleted != "" {
		add("warning", ink.Red(f.KeepsDeleted+", so every commit stays and is billed, also those of erased logs: turn that off"))
	}
	r := f.Report
	if r == nil {
		return fields
	}
	add("verdict", verdictText(ink, r))
	for _, x := range r.Findings {
		if x.Verdict != doctor.Kept {
			add(string(x.Verdict), x.What+": "+x.Seen)
		}
	}
	for _, s := range r.Speeds {
		add("create", fmt.Sprintf("p50 %s, p99 %s, of %s, one at a time", output.Micros(s.P50), output.Micros(s.P99), output.Size(int64(s.Bytes))))
	}
	if r.Left != "" {
		add("left", ink.Red(r.Left))
	}
	return fields
}

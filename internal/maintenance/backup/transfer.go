package backup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/wpd-io/wpd/cluster/metalog"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/segment"
)

// A transfer copies one run into another bucket, for a recovery there. The target's records are those of a
// copy that has no backup yet, so no release starts a node on it, reads it or recovers it. Once the target
// has all of the run, one record makes it a bucket that a recovery has taken over.

// intoEmpty ends the refusals of a transfer's target.
const intoEmpty = "; recover into an empty bucket or prefix"

// ErrTransferOverlap refuses a target that shares keys with the copy.
var ErrTransferOverlap = refuse("the new bucket is the backup, lies inside it or contains it" + intoEmpty + " outside of it")

// transferSource is what the records of a transfer's target say of the copy.
type transferSource struct {
	Copy string `json:"copy"` // URL without secrets
}

// unfinished returns the error for a record without a backup.
func (r *record) unfinished() error {
	if r.From == nil {
		return ErrUnfinished
	}
	return refuse("the bucket holds only a part of the backup %.300q, because a recovery into it was cut off: run the same wpd cluster recover --from again", r.From.Copy)
}

// TransferConfig says which run a transfer copies, and where to.
type TransferConfig struct {
	Copy     segment.Store // it is only read
	CopyURL  string        // without secrets
	At       time.Time     // see OpenAt
	Target   Target
	Progress func(Progress) // may be nil; calls do not overlap
	Logger   *slog.Logger
	// Mend is called if objects of some chains are damaged or missing in the copy. It gives the target the other
	// objects that have their entries.
	Mend func(ctx context.Context, run *View, s *fsm.State, target Target, damaged []fragment.Epoch) (Mended, error)
}

// Mended is the result of TransferConfig.Mend.
type Mended struct {
	Copied Progress
	Whole  []fragment.Epoch // the chains of which the target has all entries that are known
}

// Transfer copies one run of a backup into another bucket.
type Transfer struct {
	TransferConfig
	view *View           // the run in the copy, or the target once that has all of it
	last *record         // the target's newest; nil if it is empty
	own  map[string]bool // the identities of earlier attempts to recover the target

	replaced uint64
}

// OpenTransfer chooses the run and checks the target, which must be empty or the unfinished work of a transfer
// from the same copy. It changes nothing. Errors: api.ErrInvalid; those of OpenAt.
func OpenTransfer(ctx context.Context, c TransferConfig) (*Transfer, error) {
	t := &Transfer{TransferConfig: c}
	var err error
	if t.last, err = newestRecord(ctx, c.Target); err != nil {
		return nil, err
	}
	// The copy may have let that run expire since.
	namesCopiedRun := t.copied() && !c.At.IsZero() && c.At.Equal(t.last.info().Time)
	if namesCopiedRun {
		t.view = pin(c.Copy, t.last)
	} else if t.view, err = OpenAt(ctx, c.Copy, c.At); err != nil {
		return nil, fmt.Errorf("open the backup %s: %w", c.CopyURL, err)
	}
	if err := t.admit(ctx); err != nil {
		return nil, err
	}
	if t.copied() {
		t.showTarget()
	}
	return t, nil
}

// View shows the run. It reads the copy until the target has all of the run, and then the target.
func (t *Transfer) View() *View { return t.view }

// Owns reports whether an earlier attempt to recover the target has made a node's identity.
func (t *Transfer) Owns(identity string) bool { return t.own[identity] }

// Replaced returns for how many of the damaged objects that Run has reported the target has got others with their entries.
func (t *Transfer) Replaced() uint64 { return t.replaced }

// copied reports whether the target has all of a run.
func (t *Transfer) copied() bool {
	return t.last != nil && t.last.From != nil && !t.last.isCopy() && t.last.Backup != nil
}

func (t *Transfer) showTarget() {
	t.view = &View{Store: t.Target}
	t.view.record.Store(t.last)
}

// admit checks the target, of which t.last is the newest record.
func (t *Transfer) admit(ctx context.Context) error {
	last, run := t.last, t.view.Run()
	switch {
	case last == nil:
		return t.checkEmpty(ctx)
	case last.From == nil && last.isCopy():
		return refuse("the new bucket holds a backup" + intoEmpty)
	case last.From == nil:
		return refuse("the new bucket belongs to cluster %.64s"+intoEmpty, last.Cluster)
	case last.From.Copy != t.CopyURL || last.Cluster != run.Cluster || last.Incarnation != run.Incarnation:
		return refuse("the new bucket holds a recovery from another backup, %.300q of cluster %.64s"+intoEmpty, last.From.Copy, last.Cluster)
	case !t.copied():
		return nil
	}
	if err := t.checkUnused(ctx); err != nil {
		return err
	}
	if there := last.info(); there.ID != run.ID {
		return refuse("the new bucket already has all of %s, and not %s; choose that run by its time to go on with it, or recover into an empty bucket or prefix", there, run)
	}
	return nil
}

func (t *Transfer) checkEmpty(ctx context.Context) error {
	switch there, err := owner(ctx, t.Target, ""); {
	case err != nil:
		return err
	case there != "":
		return refuse("the new bucket belongs to cluster %.64s"+intoEmpty, there)
	}
	for key, err := range t.Target.List(ctx, "", "") {
		if err != nil {
			return fmt.Errorf("list the new bucket: %w", err)
		}
		if !strings.HasPrefix(key, probePrefix) {
			return refuse("the new bucket is not empty: it has %.200q"+intoEmpty, key)
		}
	}
	return nil
}

// checkUnused refuses a target on which a node has started, because that no longer holds just the run. It sets t.own.
func (t *Transfer) checkUnused(ctx context.Context) error {
	var claims []string
	err := eachKeyBetween(ctx, t.Target, fragment.IncarnationsPrefix(), fragment.IncarnationKey(t.last.Incarnation), "", func(key string) { claims = append(claims, key) })
	if err != nil {
		return err
	}
	if err := t.checkNoKey(ctx, metalog.Prefix, ""); err != nil { // a stateless node writes these before its boot
		return err
	}
	t.own = make(map[string]bool)
	for _, key := range claims {
		claim, err := readAs(ctx, t.Target, key, func(key string, b []byte) (claim struct{ Identity string }, _ error) {
			if err := json.Unmarshal(b, &claim); err != nil {
				return claim, &fragment.CorruptError{Object: key, Reason: "it is not the claim of an incarnation: " + err.Error()}
			}
			return claim, nil
		})
		if err != nil {
			return err
		}
		// The recovery itself is the node's first boot.
		if err := t.checkNoKey(ctx, fragment.NodePrefix(claim.Identity), fragment.BootKey(claim.Identity, 1)); err != nil {
			return err
		}
		t.own[claim.Identity] = true
	}
	return nil
}

func (t *Transfer) checkNoKey(ctx context.Context, prefix, after string) error {
	for key, err := range t.Target.List(ctx, prefix, after) {
		if err != nil {
			return errs.Object("list", prefix, err)
		}
		return refuse("the new bucket was already recovered from %s, and a node has started on it (%s)"+intoEmpty, t.last.info(), key)
	}
	return nil
}

// Run copies what the target lacks of the run, and takes the target over. It checks each object as a backup does.
// The report has the counts of what was copied, and the damage that the copy has. Errors: ErrRunGone; api.ErrInvalid.
func (t *Transfer) Run(ctx context.Context) (*Report, error) {
	var err error
	if t.last, err = newestRecord(ctx, t.Target); err != nil {
		return nil, err
	}
	if err := t.admit(ctx); err != nil { // again, since a person may have taken long to confirm
		return nil, err
	}
	report := &Report{Snapshots: 1}
	if !t.copied() {
		if err := t.copy(ctx, report); err != nil {
			return nil, fmt.Errorf("copy %s: %w", t.view.Run(), err)
		}
	}
	t.showTarget()
	return report, nil
}

func (t *Transfer) copy(ctx context.Context, report *Report) error {
	run := t.view.record.Load()
	state, err := t.view.Metadata(ctx)
	if errors.Is(err, ErrDamaged) {
		return t.copyAll(ctx, run, report)
	}
	if err != nil {
		return err
	}
	begun, err := t.begin(ctx, run)
	if err != nil {
		return err
	}
	if err := checkpoint.WriteGuard(ctx, t.Target, state.Cluster().ID); err != nil {
		return err
	}
	c := &Config{Source: t.view, Target: t.Target, Progress: t.Progress, Logger: t.Logger, reaches: make(map[fragment.Epoch]reach)}
	for epoch, end := range run.Backup.Tails {
		last := max(end, 1) - 1
		c.reaches[fragment.Epoch(epoch)] = reach{last: last, durable: last}
	}
	p := &pass{Config: c, state: state, begun: begun, report: report}
	if err := p.run(ctx); err != nil {
		return err
	}
	// A pass takes some missing objects for ones that never existed.
	if err := p.checkFresh(ctx); err != nil {
		return err
	}
	report.Damaged = slices.SortedFunc(slices.Values(p.damaged), func(a, b Damage) int { return strings.Compare(a.Object, b.Object) })
	report.DamagedTotal = p.damagedTotal
	if err := begun.checkNewest(ctx, t.Target); err != nil {
		return err
	}
	if !p.firstAttempt() { // an earlier one may have copied another run
		if err := deleteWhere(ctx, t.Target, "", run.ofAnotherRun); err != nil {
			return err
		}
	}
	if err := t.mend(ctx, state, report); err != nil {
		return err
	}
	id, err := checkpoint.Write(ctx, t.Target, state)
	if err != nil {
		return err
	}
	if _, err := checkpoint.Read(ctx, t.Target, id, state); err != nil {
		return fmt.Errorf("read back from the target: %w", err)
	}
	t.last, err = begun.append(ctx, t.Target, stateRecovered, run.Backup, nil)
	return err
}

// mend calls Mend for the chains with damage.
func (t *Transfer) mend(ctx context.Context, state *fsm.State, report *Report) error {
	if report.DamagedTotal == 0 {
		return nil
	}
	counts := make(map[fragment.Epoch]uint64)
	for _, d := range report.Damaged {
		if e, ok := chainOf(d.Object); ok {
			counts[e]++
		}
	}
	allNamed := uint64(len(report.Damaged)) == report.DamagedTotal
	var damaged []fragment.Epoch
	for c := range state.Chains() {
		if counts[c.Epoch] > 0 || !allNamed {
			damaged = append(damaged, c.Epoch)
		}
	}
	mended, err := t.Mend(ctx, t.view, state, t.Target, damaged)
	if err != nil {
		return err
	}
	report.CopiedObjects += mended.Copied.Objects
	report.CopiedBytes += mended.Copied.Bytes
	t.replaced = 0
	for _, e := range mended.Whole {
		t.replaced += counts[e]
	}
	if !allNamed && len(mended.Whole) == len(damaged) {
		t.replaced = report.DamagedTotal
	}
	return t.view.CheckKept(ctx)
}

// chainOf returns the chain of a fragment, pack or index.
func chainOf(key string) (fragment.Epoch, bool) {
	_, rest, _ := strings.Cut(key, "/")
	dir, _, _ := strings.Cut(rest, "/")
	e, err := fragment.ParseEpoch(dir)
	return e, err == nil && !strings.HasPrefix(key, fragment.IncarnationsPrefix())
}

// begin writes the record that keeps everything but this transfer off the target.
func (t *Transfer) begin(ctx context.Context, run *record) (*record, error) {
	if err := t.Target.Probe(ctx); err != nil {
		return nil, err
	}
	last := t.last
	if last == nil {
		last = &record{Cluster: run.Cluster, Incarnation: run.Incarnation, From: &transferSource{Copy: t.CopyURL}}
		buckets := Config{Source: t.Copy, Target: t.Target}
		switch err := buckets.checkOutside(ctx); {
		case errors.Is(err, ErrOverlap):
			return nil, ErrTransferOverlap
		case err != nil:
			return nil, err
		}
	}
	return last.append(ctx, t.Target, stateCopying, nil, nil)
}

// ofAnotherRun reports whether a recovery would take an object for a part of the record's backup, which it is not.
// What else earlier runs needed is garbage, which the recovered cluster collects.
func (r *record) ofAnotherRun(key string) bool {
	id, isCheckpoint := checkpoint.ParseKey(key)
	return r.uncommitted(key) || isCheckpoint && id != r.checkpoint()
}

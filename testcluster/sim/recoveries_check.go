package sim

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/testcluster"
)

func (r *recoveredCluster) check(ctx context.Context, checks []recoveryCheck) (err error) {
	if r.logs, err = r.read(ctx); err != nil {
		return err
	}
	if err := r.HoldsAllUntil(r.Moment); err != nil {
		return err
	}
	failures := []error{r.checkCauses()}
	for _, check := range checks {
		failures = append(failures, check(ctx, r))
	}
	return errors.Join(append(failures, r.operate(ctx))...)
}

// OneMoment reports whether the copy promises to hold the causes of all that it holds.
func (c bucketCopy) OneMoment() bool { return c.Backup == nil || c.Backup.OneMoment }

func (r *recoveredCluster) checkCauses() error {
	if !r.OneMoment() {
		return nil
	}
	for _, p := range r.Report.SetBack {
		if slices.Contains(r.Ledger.Logs(), p.Log) {
			return fmt.Errorf("the recovery sets back a position whose entries it should have: %+v", p)
		}
	}
	if err := r.HoldsAllUntil(r.LastSent()); err != nil {
		return fmt.Errorf("an entry lacks its cause: %w", err)
	}
	return nil
}

// read reads the logs of the ledger. A log that the copy does not know is empty.
func (r *recoveredCluster) read(ctx context.Context) (all []testcluster.Contents, _ error) {
	scratch := testcluster.NewLedger(r.Ledger.Run, nil) // the copy's reads are no part of the original's history
	for _, name := range r.Ledger.Logs() {
		log, err := r.Client().Log(ctx, name)
		if errors.Is(err, wpd.ErrNotFound) {
			all = append(all, testcluster.Contents{Log: name, First: 1, Tail: 1})
			continue
		}
		if err != nil {
			return nil, err
		}
		contents, err := testcluster.ReadBack(ctx, log, name, scratch)
		if err != nil {
			return nil, err
		}
		all = append(all, contents)
	}
	return all, nil
}

// LastSent returns the ledger's moment at which the copy's newest append was sent.
func (r *recoveredCluster) LastSent() int { return r.Ledger.LastSent(r.logs) }

// HoldsAllUntil checks that the copy has every entry that was acknowledged until a moment of the
// ledger, except for what the reports of the backup and the recovery admit.
func (r *recoveredCluster) HoldsAllUntil(moment int) error {
	expect := testcluster.Expect{Lost: make(map[string][]testcluster.Range)}
	for _, lost := range r.Report.Lost {
		given := testcluster.Range{From: lost.From, To: cmp.Or(lost.To, math.MaxUint64)}
		expect.Lost[lost.Name] = append(expect.Lost[lost.Name], given)
	}
	var incomplete []string
	if !r.OneMoment() {
		incomplete = r.Backup.Incomplete
	}
	return testcluster.Check(r.Ledger.Until(moment, incomplete), r.logs, expect).Err()
}

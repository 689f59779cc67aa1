package restore

import (
	"fmt"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/internal/security/keys"
	"github.com/wpd-io/wpd/wal/api"
)

// Report says what a restore has done, or what it would do in a dry run.
type Report struct {
	Name   string         `json:"name"` // in the backup
	As     string         `json:"as"`   // in the cluster
	Run    backup.RunInfo `json:"run"`
	DryRun bool           `json:"dry_run"`
	// Resumed says that an earlier call had begun the restore, and Existed that another call has completed it.
	Resumed bool `json:"resumed"`
	Existed bool `json:"existed"`

	Logs      []Range `json:"logs"`  // by partition
	Bytes     uint64  `json:"bytes"` // of the batches that this call has sent
	Encrypted bool    `json:"encrypted"`
	Snapshots int     `json:"snapshots"`
	// SourceKeys read the entries in the backup. The restored logs get another key, and an erasure destroys only one.
	SourceKeys []keys.ID `json:"source_keys"`
	// Holds are the names of the users' holds that the logs had, and have again.
	Holds []string `json:"holds"`
	// RetentionPaused says that the logs have api.RecoveryHold.
	RetentionPaused bool `json:"retention_paused"`
	// OpenTransactions counts the transactions whose entries are left out, because the backup has no commit of them.
	OpenTransactions int `json:"open_transactions"`

	Groups  []string `json:"groups"`  // that have their offsets
	Cursors int      `json:"cursors"` // that have their positions
	// Subscriptions counts those that start at their first entry that was not done.
	Subscriptions int       `json:"subscriptions"`
	LeftOut       []LeftOut `json:"left_out"`

	// Lost has up to lossesMax of the ranges and snapshots that this call has skipped, and LostTotal counts all.
	Lost      []Loss `json:"lost"`
	LostTotal int    `json:"lost_total"`
	// ProducersLost names the logs whose producers the backup has lost.
	ProducersLost []string `json:"producers_lost,omitempty"`
	// Missing has the ranges of the run that a log lacks in whole or in part, if another call has completed it.
	Missing []Missing `json:"missing"`
	// Notes are sentences on what the restored logs lack, or have in another form.
	Notes []string `json:"notes"`
}

// Range is the LSNs of a log from First up to, but not including, End.
type Range struct {
	Log   string       `json:"log"` // in the cluster
	First fragment.LSN `json:"first"`
	End   fragment.LSN `json:"end"`
}

// Missing is a range of the run whose entries a restored log no longer has, or never got.
type Missing struct {
	Range
	Reason string `json:"reason"`
}

func (m Missing) String() string {
	return fmt.Sprintf("LSNs %d to %d of %s: %s", m.First, m.End-1, m.Log, m.Reason)
}

// LeftOut is a consumer that did not get its position from the backup.
type LeftOut struct {
	Kind   string `json:"kind"` // "group", "cursor" or "subscription"
	Name   string `json:"name"`
	Log    string `json:"log"`
	Reason string `json:"reason"`
}

// Loss is a range that the backup has lost. End is 0 if it is not known how far that reached.
type Loss struct {
	Range
	// Snapshot says that the loss is not of entries, but of the snapshot that includes the range.
	Snapshot bool   `json:"snapshot,omitempty"`
	Object   string `json:"object"`
	Reason   string `json:"reason"`
}

func (l Loss) String() string {
	what := fmt.Sprintf("LSNs %d to %d", l.First, l.End-1)
	switch {
	case l.Snapshot:
		what = fmt.Sprintf("the snapshot before LSN %d", l.End)
	case l.End == 0:
		what = fmt.Sprintf("any entries from LSN %d on", l.First)
	}
	return fmt.Sprintf("%s of %s (%s: %s)", what, l.Log, l.Object, l.Reason)
}

const lossesMax = 1000

func (r *restore) newReport(run backup.RunInfo) *Report {
	report := &Report{
		Name: r.origin.name, As: r.As, Run: run, DryRun: r.DryRun,
		Encrypted: !r.logs[0].Config.Key.IsZero(), RetentionPaused: r.needsHold() && !r.NoPause,
		Holds: []string{}, Groups: []string{}, LeftOut: []LeftOut{}, Lost: []Loss{}, Missing: []Missing{}, Notes: []string{},
	}
	for p, l := range r.logs {
		report.Logs = append(report.Logs, Range{Log: r.targetName(p), First: l.Start(), End: l.End})
		report.Snapshots += len(l.Snapshots)
		for _, h := range ownHolds(l.Log) {
			report.Holds = append(report.Holds, h.Name)
		}
	}
	slices.Sort(report.Holds)
	report.Holds = slices.Compact(report.Holds)
	return report
}

// lose returns a partition's lost entries as an error, unless they are to be skipped.
func (r *restore) lose(p int, lost *api.DataLossError) error {
	if !r.SkipLost {
		return fmt.Errorf("the backup has lost entries of %s: %w", r.logs[p].Name, lost)
	}
	loss := Loss{Range: Range{Log: r.targetName(p), First: lost.From, End: lost.To}, Object: lost.Object, Reason: lost.Err.Error()}
	if lost == r.logs[p].LostEnd {
		loss.End = 0
	}
	r.skip(loss)
	return nil
}

// skip records a loss. It also warns at once, because the report of a call that resumes the restore will not have it.
func (r *restore) skip(loss Loss) {
	if slices.Contains(r.report.Lost, loss) { // an attempt that was fenced has met it
		return
	}
	r.Logger.Warn("the backup has lost " + loss.String())
	r.report.LostTotal++
	if len(r.report.Lost) < lossesMax {
		r.report.Lost = append(r.report.Lost, loss)
	}
}

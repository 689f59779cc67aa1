package backup

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/wpd-io/wpd/blobstore/storecall"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
)

// damagedKept bounds the memory of a report.
const damagedKept = 1000

// Progress reports the progress of a backup.
type Progress struct {
	Objects, Bytes uint64 // stored by this run
	Cuts, Of       uint64 // Cuts of a total of Of have been examined; both restart with a newer snapshot
}

// Report says what a backup holds, and what the run did.
type Report struct {
	Cluster     string    `json:"cluster"`
	Incarnation uint64    `json:"incarnation"`
	RaftIndex   uint64    `json:"raft_index"` // of the metadata in the backup
	Began       time.Time `json:"began"`      // the backup holds everything acknowledged before this time
	Logs        []Range   `json:"logs"`       // every log, by name
	// Incomplete names the logs that may lack acknowledged entries, which are only in journals.
	Incomplete []string `json:"incomplete"`
	// OneMoment says that the backup is point-in-time consistent: for each write in it, it also holds every
	// write that was acknowledged before that write began.
	OneMoment bool `json:"one_moment"`
	// OneMomentFailure says why the backup may not be point-in-time consistent.
	OneMomentFailure string `json:"one_moment_failure,omitempty"`
	// Keys has the ids of the keys that the backup needs and does not hold, each with its logs.
	Keys map[string][]string `json:"keys,omitempty"`

	CopiedObjects  uint64 `json:"copied_objects"`
	CopiedBytes    uint64 `json:"copied_bytes"`
	DeletedObjects uint64 `json:"deleted_objects"` // garbage of the copy
	DeletedBytes   uint64 `json:"deleted_bytes"`
	Snapshots      uint64 `json:"snapshots"` // more than 1 if garbage collection overtook the backup
	// Rechecked says that the run checked the whole copy, and not only what changed since the previous run.
	Rechecked bool `json:"rechecked"`

	// Time selects this run of the copy. It is Began in whole milliseconds, or later if the run took another snapshot.
	Time        time.Time `json:"time"`
	KeepSeconds float64   `json:"keep_seconds"` // for how long the copy keeps a run; 0: it keeps only the newest
	Runs        uint64    `json:"runs"`         // how many runs the copy holds, including this one
	ExpiredRuns uint64    `json:"expired_runs"` // how many runs this one removed from the history
	// KeepIsDefault says that nobody has chosen the period, so the oldest runs go if the target is full.
	KeepIsDefault bool `json:"keep_is_default,omitempty"`
	// HeldRuns are older than the period. They are kept as long as runs find damage, and until
	// HeldUntil after the backups have paused or the clock has jumped.
	HeldRuns  uint64    `json:"held_runs"`
	HeldUntil time.Time `json:"held_until,omitzero"`
	// LostRuns is how many earlier runs this one found lost. A record that is damaged or missing counts as one.
	LostRuns uint64 `json:"lost_runs"`

	Damaged      []Damage `json:"damaged"` // at most 1,000
	DamagedTotal uint64   `json:"damaged_total"`
}

// Range is the entries of a log from LSN First up to, but not including, End.
type Range struct {
	Log   string       `json:"log"`
	First fragment.LSN `json:"first"`
	End   fragment.LSN `json:"end"`
	// Cleaned says that the range is the log's whole cleaned part, of which some entries may be intact.
	Cleaned bool `json:"cleaned,omitempty"`
}

// Damage is an object that is damaged or missing in the source.
type Damage struct {
	Object string  `json:"object"`
	Reason string  `json:"reason"`
	Ranges []Range `json:"ranges"` // the untrimmed entries that are known to be affected
}

func (d Damage) String() string {
	var s strings.Builder
	fmt.Fprintf(&s, "%s: %s", d.Object, d.Reason)
	for _, r := range d.Ranges {
		fmt.Fprintf(&s, "; log %s, LSN %d to %d", r.Log, r.First, r.End-1)
		if r.Cleaned {
			s.WriteString(" or a part of these, which are cleaned")
		}
	}
	return s.String()
}

func (d Damage) ofCleanedPart() bool {
	return slices.ContainsFunc(d.Ranges, func(r Range) bool { return r.Cleaned })
}

// DamageError means that the backup was committed without some objects, because they are damaged.
type DamageError struct {
	Total uint64 // how many objects are damaged
	First Damage

	advice string
}

func (e *DamageError) Error() string {
	return fmt.Sprintf("damaged or missing objects in the cluster's bucket: %d; the backup holds the rest; the first is %s%s", e.Total, e.First, e.advice)
}

// damageError returns the error of a committed run that has found damage.
func (p *pass) damageError(ctx context.Context) *DamageError {
	e := &DamageError{Total: p.damagedTotal, First: p.report.Damaged[0]}
	if storecall.VersionsPossible(p.SourceURL) {
		e.advice = ". First " + storecall.VersionsAdvice
	}
	e.advice += ". " + p.describeCopy(ctx) + ". Runs delete nothing from it, so it grows, until the loss is repaired, or accepted with wpd cluster accept-loss"
	return e
}

func (p *pass) fill(r *Report) {
	r.Cluster, r.Incarnation, r.RaftIndex = p.state.Cluster().ID.String(), p.state.Cluster().Incarnation, p.state.AppliedIndex()
	r.Logs = p.ranges()
	r.Time = p.committed.Backup.Run.Time
	r.Runs = 1
	if h := p.committed.History; h != nil {
		r.KeepSeconds = h.keep().Seconds()
		r.KeepIsDefault = h.Default
		r.Runs = h.Runs
	}
	if p.begun.History != nil {
		r.ExpiredRuns = p.pruning.Expired
	}
	r.LostRuns = p.lostRuns()
	r.HeldRuns = p.pruning.Held
	r.HeldUntil = p.pruning.HeldUntil
	r.Incomplete = p.incompleteLogs(p.state)
	r.Rechecked = p.previous == nil
	r.OneMoment = p.oneMoment()
	r.OneMomentFailure = p.moment.Failure
	r.Keys = p.state.KeyUsers()
	r.Damaged, r.DamagedTotal = append([]Damage{}, p.damaged...), p.damagedTotal
	slices.SortFunc(r.Damaged, func(a, b Damage) int { return cmp.Compare(a.Object, b.Object) })
}

// ranges returns Report.Logs.
func (p *pass) ranges() []Range {
	all := make([]Range, 0, p.state.LogCount())
	for l := range p.state.Logs("") {
		if !isReported(l) {
			continue
		}
		x, _ := l.Last()
		all = append(all, Range{Log: l.Name, First: l.Start(), End: max(l.OwnFirst(), x.First, x.End, p.end(x.Attachment))})
	}
	return all
}

// reportedLogs returns the length of Report.Logs.
func reportedLogs(s *fsm.State) (n uint64) {
	for l := range s.Logs("") {
		if isReported(l) {
			n++
		}
	}
	return n
}

func isReported(l *fsm.Log) bool {
	_, isData := fsm.SnapshotOwner(l.Name)
	return !isData && !fsm.IsBase(l.Name)
}

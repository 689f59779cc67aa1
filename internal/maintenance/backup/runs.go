package backup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"iter"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/segment"
)

const (
	// runsPrefix starts the keys of the runs that a copy keeps besides the newest, which is in its record.
	runsPrefix = Prefix + "runs/"
	runVersion = 1
	// TimeLayout prints the time of a run in full, so that the text selects that run.
	TimeLayout = "2006-01-02T15:04:05.000Z07:00"
)

// RunInfo describes one run that a copy holds.
type RunInfo struct {
	// ID is the same for as long as the copy holds the run. Runs with one ID hold the same.
	ID string `json:"id"`
	// Time selects the run, which holds all that was acknowledged before. It is zero if an earlier release made the run.
	Time time.Time `json:"time,omitzero"`
	// Undated says that an earlier release made the run. Then Time, if there is one, is when the next run
	// began, and the fields after RaftIndex are not known.
	Undated     bool   `json:"undated,omitempty"`
	Cluster     string `json:"cluster"`
	Incarnation uint64 `json:"incarnation"`
	RaftIndex   uint64 `json:"raft_index"`

	Logs        uint64 `json:"logs"`
	Bytes       uint64 `json:"bytes"`        // of its entries as they are stored, with those that it shares
	CopiedBytes uint64 `json:"copied_bytes"` // what it added to the copy
	OneMoment   bool   `json:"one_moment"`
	Damaged     uint64 `json:"damaged"`    // objects that were damaged or missing in the cluster's bucket
	Incomplete  uint64 `json:"incomplete"` // logs that may lack entries which were only in journals
	// Unreadable says why the run cannot be opened. Then it has no ID, and the fields after RaftIndex are not known.
	Unreadable string `json:"unreadable,omitempty"`
	// CheckpointMissing says that the copy has lost the manifest of the run's checkpoint. Only a History has it set.
	CheckpointMissing bool `json:"checkpoint_missing,omitempty"`
}

// String names the run for a sentence.
func (r RunInfo) String() string {
	switch {
	case r.Time.IsZero():
		return fmt.Sprintf("the backup run at raft index %d", r.RaftIndex)
	case r.Undated:
		return "the backup run from before " + r.Time.Format(TimeLayout)
	}
	return "the backup run of " + r.Time.Format(TimeLayout)
}

// runFacts is what a record says of the run that made its backup.
type runFacts struct {
	Number      uint64    `json:"number"`             // of the record with which the run began
	Previous    uint64    `json:"previous,omitempty"` // Number of the run before it, or that of a lost record
	Time        time.Time `json:"time"`               // in whole milliseconds
	Undated     bool      `json:"undated,omitempty"`
	Logs        uint64    `json:"logs"`
	Bytes       uint64    `json:"bytes"`
	CopiedBytes uint64    `json:"copied_bytes"`
	OneMoment   bool      `json:"one_moment"`
	Damaged     uint64    `json:"damaged"`
	Incomplete  uint64    `json:"incomplete"`
}

// runKey is what the key of a kept run says. It is enough to choose a run, and to let one expire.
type runKey struct {
	number uint64
	time   time.Time
	index  uint64 // raft index of the run's checkpoint
}

func (k runKey) String() string {
	return fmt.Sprintf("%s-%016x-%016x", runsBefore(k.number), uint64(k.time.UnixMilli()), k.index)
}

// runsBefore sorts after the keys of all runs with a lower number, and before the others.
func runsBefore(number uint64) string { return fmt.Sprintf("%s%016x", runsPrefix, number) }

func parseRunKey(key string) (k runKey, ok bool) {
	var millis uint64
	_, err := fmt.Sscanf(key, runsPrefix+"%16x-%16x-%16x", &k.number, &millis, &k.index)
	k.time = time.UnixMilli(int64(millis)).UTC()
	return k, err == nil && k.String() == key
}

// key has only the index if an earlier release made the backup.
func (c *contents) key() runKey {
	if c.Run == nil {
		return runKey{index: c.Index}
	}
	return runKey{number: c.Run.Number, time: c.Run.Time, index: c.Index}
}

// info describes the record's backup.
func (r *record) info() RunInfo {
	b := r.Backup
	tails := crc32.ChecksumIEEE(fmt.Append(nil, b.Tails)) // fmt sorts a map
	info := RunInfo{
		ID:      fmt.Sprintf("%s-%d-%d-%08x", r.Cluster, r.Incarnation, b.Index, tails),
		Cluster: r.Cluster, Incarnation: r.Incarnation, RaftIndex: b.Index, Undated: true,
	}
	if f := b.Run; f != nil {
		info.Time = f.Time
		info.Undated = f.Undated
		info.Logs = f.Logs
		info.Bytes = f.Bytes
		info.CopiedBytes = f.CopiedBytes
		info.OneMoment = f.OneMoment
		info.Damaged = f.Damaged
		info.Incomplete = f.Incomplete
	}
	return info
}

// checkpoint returns that of the record's backup.
func (r *record) checkpoint() checkpoint.ID {
	return checkpoint.ID{Incarnation: r.Incarnation, Index: r.Backup.Index}
}

// runObject is the content of a key below runsPrefix.
type runObject struct {
	Version     int       `json:"version"`
	Cluster     string    `json:"cluster"`
	Incarnation uint64    `json:"incarnation"`
	Backup      *contents `json:"backup"`
}

// archive stores the record's backup as a run, before the next one takes its place in the record.
// So every run object is that of a committed run. All that store it write the same bytes.
func (r *record) archive(ctx context.Context, store Target) error {
	key := r.Backup.key().String()
	b, err := encodeChecked(runObject{Version: runVersion, Cluster: r.Cluster, Incarnation: r.Incarnation, Backup: r.Backup})
	if err != nil {
		return err
	}
	err = store.Create(ctx, key, b)
	if errors.Is(err, fs.ErrExist) { // an interrupted run has stored it, and it was damaged since
		if err = store.Delete(ctx, key); err == nil {
			err = store.Create(ctx, key, b)
		}
	}
	if err != nil {
		return errs.Object("create", key, err)
	}
	return nil
}

// keptRuns yields the runs of a copy, from the oldest to that of its record r.
func (r *record) keptRuns(ctx context.Context, store segment.Store) iter.Seq2[runKey, error] {
	return func(yield func(runKey, error) bool) {
		if r.Backup == nil {
			return
		}
		newest := r.Backup.key()
		if r.History != nil && r.History.Oldest < newest.number {
			for key, err := range store.List(ctx, runsPrefix, runsBefore(r.History.Oldest)) {
				if err != nil {
					yield(runKey{}, errs.Object("list", runsPrefix, err))
					return
				}
				k, ok := parseRunKey(key)
				if ok && k.number >= newest.number {
					break
				}
				if ok && !yield(k, nil) {
					return
				}
			}
		}
		yield(newest, nil)
	}
}

// allRuns collects keptRuns.
func (r *record) allRuns(ctx context.Context, store segment.Store) (runs []runKey, _ error) {
	for k, err := range r.keptRuns(ctx, store) {
		if err != nil {
			return nil, err
		}
		runs = append(runs, k)
	}
	return runs, nil
}

// readRun returns a record whose backup is one of r's kept runs.
func (r *record) readRun(ctx context.Context, store segment.Store, k runKey) (*record, error) {
	run := &record{Cluster: r.Cluster, Incarnation: r.Incarnation, State: stateComplete, Backup: r.Backup}
	if k.number == r.Backup.key().number {
		return run, nil
	}
	var err error
	if r.History == nil {
		run.Backup, err = readSparedRun(ctx, store, k)
		return run, err
	}
	run.Backup, err = readAs(ctx, store, k.String(), r.decodeRun)
	return run, err
}

func (r *record) decodeRun(key string, b []byte) (*contents, error) {
	if err := verifyChecksum(key, b); err != nil {
		return nil, err
	}
	var o runObject
	switch err := json.Unmarshal(b, &o); {
	case err != nil:
		return nil, &fragment.CorruptError{Object: key, Reason: "it is not a backup run: " + err.Error()}
	case o.Version > runVersion:
		return nil, fragment.At(&fragment.VersionError{What: "backup run", Have: uint64(o.Version), Know: runVersion}, key, 0)
	case o.Backup == nil || o.Backup.key().String() != key || o.Cluster != r.Cluster || o.Incarnation != r.Incarnation:
		return nil, &fragment.CorruptError{Object: key, Reason: "it is not the backup run that its key names"}
	}
	return o.Backup, nil
}

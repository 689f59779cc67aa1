// Package snapshots serves the calls on the snapshots of logs, and deletes abandoned ones.
//
// The metadata decide what counts: one command checks the fence, commits a snapshot and trims its log. This package
// checks what the metadata cannot know, which is how far the log and the data log reach. Any node can do that.
package snapshots

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/limits/logbudget"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/metadata"
)

// idleMax is how long an unfinished snapshot may go without a new chunk.
const idleMax = time.Hour

// pinStep is the least by which a pin is extended, so that many readers cost no more commands than one.
const pinStep = logservice.PinLease / 4

// Service implements logservice.Snapshots. Safe for concurrent use.
type Service struct {
	Meta *metadata.Client
	// AwaitUploaded returns once a log's entries before an LSN are in the bucket. Errors: *api.BeyondTailError, api.ErrNotFound.
	AwaitUploaded func(ctx context.Context, log fragment.LogID, before fragment.LSN) error
	// Info is that of logservice.Logs.
	Info func(ctx context.Context, log fragment.LogID, detail api.Detail) (api.LogInfo, error)
	// ValueStart returns where the large value begins that a trim before lsn would cut, or else lsn.
	ValueStart func(ctx context.Context, log fragment.LogID, lsn fragment.LSN) (fragment.LSN, error)
	// Unfinished is kept from call to call.
	Unfinished *Unfinished
}

// BeginSnapshot implements logservice.Snapshots.
func (s Service) BeginSnapshot(ctx context.Context, r api.SnapshotRequest) (fragment.LogID, error) {
	if err := s.check(ctx, r); err != nil {
		return 0, err
	}
	if err := s.checkRoom(ctx, r); err != nil {
		return 0, err
	}
	done, err := s.Meta.Propose(ctx, fsm.NewBeginSnapshot(r.Log, r.Generation, r.Snapshot.Next, now()))
	if err != nil {
		return 0, metadata.Harmless(Refusal(err)) // a data log that nobody knows of expires
	}
	return done.Log.ID, nil
}

// checkRoom refuses a snapshot whose data log does not fit. One that replaces another always fits, or the log could
// not be trimmed any more.
func (s Service) checkRoom(ctx context.Context, r api.SnapshotRequest) error {
	m, err := s.Meta.Log(r.Log)
	if err != nil || len(m.Snapshots) >= int(api.SnapshotsKept(r.Keep, r.Trim)) {
		return err
	}
	return Refusal(s.Meta.CheckRoom(ctx, logbudget.Unnamed(1)))
}

// CommitSnapshot implements logservice.Snapshots.
func (s Service) CommitSnapshot(ctx context.Context, r api.SnapshotRequest) (api.SnapshotInfo, error) {
	if err := s.check(ctx, r); err != nil {
		return api.SnapshotInfo{}, err
	}
	if err := s.checkData(ctx, r); err != nil {
		return api.SnapshotInfo{}, err
	}
	keepFrom, err := s.keepFrom(ctx, r)
	if err != nil {
		return api.SnapshotInfo{}, err
	}
	x := fsm.LogSnapshot{
		Data: r.Snapshot.ID, Next: r.Snapshot.Next, KeepFrom: keepFrom, Time: now(),
		Bytes: uint64(r.Snapshot.Size), Chunks: r.Snapshot.Chunks, Checksum: r.Snapshot.Checksum, Metadata: r.Snapshot.Metadata,
	}
	done, err := s.Meta.Propose(ctx, fsm.NewCommitSnapshot(r.Log, r.Generation, x, api.SnapshotsKept(r.Keep, r.Trim), r.Trim))
	if err != nil {
		return api.SnapshotInfo{}, Refusal(err)
	}
	for _, committed := range done.Log.Snapshots {
		if committed.Data == x.Data {
			x = committed // an earlier attempt may have set the time
		}
	}
	return infoOf(x), nil
}

// keepFrom lowers the request's KeepFrom to the start of a large value at the boundary. The snapshot's
// trim ends at a hold, so a value that the hold lies in counts too.
func (s Service) keepFrom(ctx context.Context, r api.SnapshotRequest) (fragment.LSN, error) {
	m, err := s.Meta.Log(r.Log)
	if err != nil {
		return 0, err
	}
	points := []fragment.LSN{r.Snapshot.Next}
	if hold, held := m.LowestHold(); held && r.Trim && hold.From < r.Snapshot.Next {
		points = append(points, hold.From)
	}
	keepFrom := cmp.Or(r.Snapshot.KeepFrom, r.Snapshot.Next)
	for _, point := range points {
		start, err := s.ValueStart(ctx, r.Log, point)
		if err != nil {
			return 0, err
		}
		if start < point {
			keepFrom = min(keepFrom, start)
		}
	}
	return keepFrom, nil
}

// check refuses a malformed request, and a snapshot beyond the tail. It waits for the entries that the snapshot
// includes, because the metadata must never refer to entries that are only in journals.
func (s Service) check(ctx context.Context, r api.SnapshotRequest) error {
	switch {
	case r.Snapshot.Next == 0:
		return fmt.Errorf("%w: a snapshot of the entries before LSN 0; LSNs start at 1", api.ErrInvalid)
	case r.Keep > api.SnapshotsMax:
		return &api.LimitError{What: "snapshots to keep", Limit: api.SnapshotsMax, Value: uint64(r.Keep)}
	case len(r.Snapshot.Metadata) > fsm.SnapshotMetadataBytesMax:
		return &api.LimitError{What: "snapshot metadata bytes", Limit: fsm.SnapshotMetadataBytesMax, Value: uint64(len(r.Snapshot.Metadata))}
	}
	return s.AwaitUploaded(ctx, r.Log, r.Snapshot.Next)
}

// checkData refuses a snapshot whose data log lacks chunks.
func (s Service) checkData(ctx context.Context, r api.SnapshotRequest) error {
	x := r.Snapshot
	emptyChunks := x.Chunks > uint64(x.Size)
	noChunks := x.Chunks == 0 && x.Size != 0
	if x.Size < 0 || emptyChunks || noChunks {
		return fmt.Errorf("%w: a snapshot of %d bytes cannot have %d chunks", api.ErrInvalid, x.Size, x.Chunks)
	}
	if err := s.Meta.Confirm(ctx); err != nil {
		return err
	}
	if !s.wasBegun(r.Log, x.ID) {
		return nil // the metadata refuse the commit, and know why
	}
	entries := max(x.Chunks, 1)
	err := s.AwaitUploaded(ctx, x.ID, fragment.LSN(entries)+1)
	if short, ok := errors.AsType[*api.BeyondTailError](err); ok {
		return fmt.Errorf("%w: the data log of snapshot %d has %d entries, want %d", api.ErrInvalid, x.ID, short.Tail-1, entries)
	}
	if errors.Is(err, api.ErrDeleted) {
		return nil // likewise
	}
	return err
}

// wasBegun reports whether data exists, and is a data log that was created for log.
func (s Service) wasBegun(log, data fragment.LogID) bool {
	m, err := s.Meta.Log(data)
	if err != nil {
		return false
	}
	owner, ok := fsm.SnapshotOwner(m.Name)
	return ok && owner == log
}

// AbortSnapshot implements logservice.Snapshots.
func (s Service) AbortSnapshot(ctx context.Context, log, data fragment.LogID) error {
	_, err := s.Meta.Propose(ctx, fsm.NewAbortSnapshot(log, data))
	return metadata.Refusal(err)
}

// ListSnapshots implements logservice.Snapshots.
func (s Service) ListSnapshots(ctx context.Context, r logservice.SnapshotListing) ([]api.SnapshotInfo, error) {
	find := s.confirmedLog
	if r.AllowStale {
		find = s.freshLog
	}
	m, err := find(ctx, r.Log)
	if err != nil {
		return nil, err
	}
	return Describe(m), nil
}

// confirmedLog returns a log's metadata, once the leader has confirmed them.
func (s Service) confirmedLog(ctx context.Context, log fragment.LogID) (*fsm.Log, error) {
	if err := s.Meta.ConfirmListing(ctx); err != nil {
		return nil, err
	}
	return s.Meta.Log(log)
}

// freshLog returns a log's metadata, as fresh as those of logservice.Catalog.Info.
func (s Service) freshLog(ctx context.Context, log fragment.LogID) (*fsm.Log, error) {
	if err := s.Meta.Refresh(ctx); err != nil {
		return nil, err
	}
	var highest fragment.LogID
	s.Meta.View(func(st *fsm.State) { highest = st.HighestLog() })
	if log == 0 || log > highest {
		if err := s.Meta.Confirm(ctx); err != nil {
			return nil, err
		}
	}
	return s.Meta.Log(log)
}

// DeleteSnapshot implements logservice.Snapshots.
func (s Service) DeleteSnapshot(ctx context.Context, log, data fragment.LogID) error {
	_, err := s.Meta.Propose(ctx, fsm.NewDeleteSnapshot(log, data))
	return metadata.Refusal(err)
}

// PinSnapshot implements logservice.Snapshots.
func (s Service) PinSnapshot(ctx context.Context, log, data fragment.LogID) error {
	m, err := s.freshLog(ctx, log)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(m.Snapshots, func(x fsm.LogSnapshot) bool { return x.Data == data })
	if i < 0 {
		return fmt.Errorf("snapshot %d of log %q: %w", data, m.Name, api.ErrNotFound)
	}
	x := m.Snapshots[i]
	until := min(now()+micros(logservice.PinLease), x.Time+micros(logservice.PinAgeMax))
	if until < max(now(), x.PinnedUntil+micros(pinStep)) {
		return nil
	}
	_, err = s.Meta.Propose(ctx, fsm.NewPinSnapshot(log, data, until))
	return metadata.Harmless(metadata.Refusal(err))
}

// Expire deletes the unfinished snapshots that have got no chunk for idleMax. It is safe at any time: a
// program that is still saving one gets an error, and a snapshot that is committed meanwhile stays.
func (s Service) Expire(ctx context.Context) error {
	cutoff := time.Now().Add(-idleMax)
	var old []*fsm.Log
	s.Meta.View(func(st *fsm.State) {
		for _, data := range s.Unfinished.list(st) {
			if int64(data.Created) < cutoff.UnixMicro() {
				old = append(old, data)
			}
		}
	})
	var errs []error
	for _, data := range old {
		info, err := s.Info(ctx, data.ID, api.WithSizes)
		if err == nil && info.LastAppend.Before(cutoff) {
			owner, _ := fsm.SnapshotOwner(data.Name)
			s.Meta.Logger.Info("deleting an abandoned snapshot", "log_id", owner, "snapshot", data.ID, "bytes", info.Bytes)
			err = s.AbortSnapshot(ctx, owner, data.ID)
		}
		if err != nil && !errors.Is(err, api.ErrDeleted) {
			errs = append(errs, fmt.Errorf("expire the unfinished snapshot %d: %w", data.ID, err))
		}
	}
	return errors.Join(errs...)
}

// Describe returns a log's snapshots.
func Describe(m *fsm.Log) (all []api.SnapshotInfo) {
	for _, x := range m.Snapshots {
		all = append(all, infoOf(x))
	}
	return all
}

func infoOf(x fsm.LogSnapshot) api.SnapshotInfo {
	return api.SnapshotInfo{
		ID: x.Data, Next: x.Next, KeepFrom: x.KeepFrom, Time: time.UnixMicro(int64(x.Time)).UTC(),
		Size: int64(x.Bytes), Chunks: x.Chunks, Checksum: x.Checksum, Metadata: x.Metadata,
	}
}

// Refusal is metadata.Refusal for the commands that begin or commit a snapshot, and for trims.
func Refusal(err error) error {
	if stale, ok := errors.AsType[*fsm.StaleError](err); ok {
		if stale.What == "generation" {
			return &api.FencedError{What: stale.What, Have: stale.Want, Want: stale.Have}
		}
		return &api.StaleError{What: stale.What, Have: stale.Want, Want: stale.Have}
	}
	if outside, ok := errors.AsType[*fsm.RangeError](err); ok {
		if outside.Value < outside.From {
			return &api.TrimmedError{LSN: fragment.LSN(outside.Value), First: fragment.LSN(outside.From)}
		}
		return &api.BeyondTailError{LSN: fragment.LSN(outside.Value), Tail: fragment.LSN(outside.To - 1)}
	}
	return metadata.Refusal(err)
}

func now() fragment.Micros { return fragment.Micros(time.Now().UnixMicro()) }

func micros(d time.Duration) fragment.Micros { return fragment.Micros(d.Microseconds()) }

package logservice

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/contract/importing"
	"github.com/wpd-io/wpd/internal/contract/largevalue"
	"github.com/wpd-io/wpd/internal/contract/prefixread"
	"github.com/wpd-io/wpd/wal/api"
)

// ErrNotImplemented says that an adapted service lacks a call. The gRPC server answers it with the code Unimplemented.
var ErrNotImplemented = errors.New("the service does not implement the call")

// notImplementedError adds ErrNotImplemented to what an error matches, and keeps its text.
type notImplementedError struct{ error }

func (e notImplementedError) Unwrap() []error { return []error{e.error, ErrNotImplemented} }

// missing stands in for the optional parts that a service lacks. Which error a call returns is released behaviour.
type missing struct{ service any }

// invalid returns an error that a server sends as it is.
func (m missing) invalid(part string) error {
	return fmt.Errorf("%w: the service %T does not implement %s", api.ErrInvalid, m.service, part)
}

func (m missing) notImplemented(part string) error { return notImplementedError{m.invalid(part)} }

var (
	errNoCollector = fmt.Errorf("%w: this service has no garbage collection", errors.ErrUnsupported)
	errNoTokens    = fmt.Errorf("%w: this service has no tokens", errors.ErrUnsupported)
	errNoLogins    = notImplementedError{
		fmt.Errorf("%w: this service cannot change tokens, and has none for subjects or users", errors.ErrUnsupported),
	}
)

func (missing) Incarnation() uint64 { return 0 }

func (missing) Refusal() error { return nil }

func (missing) Explain(err error) error { return err }

func (missing) CloseProducer(context.Context, fragment.LogID, fragment.ProducerID, fragment.ProducerEpoch) error {
	return nil // the producer expires when it is idle
}

func (m missing) ReleaseExclusive(context.Context, fragment.LogID) error {
	return m.invalid("api.Writers")
}

func (m missing) DeleteProducer(context.Context, fragment.LogID, string) error {
	return m.invalid("api.ProducerDeleter")
}

func (m missing) Erase(context.Context, fragment.LogID) error {
	return m.invalid("api.Eraser")
}

func (m missing) TrimFenced(context.Context, fragment.LogID, fragment.Generation, fragment.LSN) error {
	return m.invalid("api.FencedTrimmer")
}

func (m missing) Filter(context.Context, api.FilterRequest) (api.FilterStream, error) {
	return nil, m.invalid("api.Filters")
}

func (m missing) ReadPrefix(context.Context, prefixread.Request) (prefixread.Stream, error) {
	return nil, m.invalid("ReadPrefix")
}

func (m missing) OpenCursor(context.Context, fragment.LogID, string, api.CursorStart) (api.Cursor, error) {
	return api.Cursor{}, m.invalid("api.Cursors")
}

func (m missing) CommitCursor(context.Context, fragment.LogID, string, uint64, fragment.LSN) (api.Cursor, error) {
	return api.Cursor{}, m.invalid("api.Cursors")
}

func (m missing) SetCursor(context.Context, fragment.LogID, string, api.CursorStart, *bool) (api.Cursor, error) {
	return api.Cursor{}, m.invalid("api.Cursors")
}

func (m missing) DeleteCursor(context.Context, fragment.LogID, string) error {
	return m.invalid("api.Cursors")
}

func (m missing) Cursor(context.Context, fragment.LogID, string) (api.Cursor, error) {
	return api.Cursor{}, m.invalid("api.Cursors")
}

func (m missing) Cursors(context.Context, fragment.LogID, string, int) ([]api.Cursor, error) {
	return nil, m.invalid("api.Cursors")
}

func (m missing) AppendAtomic(context.Context, api.AtomicRequest) ([]api.Ack, error) {
	return nil, m.invalid("api.Transactions")
}

func (m missing) AppendIf(context.Context, Conditional) (api.Ack, error) {
	return api.Ack{}, m.invalid("AppendIf")
}

func (m missing) Fork(context.Context, api.ForkRequest) (api.LogInfo, error) {
	return api.LogInfo{}, m.invalid("api.Forks")
}

func (m missing) SetHold(context.Context, fragment.LogID, api.Hold) (api.Hold, error) {
	return api.Hold{}, m.invalid("api.Retention")
}

func (m missing) ReleaseHold(context.Context, fragment.LogID, string) error {
	return m.invalid("api.Retention")
}

func (m missing) TrimBefore(context.Context, fragment.LogID, fragment.Micros) (fragment.LSN, error) {
	return 0, m.invalid("api.Retention")
}

func (m missing) BeginSnapshot(context.Context, api.SnapshotRequest) (fragment.LogID, error) {
	return 0, m.invalid("api.Snapshots")
}

func (m missing) CommitSnapshot(context.Context, api.SnapshotRequest) (api.SnapshotInfo, error) {
	return api.SnapshotInfo{}, m.invalid("api.Snapshots")
}

func (m missing) AbortSnapshot(context.Context, fragment.LogID, fragment.LogID) error {
	return m.invalid("api.Snapshots")
}

func (m missing) ListSnapshots(context.Context, fragment.LogID) ([]api.SnapshotInfo, error) {
	return nil, m.invalid("api.Snapshots")
}

func (m missing) DeleteSnapshot(context.Context, fragment.LogID, fragment.LogID) error {
	return m.invalid("api.Snapshots")
}

func (m missing) TrashWindow(context.Context) (time.Duration, error) {
	return 0, m.invalid("api.Trash")
}

func (m missing) SetTrashWindow(context.Context, time.Duration) error {
	return m.invalid("api.Trash")
}

func (m missing) ListTrash(context.Context, string, uint64) ([]api.TrashItem, error) {
	return nil, m.invalid("api.Trash")
}

func (m missing) RestoreTrash(context.Context, api.TrashRestore) (api.TrashRestored, error) {
	return api.TrashRestored{}, m.invalid("api.Trash")
}

func (m missing) PurgeTrash(context.Context, string, uint64) (int, error) {
	return 0, m.invalid("api.Trash")
}

func (m missing) EmptyTrash(context.Context) (int, error) {
	return 0, m.invalid("api.Trash")
}

func (m missing) CheckFences(context.Context, []Claim, bool) (ClaimResults, error) {
	return ClaimResults{}, m.invalid("CheckFences")
}

func (m missing) SetValueSpan(context.Context, largevalue.Span) error {
	return m.notImplemented("SetValueSpan")
}

func (m missing) PinSnapshot(context.Context, fragment.LogID, fragment.LogID) error {
	return m.notImplemented("PinSnapshot")
}

func (missing) GCStatus(context.Context) (api.GCStatus, error) {
	return api.GCStatus{}, errNoCollector
}

func (missing) SetGCPaused(context.Context, bool) error {
	return errNoCollector
}

func (missing) RunGC(context.Context, Cycle) (api.GCReport, error) {
	return api.GCReport{}, errNoCollector
}

func (missing) StartGC(context.Context, Cycle) error {
	return errNoCollector
}

func (missing) PlanGC(context.Context, Cycle, func(api.Garbage) error) (api.GCPlan, error) {
	return api.GCPlan{}, errNoCollector
}

func (missing) Usage(context.Context, string) (api.Usage, error) {
	return api.Usage{}, errNoCollector
}

func (missing) CreateToken(context.Context, string, []byte, api.TokenConfig) (api.Token, error) {
	return api.Token{}, errNoTokens
}

func (missing) ListTokens(context.Context, string) ([]api.Token, error) {
	return nil, errNoTokens
}

func (missing) RevokeToken(context.Context, string) error {
	return errNoTokens
}

func (missing) ResumeToken(context.Context, string) error {
	return errNoTokens
}

func (missing) CreateLogin(context.Context, string, []byte, api.TokenConfig) (api.Token, error) {
	return api.Token{}, errNoLogins
}

func (missing) SetToken(context.Context, string, []byte, api.TokenChange) (api.Token, error) {
	return api.Token{}, errNoLogins
}

// missingImports is apart from missing, because two of its methods have the names of those of api.Service.
type missingImports struct{ lacks missing }

func (m missingImports) err() error { return m.lacks.invalid("Imports") }

func (m missingImports) Create(context.Context, importing.Spec) (importing.Created, error) {
	return importing.Created{}, m.err()
}

func (m missingImports) Importing(context.Context, string) (bool, error) {
	return false, m.err()
}

func (m missingImports) Open(context.Context, fragment.LogID) (importing.Opened, error) {
	return importing.Opened{}, m.err()
}

func (m missingImports) Append(context.Context, api.AppendRequest, func(api.Ack, error)) error {
	return m.err()
}

func (m missingImports) Promote(context.Context, fragment.LogID) error {
	return m.err()
}

func (m missingImports) SetMirrorState(context.Context, fragment.LogID, uint64, importing.MirrorState) error {
	return m.err()
}

func (m missingImports) ImportWriters(context.Context, fragment.LogID, importing.Writers) error {
	return m.err()
}

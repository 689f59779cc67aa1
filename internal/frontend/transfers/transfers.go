// Package transfers has what gRPC and HTTP share to carry snapshots and values as streams of bytes. It puts
// the node's memory limit and the caller's permissions and quota around the work of package wpd.
package transfers

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/limits/listenerbudget"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logcall"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/retries"
)

const (
	// The memory of all transfers is a sixteenth of the node's limit, within these bounds. Half of it is for the
	// chunks that wait for their acknowledgement, and half for the transfers' buffers.
	memoryMin = 32 << 20
	memoryMax = 256 << 20
	// bufferBytes is about what one transfer holds: a message and a chunk, or a batch and its copy.
	bufferBytes = 4 << 20
	// extraBytes comes on top of the buffers' half, so that one token's uploads can have all of that. They leave one
	// transfer to its downloads and one to other tokens.
	extraBytes = 2 * bufferBytes

	// admitWait bounds the wait for memory. Stalled transfers are ended meanwhile.
	admitWait = 10 * time.Second
	// outageWait is how long a download waits for its next bytes. It outlasts a take-over by far.
	outageWait = 30 * time.Second
)

var errFull = &api.BusyError{What: "too many snapshots and values are being transferred", RetryAfter: time.Second}

// service implements logservice.Transfers. The rule of the front end's call has allowed the log. Safe for concurrent use.
type service struct {
	logs    logservice.Router
	library logservice.Transfers
	buffers *listenerbudget.Pool
}

// New returns the transfers of a node with a memory limit; 0: it has none. client is what the node's own
// wpd.Client calls. The transfers need no closing.
func New(logs logservice.Router, client logservice.Service, memoryLimit int64) logservice.Transfers {
	memory := int64(memoryMax)
	if memoryLimit > 0 {
		memory = min(max(memoryLimit/16, memoryMin), memoryMax)
	}
	buffers := listenerbudget.NewPool(memory/2+extraBytes, listenerbudget.Exact).Reserving(bufferBytes)
	return &service{logs: logs, library: wpd.NewTransfers(client, int(memory/2)), buffers: buffers}
}

func (s *service) SaveSnapshot(ctx context.Context, c logservice.Transfer, u logservice.SnapshotUpload) (api.SnapshotInfo, error) {
	if err := auth.From(ctx).AllowID(ctx, auth.Append, c.Log); err != nil {
		return api.SnapshotInfo{}, err
	}
	hold, err := s.admit(ctx, c, uploader(ctx), u.Next, bufferBytes)
	if err != nil {
		return api.SnapshotInfo{}, err
	}
	defer hold.Release()
	u.Data = &upload{ctx: ctx, log: c.Log, data: u.Data}
	info, err := s.library.SaveSnapshot(ctx, c, u)
	return info, forClient(err)
}

func (s *service) AppendValue(ctx context.Context, c logservice.Transfer, u logservice.ValueUpload) (logservice.Value, error) {
	limits, err := s.logs.Limits(c.Log)
	if err != nil {
		return logservice.Value{}, err
	}
	// A value is buffered until it is known to be larger than an entry.
	hold, err := s.admit(ctx, c, uploader(ctx), 0, max(bufferBytes, 2*limits.EntryBytesMax))
	if err != nil {
		return logservice.Value{}, err
	}
	defer hold.Release()
	u.Data = &upload{ctx: ctx, log: c.Log, data: u.Data}
	value, err := s.library.AppendValue(ctx, c, u)
	return value, forClient(err)
}

func (s *service) OpenSnapshot(ctx context.Context, c logservice.Transfer, id fragment.LogID) (api.SnapshotInfo, io.ReadCloser, error) {
	hold, err := s.admit(ctx, c, downloader(ctx), 0, bufferBytes)
	if err != nil {
		return api.SnapshotInfo{}, nil, err
	}
	info, data, err := s.library.OpenSnapshot(ctx, c, id)
	if data == nil {
		hold.Release()
		return info, nil, describeDamage(c.Log, forClient(err))
	}
	return info, snapshotDownload{&download{ctx: ctx, data: data, hold: hold}, c.Log}, nil
}

func (s *service) OpenValue(ctx context.Context, c logservice.Transfer, lsn fragment.LSN) (logservice.Value, io.ReadCloser, error) {
	hold, err := s.admit(ctx, c, downloader(ctx), lsn+1, bufferBytes)
	if err != nil {
		return logservice.Value{}, nil, err
	}
	value, data, err := s.library.OpenValue(ctx, c, lsn)
	if err != nil {
		hold.Release()
		return value, nil, forClient(err)
	}
	return value, &download{ctx: ctx, data: data, hold: hold}, nil
}

// uploader returns the owner of an upload. A quota can make that last for any time, and its buffer stays in use
// meanwhile. So all tokens with a quota share the part of one.
func uploader(ctx context.Context) listenerbudget.Owner {
	caller := auth.From(ctx)
	if caller.HasQuota() {
		return listenerbudget.Owner{Tenant: "?quota", Flow: caller.Tenant()}
	}
	return listenerbudget.Owner{Tenant: caller.Tenant(), Flow: "uploads"}
}

func downloader(ctx context.Context) listenerbudget.Owner {
	return listenerbudget.Owner{Tenant: auth.From(ctx).Tenant(), Flow: "downloads"}
}

// admit takes the memory of a transfer that relies on the entries before next.
func (s *service) admit(ctx context.Context, c logservice.Transfer, owner listenerbudget.Owner, next fragment.LSN, bytes int) (*listenerbudget.Hold, error) {
	if _, err := logcall.Resolve(ctx, s.logs, logcall.Target{ID: c.Log, Incarnation: c.Incarnation, Next: next}); err != nil {
		return nil, forClient(err)
	}
	waiting, cancel := context.WithTimeoutCause(ctx, admitWait, errFull)
	defer cancel()
	hold := s.buffers.HoldFor(owner, c.Client)
	return hold, hold.Take(waiting, bytes)
}

// forClient converts the errors that only a Go program or a node would know what to do with.
func forClient(err error) error {
	switch {
	case errors.Is(err, api.ErrUncertain):
		return err
	case errors.Is(err, wpd.ErrSnapshotGone), errors.Is(err, api.ErrMoved):
		return fmt.Errorf("%w: %v", api.ErrUnavailable, err)
	case errors.Is(err, wpd.ErrNoEntry):
		return fmt.Errorf("%w: %v", api.ErrNotFound, err)
	}
	return err
}

// upload charges a client's bytes to its quota. It fails once the caller may no longer append, also in the place
// of io.EOF. From there on the transfer runs to its end, so that its outcome is known.
type upload struct {
	ctx  context.Context
	log  fragment.LogID
	data io.Reader
}

func (u *upload) Read(p []byte) (int, error) {
	n, err := u.data.Read(p)
	if err != nil && err != io.EOF {
		return 0, err
	}
	caller := auth.From(u.ctx)
	if err := caller.Charge(u.ctx, n, u.log); err != nil {
		return 0, err
	}
	if err := caller.AllowID(u.ctx, auth.Append, u.log); err != nil {
		return 0, err
	}
	return n, err
}

// download continues a read through a take-over, because its client could only begin again.
type download struct {
	ctx  context.Context
	data io.ReadCloser
	hold *listenerbudget.Hold
}

func (d *download) Read(p []byte) (n int, err error) {
	began := time.Now()
	err = retries.Follow.Do(func(int) (err error) {
		n, err = d.data.Read(p)
		return err
	}, func(attempt int, err error) error {
		if time.Since(began) >= outageWait {
			return err
		}
		return retries.Follow.Sleep(d.ctx, attempt)
	})
	return n, forClient(err)
}

func (d *download) Close() error {
	defer d.hold.Release()
	return d.data.Close()
}

// snapshotDownload is a download of one of a log's snapshots.
type snapshotDownload struct {
	*download
	log fragment.LogID
}

func (d snapshotDownload) Read(p []byte) (int, error) {
	n, err := d.download.Read(p)
	return n, describeDamage(d.log, err)
}

// describeDamage converts the error of a damaged snapshot. gRPC sends only the cause of a loss, so that gets the whole
// text, with the snapshot and the remedy. The LSNs are left out: they are those of the snapshot's internal log.
func describeDamage(log fragment.LogID, err error) error {
	loss, ok := errors.AsType[*api.DataLossError](err)
	if !ok {
		return err
	}
	return damageError{&api.DataLossError{Log: log, Object: loss.Object, Err: errors.New(err.Error())}}
}

// damageError is a loss whose cause says everything.
type damageError struct{ loss *api.DataLossError }

func (e damageError) Error() string { return e.loss.Err.Error() }
func (e damageError) Unwrap() error { return e.loss }

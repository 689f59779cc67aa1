package wpd

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/limits/inflight"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

// NewTransfers is for a node's front ends, and may change with any release. All uploads together have at most
// inFlightBytes without an acknowledgement. The transfers ignore Transfer.Incarnation and Transfer.Client.
func NewTransfers(s logservice.Service, inFlightBytes int) logservice.Transfers {
	client := NewClient(s)
	client.budget = inflight.NewBudget(inFlightBytes, inFlightBytes/inflight.ReserveShare)
	return transfers{client: client, inFlight: inFlightBytes / 2}
}

// transfers implements logservice.Transfers. It differs from the methods of Writer and Log in that the producer
// and the generation belong to a remote client. Each call closes what it opens, so the client needs no Close.
type transfers struct {
	client   *Client
	inFlight int // of one upload, so that a log without a writer does not stop the others
}

func (t transfers) log(c logservice.Transfer) *Log {
	return newLog(t.client, cmp.Or(c.Name, fmt.Sprintf("#%d", c.Log)), c.Log)
}

func (t transfers) SaveSnapshot(ctx context.Context, c logservice.Transfer, u logservice.SnapshotUpload) (SnapshotInfo, error) {
	s := snapshotSave{log: t.log(c), inFlight: t.inFlight, request: api.SnapshotRequest{Generation: u.Generation}}
	return s.save(ctx, Before(u.Next), readFrom(u.Data), SnapshotOptions{Keep: u.Keep, Trim: u.Trim, Metadata: u.Metadata})
}

// OpenSnapshot pins at once. The node cannot tell how long its client takes to load what it has received.
func (t transfers) OpenSnapshot(ctx context.Context, c logservice.Transfer, id LogID) (SnapshotInfo, io.ReadCloser, error) {
	l := t.log(c)
	pin := func(x SnapshotInfo) {
		_ = l.pinSnapshot(ctx, x.ID) // the read goes on without a pin, as it must at a read-only instance
	}
	var s *Snapshot
	var err error
	if id == 0 {
		s, err = l.openNewestSnapshot(ctx, 0, pin)
	} else {
		s, err = l.openSnapshotByID(ctx, id, pin)
	}
	if s == nil {
		return SnapshotInfo{}, nil, err
	}
	return s.info, s, nil
}

// openSnapshotByID is openNewestSnapshot for one snapshot. Errors: ErrNotFound.
func (l *Log) openSnapshotByID(ctx context.Context, id LogID, chosen func(SnapshotInfo)) (*Snapshot, error) {
	all, err := l.KnownSnapshots(ctx)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(all, func(x SnapshotInfo) bool { return x.ID == id })
	if i < 0 {
		return nil, fmt.Errorf("snapshot %d of log %q: %w", id, l.name, ErrNotFound)
	}
	chosen(all[i])
	s := &Snapshot{info: all[i], ctx: ctx, log: l}
	if err := s.open(); err != nil {
		return nil, err
	}
	s.pin = startPin(l, id)
	return s, nil
}

func (t transfers) OpenValue(ctx context.Context, c logservice.Transfer, lsn LSN) (logservice.Value, io.ReadCloser, error) {
	v, err := t.log(c).OpenValue(ctx, lsn)
	if err != nil {
		return logservice.Value{}, nil, err
	}
	return logservice.Value{LSN: lsn, First: v.FirstLSN(), Bytes: v.Size(), Headers: v.Headers()}, v, nil
}

func (t transfers) AppendValue(ctx context.Context, c logservice.Transfer, u logservice.ValueUpload) (logservice.Value, error) {
	w, err := openWriter(ctx, t.log(c), writerOptions{linger: lingerAdaptive, inFlight: t.inFlight, generation: u.Generation})
	if err != nil {
		return logservice.Value{}, notStored(err)
	}
	defer func() {
		w.cancel()    // a chunk that is still in flight belongs to a value that has failed
		_ = w.Close() // it has no appends of AppendAsync to report on
	}()
	o := appendOptions{conditional: u.IfTail != 0, ifTail: u.IfTail}
	small, large, err := w.readValue(u.Data, u.Headers, o)
	if err != nil {
		return logservice.Value{}, err
	}
	if large != nil {
		return w.uploadLarge(ctx, large, u, o)
	}
	lsn, err := u.Append(ctx, fragment.Entry{Headers: u.Headers, Data: small}, u.IfTail)
	return logservice.Value{LSN: lsn, First: lsn, Bytes: int64(len(small)), Headers: u.Headers}, err
}

// uploadLarge is appendLarge for a writer that appends only the chunks.
func (w *Writer) uploadLarge(ctx context.Context, r io.Reader, u logservice.ValueUpload, o appendOptions) (logservice.Value, error) {
	if err := u.Check(ctx); err != nil {
		return logservice.Value{}, err
	}
	a, err := w.beginLarge(ctx, u.Headers, o, false)
	if err != nil {
		return logservice.Value{}, notStored(err)
	}
	err = a.sendChunks(ctx, r)
	if err == nil {
		err = a.awaitChunks(ctx)
	}
	if err != nil {
		a.end(ctx, 0, nil)
		return logservice.Value{}, notStored(err)
	}
	lsn, err := u.Append(ctx, fragment.Entry{Headers: a.finalEntry()[0].Headers}, a.finalOptions().ifTail)
	a.end(ctx, lsn, err)
	return logservice.Value{LSN: lsn, First: a.value.First, Bytes: a.value.Bytes, Headers: u.Headers}, err
}

package node

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"fmt"
	"sync"
	"time"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/doctor"
	"github.com/wpd-io/wpd/internal/telemetry"
	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/rpc/server"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
	"github.com/wpd-io/wpd/wal/api"
)

// What is taken on at most.
const (
	measureConcurrencyMax = 64
	measureObjectsMax     = 4096
	measureBytesMax       = 4 << 30
	// measureKeptMax and measureKeptObjectsMax bound what measurements of one
	// client keep in the bucket: several times what a bench of the largest usual
	// size makes, in bytes; and what can be removed within rpc.MeasuredRemoval,
	// if a removal takes 50 ms.
	measureKeptMax        = 16 << 30
	measureKeptObjectsMax = 64 << 10
)

// measurements are those of a node, of one client at a time.
type measurements struct {
	cfg                         *Config
	job                         *exclusiveJob
	stopping, draining, closing context.Context // as in Node

	store *blobstore.Bucket
	// scratch starts the keys of what this node makes: others of its cluster may
	// measure, too. It is no directory: on a file system, an empty one would stay.
	scratch string
	swept   chan struct{} // closed once store and scratch are set, and what an earlier life left is removed

	mu  sync.Mutex
	now *measuring // nil: there are none
}

// measuring is a server.Measuring.
type measuring struct {
	all     *measurements
	limit   *doctor.RawLimit
	kept    uint64 // bytes
	objects uint64 // that have them
	once    sync.Once
}

// MeasureRaw starts measuring the bucket's raw performance, bypassing the logs, by creating objects
// under a scratch prefix. The objects are kept until End is called or the node closes, because
// reused disk space is faster than the fresh space that a log writes to. Errors: api.ErrForbidden,
// *api.BusyError, api.ErrClosed.
func (n *Node) MeasureRaw(ctx context.Context) (server.Measuring, error) {
	if err := n.writable(); err != nil {
		return nil, err
	}
	if !n.cfg.AllowBench {
		return nil, fmt.Errorf("%w: this node does not allow measuring its bucket: start wpd serve with --allow-bench, or use wpd dev", api.ErrForbidden)
	}
	select {
	case <-n.measurements.swept:
	case <-ctx.Done():
		return nil, unavailable(ctx, ctx.Err())
	}
	m, err := n.measurements.begin()
	if err != nil {
		return nil, err
	}
	n.measurements.sweep(ctx) // what could not be removed when it should
	return m, nil
}

func (all *measurements) begin() (*measuring, error) {
	all.mu.Lock()
	defer all.mu.Unlock()
	switch {
	case all.stopping.Err() != nil:
		return nil, api.ErrClosed
	case all.now != nil:
		return nil, &api.BusyError{What: "the node is busy: another measurement of the bucket is running", RetryAfter: time.Second}
	}
	var id [8]byte
	_, _ = rand.Read(id[:]) // never fails
	// The background view does not hedge, so the figures are the store's own.
	all.now = &measuring{all: all, limit: doctor.NewRawLimit(all.store.Background(), all.scratch+hex.EncodeToString(id[:])+"-", 1)}
	return all.now, nil
}

// sweep removes what measurements have left.
func (all *measurements) sweep(ctx context.Context) {
	count, err := doctor.SweepScratch(ctx, all.store, all.scratch, measureConcurrencyMax)
	switch {
	case err != nil && ctx.Err() == nil:
		all.cfg.Logger.Warn("remove what an earlier measurement of the bucket left", "prefix", all.scratch, "err", err)
	case count > 0:
		all.cfg.Logger.Info("removed what an earlier measurement of the bucket left", "prefix", all.scratch, "objects", count)
	}
}

// open removes what the node's earlier lives have left. Measurements can begin after that.
func (all *measurements) open(store *blobstore.Bucket, identity string) {
	defer close(all.swept)
	all.store = store
	all.scratch = doctor.ScratchPrefix + identity + "-"
	if all.cfg.AllowBench {
		all.sweep(all.draining)
	}
}

// Measure implements server.Measuring. Errors: *api.LimitError, api.ErrInvalid,
// *api.BusyError, api.ErrUnavailable.
func (m *measuring) Measure(ctx context.Context, r *adminv1.MeasureRawRequest) (*adminv1.MeasureRawResponse, error) {
	if err := checkMeasure(r); err != nil {
		return nil, err
	}
	ctx, done, err := m.all.job.begin(ctx, "another measurement of the bucket is running")
	if err != nil {
		return nil, err
	}
	defer done()
	response := &adminv1.MeasureRawResponse{}
	bytes, objects := uint64(r.GetObjectBytes())*uint64(r.GetObjects()), uint64(r.GetObjects())
	if m.kept+bytes > measureKeptMax || m.objects+objects > measureKeptObjectsMax {
		if err := m.limit.Remove(ctx, measureConcurrencyMax); err != nil {
			return nil, unavailable(ctx, err)
		}
		response.RemovedBytes, m.kept, m.objects = m.kept, 0, 0
	}
	m.kept, m.objects = m.kept+bytes, m.objects+objects
	cpu := telemetry.ProcessCPU()
	x, err := m.limit.Run(ctx, doctor.RawRun{ObjectBytes: int(r.GetObjectBytes()), Concurrency: int(r.GetConcurrency()), Objects: int(r.GetObjects())})
	if err != nil {
		return nil, unavailable(ctx, err)
	}
	response.ElapsedMicros = uint64(x.Took.Microseconds())
	response.CpuMicros = uint64((telemetry.ProcessCPU() - cpu).Microseconds())
	response.CreateMicros = make([]uint64, len(x.Creates))
	for i, took := range x.Creates {
		response.CreateMicros[i] = uint64(took.Microseconds())
	}
	return response, nil
}

// End implements server.Measuring: it removes what was made. Idempotent; a
// second call waits for the first. A node that closes has a quarter of its time
// for it: the rest is for its logs.
func (m *measuring) End() {
	ctx, cancel := context.WithTimeout(m.all.closing, rpc.MeasuredRemoval)
	defer cancel()
	defer context.AfterFunc(m.all.draining, func() { time.AfterFunc(m.all.cfg.CloseTimeout/4, cancel) })()
	m.end(ctx)
}

func (m *measuring) end(ctx context.Context) {
	m.once.Do(func() {
		if err := m.limit.Remove(ctx, measureConcurrencyMax); err != nil {
			m.all.cfg.Logger.Warn("remove what was made to measure the bucket; the next measurement, or start, of the node does it",
				"prefix", m.all.scratch, "err", err)
		}
		m.all.mu.Lock()
		defer m.all.mu.Unlock()
		m.all.now = nil
	})
}

// close ends what there is when the node closes.
func (all *measurements) close(ctx context.Context) {
	all.mu.Lock()
	m := all.now
	all.mu.Unlock()
	if m != nil {
		m.end(ctx)
	}
}

func checkMeasure(r *adminv1.MeasureRawRequest) error {
	if r.GetObjectBytes() == 0 || r.GetConcurrency() == 0 || r.GetObjects() == 0 {
		return fmt.Errorf("%w: a measurement of nothing: object bytes, concurrency and objects must be at least 1", api.ErrInvalid)
	}
	for _, x := range []struct {
		what         string
		value, limit uint64
	}{
		{"bytes of an object to measure with", uint64(r.GetObjectBytes()), doctor.RawObjectBytesMax},
		{"creates at once", uint64(r.GetConcurrency()), measureConcurrencyMax},
		{"objects to measure with", uint64(r.GetObjects()), measureObjectsMax},
		{"bytes to measure with", uint64(r.GetObjectBytes()) * uint64(r.GetObjects()), measureBytesMax},
	} {
		if x.value > x.limit {
			return &api.LimitError{What: x.what, Limit: x.limit, Value: x.value}
		}
	}
	return nil
}

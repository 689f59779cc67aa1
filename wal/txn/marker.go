package txn

import (
	"cmp"
	"context"
	"encoding/binary"
	"io"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/wal/api"
)

// ID is the same in all logs of a transaction.
type ID struct {
	Producer int64
	Serial   uint64
}

// MarkerInfo is the data of a marker's entry; docs/internals/format/batches.md, "Transactions". Forks need it, and readers do not.
type MarkerInfo struct {
	ID
	Began fragment.Micros // in this log
	// The transactions of all later markers of the log begin at this LSN and time, or after them.
	Stable     fragment.LSN
	StableTime fragment.Micros
}

// Marker returns the batch that ends a transaction. All have the same length.
func (m MarkerInfo) Marker(first fragment.LSN, commit bool, g fragment.Generation) fragment.Batch {
	data := make([]byte, 0, 40)
	for _, n := range [...]uint64{uint64(m.Producer), m.Serial, uint64(m.Began), uint64(m.Stable), uint64(m.StableTime)} {
		data = binary.LittleEndian.AppendUint64(data, n)
	}
	return fragment.NewMarker(first, commit, g, data...)
}

// InfoOf returns zeros for a marker without data.
func InfoOf(b fragment.Batch) (m MarkerInfo, _ error) {
	entries, err := b.Entries()
	if err != nil {
		return m, err
	}
	if e, _ := entries.Next(); len(e.Data) > 0 {
		_, err = binary.Decode(e.Data, binary.LittleEndian, &m)
	}
	return m, cmp.Or(entries.Err(), err)
}

// Markers calls f for the markers among a log's LSNs [from, to), until it returns false. It goes on behind lost entries,
// and returns the first *api.DataLossError at the end.
func Markers(ctx context.Context, read func(context.Context, api.ReadRequest) (api.Stream, error), log fragment.LogID, from, to fragment.LSN,
	f func(fragment.Batch, MarkerInfo) bool,
) (loss error) {
	if from >= to {
		return nil
	}
	stream, err := read(ctx, api.ReadRequest{
		Log: log, From: api.FromLSN, Value: uint64(from), To: to, Level: api.Level{AtLeast: to - 1}, Uncommitted: true,
	})
	if err != nil {
		return err
	}
	defer stream.Close()
	for {
		c, err := stream.Next(ctx)
		switch {
		case err == io.EOF:
			return loss
		case errs.Has[*api.DataLossError](err):
			loss = cmp.Or(loss, err)
		case err != nil:
			return err
		}
		for _, b := range c.Batches {
			if !b.Marker() {
				continue
			}
			if info, err := InfoOf(b); err != nil || !f(b, info) {
				return cmp.Or(err, loss)
			}
		}
	}
}

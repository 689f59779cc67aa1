package txn

import (
	"context"
	"io"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/wal/api"
)

// Count reads a stream to its end and closes it. It returns the number of entries and the LSN after the last.
// It passes over losses, which the read that follows reports.
func Count(ctx context.Context, s api.Stream) (n uint64, end fragment.LSN, _ error) {
	defer s.Close()
	for {
		c, err := s.Next(ctx)
		switch {
		case err == io.EOF:
			return n, end, nil
		case err != nil && !errs.Has[*api.DataLossError](err):
			return 0, 0, err
		case c.Count() > 0:
			n += c.Count()
			end = c.To
		}
	}
}

// ReadFunc is logservice.Reads.Read.
type ReadFunc func(context.Context, api.ReadRequest) (api.Stream, error)

// AwaitEnded waits as the default level does for the transactions that are open in the LSNs [from, to) of a log.
// Errors: *api.OpenTransactionError, and those of read. A trim ends the wait.
func AwaitEnded(ctx context.Context, read ReadFunc, log fragment.LogID, from, to fragment.LSN) error {
	level := api.Level{AtLeast: to - 1, ByDefault: true}
	s, err := read(ctx, api.ReadRequest{Log: log, From: api.FromLSN, Value: uint64(from), To: to, Level: level})
	if err == nil {
		_, _, err = Count(ctx, s)
	}
	if errs.Has[*api.TrimmedError](err) {
		return nil
	}
	return err
}

// Resumed returns the level with which a read is opened again, so that it waits for the same transactions.
// tail is that of its first chunk.
func Resumed(r api.ReadRequest, tail fragment.LSN) api.Level {
	l := r.Level
	confirmed := l.Linearizable && tail > 0 && !api.MayEndBelowTail(r)
	if confirmed {
		return api.Level{AtLeast: tail - 1, ByDefault: l.ByDefault}
	}
	return api.Level{AtLeast: l.AtLeast, Linearizable: l.Linearizable, ByDefault: l.ByDefault}
}

// OpenIDs returns the ids of a log's open transactions, as far as they can be found out and the caller may see them.
type OpenIDs func(ctx context.Context, log fragment.LogID) []string

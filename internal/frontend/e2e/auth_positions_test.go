package e2e

import (
	"context"
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
)

// lastPosition returns next_lsn of a stream's last response.
func lastPosition[R interface{ GetNextLsn() uint64 }](t *testing.T, receive func() (R, error)) (next wpd.LSN) {
	for {
		response, err := receive()
		if err == io.EOF {
			return next
		}
		require.NoError(t, err)
		next = wpd.LSN(response.GetNextLsn())
	}
}

// positions reads the log to its end in every way, and returns where each reader stands.
func (p *plain) positions(tail wpd.LSN) map[string]wpd.LSN {
	t, all := p.t, make(map[string]wpd.LSN)
	linear := &logv1.Level{Linearizable: true}
	for name, request := range map[string]*logv1.ReadEntriesRequest{
		"ReadEntries":                   {Log: "a"},
		"linearizable ReadEntries":      {Log: "a", Level: linear},
		"ReadEntries with large values": {Log: "a", LargeValues: true},
		"ReadEntries that follows":      {Log: "a", Follow: true, ToLsn: uint64(tail)},
	} {
		stream, err := p.entries.ReadEntries(p.ctx, request)
		require.NoError(t, err)
		all[name] = lastPosition(t, stream.Recv)
	}
	filtered, err := logv1.NewFilterServiceClient(p.cc).FilterEntries(p.ctx, &logv1.FilterEntriesRequest{Log: "a", Where: "true", Level: linear})
	require.NoError(t, err)
	all["FilterEntries"] = lastPosition(t, filtered.Recv)

	for name, option := range map[string]wpd.ReadOption{
		"linearizable": wpd.Linearizable(), "filtered": wpd.Where("true"), "counting": wpd.CountOnly(), "following": wpd.Follow(), "values": wpd.LargeValues(),
	} {
		r, err := p.log.CursorReader(p.world.ctx, name, wpd.Earliest, option)
		require.NoError(t, err)
		ctx, cancel := context.WithTimeout(p.world.ctx, time.Second)
		for err == nil {
			_, err = r.Next(ctx)
		}
		cancel()
		all["Go reader, "+name] = r.Position()
		require.NoError(t, r.Commit(p.world.ctx))
		require.NoError(t, r.Close())
		cursor, err := p.log.Cursor(p.world.ctx, name)
		require.NoError(t, err)
		all["cursor, "+name] = cursor.Next
	}
	return all
}

func TestPositionsPassMarkersAndAbortedEntries(t *testing.T) {
	inPlain(t, func(t *testing.T, p *plain) {
		other := p.world.log("b")
		entries := []wpd.Entry{{Data: []byte("x")}, {Data: []byte("y")}}
		for _, aborts := range []bool{true, false, true} {
			before, err := p.log.Tail(p.world.ctx, wpd.Linearizable())
			require.NoError(t, err)
			parts := []wpd.Part{{Log: p.log, Entries: entries}, {Log: other, Entries: entries}}
			if aborts {
				parts[1].Entries = []wpd.Entry{{Data: make([]byte, 2<<20)}} // too large for the log
			}
			_, err = p.Client().AppendAtomic(p.world.ctx, wpd.Atomic{Parts: parts})
			require.Equal(t, aborts, err != nil, err)
			time.Sleep(5 * time.Second) // every node learns of the marker
			tail, err := p.log.Tail(p.world.ctx, wpd.Linearizable())
			require.NoError(t, err)
			require.Equal(t, before+3, tail, "the entries and the marker")
			for reader, position := range p.positions(tail) {
				assert.Equal(t, tail, position, reader)
			}
		}
		next := uint64(p.positions(10)["ReadEntries"])
		p.stores(next, &logv1.AppendEntriesRequest{Entries: texts("z"), IfTail: next})
	})
}

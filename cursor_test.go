package wpd_test

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

// oneCursor adds a single cursor to a model.
type oneCursor struct {
	*model
	next fragment.LSN
}

func (c *oneCursor) OpenCursor(context.Context, fragment.LogID, string, api.CursorStart) (api.Cursor, error) {
	return api.Cursor{Next: c.next}, nil
}

func (c *oneCursor) CommitCursor(_ context.Context, r logservice.Commit) (api.Cursor, error) {
	c.next = max(c.next, r.Next)
	return api.Cursor{Next: c.next}, nil
}

func TestCommitStopsAtALoss(t *testing.T) {
	lose := func(w *world) { w.lost[4] = true }
	damage := func(w *world) {
		b := w.logs[1].batches[1].Bytes()
		b[len(b)-1] ^= 1
	}
	for name, test := range map[string]struct {
		harm func(*world)
		opt  wpd.ReadOption
		want wpd.LSN
	}{
		"lost":      {lose, wpd.Limit(0), 4},
		"damaged":   {damage, wpd.Limit(0), 4},
		"malformed": {malformSecondEntry, wpd.Limit(0), 5},
		"filtered":  {lose, wpd.Where("lsn == 1"), 4},
		"skipped":   {lose, wpd.SkipLost(), 9},
	} {
		t.Run(name, func(t *testing.T) {
			inWorldOf(t, "embedded", func(t *testing.T, w *world) {
				w.fill(wpd.CodecNone, 3, 3, 2) // LSNs 1-3, 4-6, 7-8
				test.harm(w)
				cursor := &oneCursor{model: w.model, next: 1}
				client := wpd.NewClient(cursor)
				defer func() { require.NoError(t, client.Close()) }()
				log, err := client.Log(t.Context(), "log")
				require.NoError(t, err)
				r, err := log.CursorReader(t.Context(), "c", wpd.Earliest, test.opt)
				require.NoError(t, err)
				defer r.Close()
				var losses []error
				for !errors.Is(err, io.EOF) {
					if _, err = r.NextBatch(t.Context()); err != nil && !errors.Is(err, io.EOF) {
						require.ErrorAs(t, err, new(*wpd.DataLossError))
						losses = append(losses, err)
					}
				}
				require.Len(t, losses, 1)
				if err := r.Commit(t.Context()); test.want == r.Position() {
					require.NoError(t, err)
				} else {
					require.ErrorIs(t, err, losses[0])
				}
				require.Equal(t, test.want, cursor.next)
				require.NoError(t, r.CommitTo(t.Context(), test.want))
			})
		})
	}
}

// malformSecondEntry makes the length of LSN 5 too large, under checksums that are right.
func malformSecondEntry(w *world) {
	const prefixLen, offPayloadSum, offCount, entryLen = 16, 16, 56, 2 // as docs/internals/format.md has them
	batch := w.logs[1].batches[1]
	b := batch.Bytes()
	headerLen := len(b) - batch.RawLen()
	b[headerLen+entryLen] = 100
	binary.LittleEndian.PutUint32(b[offPayloadSum:], fragment.Checksum(b[headerLen:], b[:prefixLen], b[offCount:headerLen]))
	batch.Stamp(fragment.Stamp{Log: 1, From: batch.From(), Time: batch.Time()})
	require.NoError(w.t, batch.Verify(1))
}

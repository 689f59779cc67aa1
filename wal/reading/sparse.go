package reading

import (
	"context"
	"errors"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/security/keys"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/base"
	"github.com/wpd-io/wpd/wal/encryption"
	"github.com/wpd-io/wpd/wal/visibility"
)

// An import stores sparse batches among the dense ones of a slice. A reader gets each as it gets a block of a base:
// alone in its chunk, and cut to the range that it has asked for.

// fromSparse fills a chunk with the part of a stored sparse batch from st.next up to end.
func (st *stream) fromSparse(ctx context.Context, chunk api.Chunk, stored fragment.Batch, end fragment.LSN) (api.Chunk, error) {
	if st.onlySkips() {
		st.ended = true
		return api.Chunk{}, nil
	}
	if err := st.fill(ctx, &chunk, []fragment.Batch{stored}, stored.Len()); err != nil {
		return api.Chunk{}, err
	}
	whole := chunk.Batches[0]
	end = min(end, whole.To())
	// A part gets checksums of its own, which must not vouch for damaged memory.
	if err := whole.Verify(st.l.id); err != nil {
		return api.Chunk{}, st.lose(end, "(a batch in memory)", err)
	}
	b, err := base.Clip(ctx, whole, st.next, api.ReadRequest{Log: st.l.id, To: end, Until: st.r.Until, Limit: st.left})
	if err != nil {
		return api.Chunk{}, err
	}
	if b.Len() == 0 {
		st.ended = true
		return api.Chunk{}, nil
	}
	if b.Count() == 0 && b.Time() != whole.Time() { // retention and cleaning go by the time of a gap
		b.Stamp(fragment.Stamp{Log: st.l.id, From: b.From(), Time: whole.Time()})
	}
	chunk.Batches, chunk.To = []fragment.Batch{b}, b.To()
	st.advance(chunk)
	return chunk, nil
}

// sparseAtTime returns the LSN after the last entry of a stored sparse batch that was appended before t. The batch's
// first entry is earlier than t, and its last is not.
func (s *Service) sparseAtTime(ctx context.Context, l *Log, stored fragment.Batch, from origin, t fragment.Micros) (lsn fragment.LSN, _ error) {
	b := stored
	if !from.key.IsZero() {
		key, err := s.cfg.Keys.Get(ctx, l.id, l.name, from.key)
		if err != nil {
			return 0, err
		}
		b, err = visibility.Decrypt(new(fragment.Decrypter), nil, stored, from.log, key)
		if errors.Is(err, keys.ErrMissing) {
			return 0, encryption.Error(l.name, err)
		}
		if err != nil {
			return stored.From(), nil // a read from there reports the loss
		}
	}
	lsn = b.From()
	err := base.Walk(ctx, b, func(at fragment.LSN, appended fragment.Micros, _ fragment.Entry) bool {
		if appended < t {
			lsn = at + 1
		}
		return appended < t
	})
	return lsn, err
}

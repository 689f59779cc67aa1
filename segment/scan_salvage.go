package segment

import (
	"context"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
)

// Salvaged holds the batches that were found in an object whose directory can't be read.
type Salvaged struct {
	// Batches holds each attachment's batches in LSN order. Each batch is intact, and belongs to its log and to this
	// chain. Batches between them may be missing.
	Batches map[fragment.Attachment][]fragment.Batch
	// Complete says that the object's body holds nothing but these batches:
	// nothing of it is lost.
	Complete bool
}

// Salvage looks for intact batches in object n of a chain, whose directory can't be read. logOf maps an attachment to
// its log. A batch counts only if its checksums match that log and its stamp matches this chain. Errors:
// fs.ErrNotExist; the store's.
func Salvage(ctx context.Context, store Store, e fragment.Epoch, n uint64, logOf func(fragment.Attachment) (fragment.LogID, bool)) (Salvaged, error) {
	key := fragment.ChainKey(e, n)
	b, _, err := store.ReadRange(ctx, key, 0, fragment.ObjectBytesMax+1)
	if err != nil {
		return Salvaged{}, errs.Object("read", key, err)
	}
	s := Salvaged{Batches: make(map[fragment.Attachment][]fragment.Batch)}
	end, known := bodyEnd(b)
	at := min(fragment.HeadLen, len(b))
	whole := true
	for at < end {
		batch, _, err := fragment.SplitBatch(b[at:end])
		if err == nil && s.take(batch, e, logOf) {
			at += batch.Len()
			continue
		}
		whole = false
		skip := fragment.FindBatch(b[at+1 : end])
		if skip < 0 {
			break
		}
		at += 1 + skip
	}
	s.Complete = known && whole
	return s, nil
}

func (s *Salvaged) take(b fragment.Batch, e fragment.Epoch, logOf func(fragment.Attachment) (fragment.LogID, bool)) bool {
	a := b.Attachment()
	log, ok := logOf(a)
	if !ok || b.Epoch() != e || b.Verify(log) != nil {
		return false
	}
	if have := s.Batches[a]; len(have) > 0 && have[len(have)-1].To() > b.From() {
		return false
	}
	s.Batches[a] = append(s.Batches[a], b)
	return true
}

// bodyEnd is where the batches of an object end, and whether that is known.
func bodyEnd(b []byte) (int, bool) {
	if h, err := fragment.DecodeHead(b); err == nil {
		offset, _ := h.Directory()
		return min(offset, len(b)), offset <= len(b)
	}
	if f, ok := fragment.ReadFooter(b); ok && f.DirOffset >= fragment.HeadLen && f.DirOffset <= uint64(len(b)) {
		return int(f.DirOffset), true
	}
	return len(b), false
}

package indexstore

import (
	"context"
	"fmt"
	"slices"
	"sort"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/segment/checked"
)

// requestsAtOnce bounds the parts that are written or read at the same time for one index.
const requestsAtOnce = 32

// Writer stores the parts of an index. The caller then stores the object that it returns.
type Writer struct {
	Cluster fragment.ClusterID
	Epoch   fragment.Epoch
	Job     fragment.Job // of a compaction; zero otherwise
	// Create stores an object. Several calls run at once, unless Serial is set.
	Create func(ctx context.Context, key string, data ...[]byte) error
	Serial bool
}

// Write stores x. before are the state parts of the chain's last cut, if it has any. Those whose
// logs have the same states in x are not stored again.
func (w Writer) Write(ctx context.Context, x *fragment.Index, before []Part) (Index, fragment.Object, error) {
	if !exceeds(x, Limits.Whole) {
		if o := w.encode(x); o.Size <= Limits.Whole {
			return Index{Whole: x}, o, nil
		}
	}
	return w.split(ctx, x, func(u *upload) []Part { return u.states(producersOf(x.States), before) })
}

// WriteRows stores the rows and ends of x, which ends where the index with the state parts states does.
// Without any such part it is Write, and x must then have the producers.
func (w Writer) WriteRows(ctx context.Context, x *fragment.Index, states []Part) (Index, fragment.Object, error) {
	if len(states) == 0 {
		return w.Write(ctx, x, nil)
	}
	return w.split(ctx, x, func(*upload) []Part { return states })
}

func (w Writer) encode(x *fragment.Index) fragment.Object {
	return Encode(w.Cluster, w.Epoch, x)
}

// Encode returns an index or a block as one object, however large.
func Encode(cluster fragment.ClusterID, e fragment.Epoch, x *fragment.Index) fragment.Object {
	return fragment.Encode(fragment.Head{Kind: fragment.KindIndex, Epoch: e, N: x.To, Cluster: cluster}, &fragment.Directory{Index: x})
}

func (w Writer) split(ctx context.Context, x *fragment.Index, states func(*upload) []Part) (Index, fragment.Object, error) {
	u := &upload{Writer: w, to: x.To}
	u.creates, u.ctx = errgroup.WithContext(ctx)
	u.creates.SetLimit(requestsAtOnce)
	if w.Serial {
		u.creates.SetLimit(1)
	}
	r := &Root{Cluster: w.Cluster, Epoch: w.Epoch, From: x.From, To: x.To, Compacted: x.Compacted}
	r.Rows = u.rows(x)
	r.States = states(u)
	if err := u.creates.Wait(); err != nil {
		return Index{}, fragment.Object{}, err
	}
	o := r.Encode()
	if o.Size > fragment.ObjectBytesMax {
		return Index{}, fragment.Object{}, tooLarge(fmt.Sprintf("the root of objects [%d, %d)", x.From, x.To), w.Epoch, o.Size)
	}
	return Index{Root: r}, o, nil
}

func tooLarge(what string, e fragment.Epoch, size int) error {
	return fmt.Errorf("%s of chain %d has %d bytes, an object has at most %d", what, uint64(e), size, fragment.ObjectBytesMax)
}

// upload encodes the parts of one index, and stores them while it encodes the next.
type upload struct {
	Writer
	to      uint64
	ctx     context.Context
	creates *errgroup.Group
}

// encodedBlock is a block that has no place in a part yet.
type encodedBlock struct {
	first Position
	fragment.Object
}

func (u *upload) rows(x *fragment.Index) []Part {
	var blocks []encodedBlock
	for _, b := range rowBlocks(x, Limits.Block) {
		blocks = append(blocks, encodedBlock{b.first, u.encode(b.index)})
	}
	return u.storeAll(blocks, Limits.RowPart)
}

// states stores the states in the ranges of logs that the earlier parts have, so that a change stays
// within its part. As in a B-tree, a part that grows too large is split into parts of half the limit.
func (u *upload) states(states []fragment.LogState, before []Part) (parts []Part) {
	for i := 0; len(states) > 0; i++ {
		n := len(states)
		if i+1 < len(before) {
			next := before[i+1].Blocks[0].First.Log
			n = sort.Search(len(states), func(j int) bool { return states[j].Log >= next })
		}
		var blocks []encodedBlock
		size := 0
		for first, x := range stateBlocks(states[:n], Limits.Block) {
			b := encodedBlock{first, u.encode(x)}
			blocks = append(blocks, b)
			size += b.Size
		}
		states = states[n:]
		switch {
		case i < len(before) && size == before[i].Size() && checked.DigestOf(bytesOf(blocks)...) == before[i].ID.Digest:
			parts = append(parts, before[i])
		case size > Limits.StatePart:
			parts = append(parts, u.storeAll(blocks, Limits.StatePart/2)...)
		default:
			parts = append(parts, u.storeAll(blocks, Limits.StatePart)...)
		}
	}
	return parts
}

func bytesOf(blocks []encodedBlock) (data [][]byte) {
	for _, b := range blocks {
		data = append(data, b.Parts...)
	}
	return data
}

// storeAll stores blocks in parts of at most limit bytes. A larger block gets a part of its own.
func (u *upload) storeAll(blocks []encodedBlock, limit int) (parts []Part) {
	for len(blocks) > 0 {
		n, size := 1, blocks[0].Size
		for n < len(blocks) && size+blocks[n].Size <= limit {
			size += blocks[n].Size
			n++
		}
		parts = append(parts, u.store(blocks[:n]))
		blocks = blocks[n:]
	}
	return parts
}

func (u *upload) store(blocks []encodedBlock) Part {
	data := slices.Concat(bytesOf(blocks)...)
	p := Part{ID: checked.PartID{To: u.to, Job: u.Job, Digest: checked.DigestOf(data)}}
	offset := 0
	for _, b := range blocks {
		p.Blocks = append(p.Blocks, Block{First: b.first, Offset: uint32(offset), Length: uint32(b.Size), Checksum: fragment.Checksum(b.Parts...)})
		offset += b.Size
	}
	for _, key := range p.ID.Keys(u.Epoch) {
		u.creates.Go(func() error {
			if len(data) > fragment.ObjectBytesMax {
				return tooLarge(fmt.Sprintf("the state of log %d", p.Blocks[0].First.Log), u.Epoch, len(data))
			}
			if err := u.ctx.Err(); err != nil {
				return err
			}
			if err := u.Create(u.ctx, key, data); err != nil {
				return fmt.Errorf("create index part %s: %w", key, err)
			}
			return nil
		})
	}
	return p
}

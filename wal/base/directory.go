package base

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"sort"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/wal/api"
)

const (
	directoryVersion = 1
	blockFields      = 7
	markFields       = 2
)

// Directory describes a base. It is not changed once it is shared.
type Directory struct {
	Blocks []Block // they cover the base's range
	Marks  []Mark  // ascending
}

// Block describes a block, or in a rebuilt directory a lost range.
type Block struct {
	Piece            fragment.LSN // its first, in the base's log
	From, To         fragment.LSN
	Entries, Bytes   uint32          // 0 if it is lost
	TimeMin, TimeMax fragment.Micros // append times
	Timestamp        int64           // the largest that a Kafka consumer gets
}

// Mark says when the tombstones from the mark before it up to To first entered a base.
// Those after the last mark did with this base. A first mark that ends just after Base.Dropped has no
// tombstones left, and may have the earlier time at which that one was appended.
type Mark struct {
	To   fragment.LSN
	Time fragment.Micros
}

func (b *Block) add(t fragment.Micros, e fragment.Entry) {
	if b.Entries == 0 {
		b.TimeMin = t
		b.Timestamp = math.MinInt64
	}
	b.Entries++
	b.TimeMax = t
	b.Timestamp = max(b.Timestamp, e.Timestamp(t))
}

// Row presents the block as a slice, for code that measures or searches a log by its index. It locates nothing.
func (b Block) Row() fragment.Row {
	row := fragment.Row{First: b.From, Count: uint64(b.To - b.From), Length: b.Bytes, TimeMin: b.TimeMin, TimeMax: b.TimeMax, Lost: b.Entries == 0}
	if !row.Lost {
		row.RecordTime = fragment.BoundAt(b.Timestamp)
	}
	return row
}

// From returns the blocks from the one that covers lsn on.
func (d *Directory) From(lsn fragment.LSN) []Block {
	return d.Blocks[sort.Search(len(d.Blocks), func(i int) bool { return d.Blocks[i].To > lsn }):]
}

// DroppedBy returns a time after which no tombstone was appended that the base has dropped.
func (d *Directory) DroppedBy(b *fragment.Base) fragment.Micros {
	for _, m := range d.Marks {
		if m.To > b.Dropped {
			return m.Time
		}
	}
	return b.Time
}

func (d *Directory) encode() (out []byte) {
	put := func(numbers ...int64) {
		for _, n := range numbers {
			out = binary.AppendVarint(out, n)
		}
	}
	put(directoryVersion, int64(len(d.Blocks)))
	for _, b := range d.Blocks {
		put(int64(b.Piece), int64(b.To), int64(b.Entries), int64(b.Bytes), int64(b.TimeMin), int64(b.TimeMax), b.Timestamp)
	}
	for _, m := range d.Marks {
		put(int64(m.To), int64(m.Time))
	}
	return out
}

var errDirectory = fmt.Errorf("the directory of the base is missing or malformed: %w", fragment.ErrCorrupt)

func decodeDirectory(data []byte, of *fragment.Base) (*Directory, error) {
	var all []int64
	for len(data) > 0 {
		v, n := binary.Varint(data)
		if n <= 0 {
			return nil, errDirectory
		}
		all = append(all, v)
		data = data[n:]
	}
	if len(all) < 2 || all[0] != directoryVersion || all[1] < 1 || all[1] > int64(len(all)-2)/blockFields {
		return nil, errDirectory
	}
	d := &Directory{}
	last := Block{To: of.From}
	marks := 2 + all[1]*blockFields // where they begin
	for f := range slices.Chunk(all[2:marks], blockFields) {
		b := Block{fragment.LSN(f[0]), last.To, fragment.LSN(f[1]), uint32(f[2]), uint32(f[3]), fragment.Micros(f[4]), fragment.Micros(f[5]), f[6]}
		if b.Piece <= last.Piece || b.To <= b.From || b.Entries == 0 {
			return nil, errDirectory
		}
		d.Blocks = append(d.Blocks, b)
		last = b
	}
	for f := range slices.Chunk(all[marks:], markFields) {
		if n := len(d.Marks); len(f) < markFields || n > 0 && fragment.LSN(f[0]) <= d.Marks[n-1].To {
			return nil, errDirectory
		}
		d.Marks = append(d.Marks, Mark{fragment.LSN(f[0]), fragment.Micros(f[1])})
	}
	if last.To != of.To || last.Piece >= of.Directory {
		return nil, errDirectory
	}
	return d, nil
}

// ReadDirectory returns the directory. If that is lost, it is rebuilt from the blocks. It then has
// no marks, so tombstones stay longer.
func (b *Base) ReadDirectory(ctx context.Context) (*Directory, error) {
	kept := cmp.Or(b.SharedDirectory, &b.directory)
	if d := kept.Load(); d != nil {
		return d, nil
	}
	d, err := b.storedDirectory(ctx)
	if err == errDirectory || errs.Has[*api.DataLossError](err) {
		d, err = b.RebuildDirectory(ctx)
	}
	if err == nil {
		kept.Store(d)
	}
	return d, err
}

// RebuildDirectory describes the blocks without the stored directory.
func (b *Base) RebuildDirectory(ctx context.Context) (*Directory, error) {
	return b.scan(ctx, b.Log, func(*api.DataLossError) {}) // it has them as lost blocks
}

func (b *Base) storedDirectory(ctx context.Context) (*Directory, error) {
	pieces, err := b.Open(ctx, b.Directory, b.Tail)
	if err != nil {
		return nil, err
	}
	defer pieces.Close()
	data, err := (&joiner{pieces: pieces}).join(ctx)
	if err != nil && err != io.EOF {
		return nil, err
	}
	return decodeDirectory(data, &b.Base)
}

// scan describes the blocks by reading all their entries.
func (b *Base) scan(ctx context.Context, log fragment.LogID, lost func(*api.DataLossError)) (*Directory, error) {
	r, err := b.Read(ctx, log, b.From)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	d := &Directory{}
	for lsn := b.From; lsn < b.To; lsn = d.Blocks[len(d.Blocks)-1].To {
		x := Block{Piece: r.next, From: lsn}
		batch, err := r.Block(ctx, lsn)
		if err == nil {
			x = Block{Piece: r.at, From: batch.From(), To: batch.To(), Bytes: uint32(batch.Len())}
			err = Walk(ctx, batch, func(_ fragment.LSN, t fragment.Micros, e fragment.Entry) bool {
				x.add(t, e)
				return true
			})
		}
		if loss, ok := errors.AsType[*api.DataLossError](err); ok {
			x.To = loss.To
			lost(loss)
		} else if err != nil {
			return nil, err
		}
		d.Blocks = append(d.Blocks, x)
	}
	return d, nil
}

// Check reads the whole base of a log, and returns the ranges that are lost, with the number of their
// entries. If there are none, it compares blocks, directory and metadata.
// An error that matches fragment.ErrCorrupt says that they disagree.
func (b *Base) Check(ctx context.Context, log fragment.LogID) (lost []*api.DataLossError, entries uint64, _ error) {
	found, err := b.scan(ctx, log, func(loss *api.DataLossError) { lost = append(lost, loss) })
	if err != nil {
		return nil, 0, err
	}
	if len(lost) > 0 {
		left, _ := found.sums()
		return lost, b.Entries - min(left, b.Entries), nil
	}
	return nil, 0, b.compare(ctx, found)
}

func (b *Base) compare(ctx context.Context, found *Directory) error {
	stored, err := b.storedDirectory(ctx)
	if errs.Has[*api.DataLossError](err) {
		return errDirectory
	} else if err != nil {
		return err
	}
	if entries, bytes := found.sums(); entries != b.Entries || bytes != b.Bytes || !slices.Equal(found.Blocks, stored.Blocks) {
		return fmt.Errorf("the base has %d entries in %d blocks, which differ from its directory of %d blocks or the metadata's %d entries: %w",
			entries, len(found.Blocks), len(stored.Blocks), b.Entries, fragment.ErrCorrupt)
	}
	return nil
}

// Entries returns how many the blocks have.
func (d *Directory) Entries() uint64 {
	entries, _ := d.sums()
	return entries
}

func (d *Directory) sums() (entries, bytes uint64) {
	for _, b := range d.Blocks {
		entries += uint64(b.Entries)
		bytes += uint64(b.Bytes)
	}
	return entries, bytes
}

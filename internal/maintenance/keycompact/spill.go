package keycompact

import (
	"bufio"
	"cmp"
	"container/heap"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"os"
	"slices"

	"github.com/wpd-io/wpd/internal/maintenance/compaction"
)

const (
	// spillBytes is the size of a write of the scratch file, and the largest size of a read.
	spillBytes = 4096 * slotBytes
	// mergeBytes is what the readers of all sections buffer together. The scan's buffers are free by then.
	mergeBytes = bufferBytesMax / 2
)

var le = binary.LittleEndian

// spill is an external merge sort of slots. Each full key map becomes a sorted section of a scratch file.
type spill struct {
	scratch func() (dir string, bytes int64)

	file       *os.File // nil before the first section
	size, room int64
	ends       []int64 // of the sections
}

// compareSlots orders by key, and then by entry. It begins with lo, by which a key map is nearly sorted.
func compareSlots(a, b slot) int {
	if a.lo != b.lo {
		return cmp.Compare(a.lo, b.lo)
	}
	return cmp.Or(cmp.Compare(a.hi, b.hi), cmp.Compare(a.after, b.after))
}

// add moves the slots of m into a new section. Errors: errFull if there is no room for it.
func (s *spill) add(m *keyMap) (err error) {
	var dir string
	if s.file == nil {
		if dir, s.room = s.scratch(); dir == "" {
			return errFull
		}
	}
	bytes := int64(m.used) * slotBytes
	if s.size+bytes > s.room {
		return errFull
	}
	if s.file == nil {
		if s.file, err = compaction.ScratchFile(dir); err != nil {
			return err
		}
	}
	used := slices.DeleteFunc(m.slots, func(x slot) bool { return x.after == 0 })
	slices.SortFunc(used, compareSlots)
	w := bufio.NewWriterSize(s.file, spillBytes)
	for _, x := range used {
		b := le.AppendUint64(w.AvailableBuffer(), x.hi)
		b = le.AppendUint64(b, x.lo)
		b = le.AppendUint64(b, x.after)
		if _, err := w.Write(b); err != nil {
			return fmt.Errorf("write the scratch file: %w", err)
		}
	}
	if err := w.Flush(); err != nil {
		return fmt.Errorf("write the scratch file: %w", err)
	}
	s.size += bytes
	s.ends = append(s.ends, s.size)
	m.reset()
	return nil
}

// merge adds the entries to replaced whose key is in a later section too. It reads the file once.
func (s *spill) merge(ctx context.Context, replaced bitmap) error {
	var all sections
	var from int64
	for _, end := range s.ends {
		r := bufio.NewReaderSize(io.NewSectionReader(s.file, from, end-from), min(max(mergeBytes/len(s.ends), 4096), spillBytes))
		x := &section{r: r, left: (end - from) / slotBytes}
		if err := x.advance(); err != nil {
			return err
		}
		all = append(all, x)
		from = end
	}
	heap.Init(&all)
	var last slot
	for len(all) > 0 && ctx.Err() == nil {
		x := all[0]
		if last.after != 0 && last.hi == x.head.hi && last.lo == x.head.lo {
			replaced.add(last.after - 1)
		}
		last = x.head
		if x.left == 0 {
			heap.Pop(&all)
			continue
		}
		if err := x.advance(); err != nil {
			return err
		}
		heap.Fix(&all, 0)
	}
	return context.Cause(ctx)
}

func (s *spill) close() error {
	if s.file == nil {
		return nil
	}
	return s.file.Close()
}

// section reads one section, which is never empty.
type section struct {
	r    *bufio.Reader
	head slot
	left int64 // slots after head
}

func (x *section) advance() error {
	b, err := x.r.Peek(slotBytes)
	if err != nil {
		return fmt.Errorf("read the scratch file: %w", err)
	}
	x.head = slot{le.Uint64(b), le.Uint64(b[8:]), le.Uint64(b[16:])}
	x.left--
	_, err = x.r.Discard(slotBytes)
	return err
}

// sections is a heap, by head.
type sections []*section

func (h sections) Len() int           { return len(h) }
func (h sections) Less(i, j int) bool { return compareSlots(h[i].head, h[j].head) < 0 }
func (h sections) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h *sections) Push(x any)        { *h = append(*h, x.(*section)) }

func (h *sections) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}

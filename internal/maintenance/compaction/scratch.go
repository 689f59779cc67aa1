package compaction

import (
	"errors"
	"fmt"
	"io"
	"os"
)

const (
	// memoryBytesMax is what a job copies without a file if the disk has no space to spare.
	// Any one object fits.
	memoryBytesMax = 16 << 20
	// fileBytesMin is from which size on a job uses a file if it can.
	fileBytesMin = 1 << 20
	// scratchBytesMax bounds what one job copies.
	scratchBytesMax = 1 << 30
)

// scratch holds the batches of a job between reading, which goes object by object, and
// writing, which goes log by log. Writes to different ranges may run at the same time.
type scratch interface {
	io.ReaderAt
	io.WriterAt
	io.Closer
}

// scratchSpace returns where the next job may put a file ("": nowhere), and how much it may copy.
func (c *Compactor) scratchSpace() (dir string, bytes int64) {
	if c.cfg.Scratch != nil {
		dir, bytes = c.cfg.Scratch()
	}
	if bytes < memoryBytesMax {
		return "", memoryBytesMax
	}
	return dir, min(bytes, scratchBytesMax)
}

func newScratch(dir string, size int64) (scratch, error) {
	if dir == "" || size < fileBytesMin {
		return make(memory, size), nil
	}
	return ScratchFile(dir)
}

// ScratchFile creates a temporary file in a directory.
func ScratchFile(dir string) (*os.File, error) {
	f, err := os.CreateTemp(dir, ".compaction-*")
	if err != nil {
		return nil, fmt.Errorf("create a scratch file: %w", err)
	}
	// Without a name, the file is gone however the process ends.
	if err := os.Remove(f.Name()); err != nil {
		return nil, errors.Join(fmt.Errorf("unlink the scratch file: %w", err), f.Close())
	}
	return f, nil
}

// memory is a scratch space of fixed size. Callers stay within it.
type memory []byte

func (m memory) ReadAt(b []byte, at int64) (int, error)  { return copy(b, m[at:]), nil }
func (m memory) WriteAt(b []byte, at int64) (int, error) { return copy(m[at:], b), nil }
func (m memory) Close() error                            { return nil }

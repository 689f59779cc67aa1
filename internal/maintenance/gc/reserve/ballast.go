package reserve

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"sync"
	"syscall"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/localdisk"
)

const (
	// bytesMax holds a fragment, the checkpoints and a small compaction or cleaning. A node takes a
	// quarter of a small disk, or up to half for bytesEnough: without space for a whole fragment, the
	// last cut of a chain could never be freed.
	bytesMax    = 32 << 20
	bytesEnough = fragment.FragmentBytes + 4<<20
	// bytesMin is what a node holds while more than lowBytes are free. It is for a disk that
	// another program fills between two creates.
	bytesMin = 4 << 20
	lowBytes = 256 << 20
	// slackBytes is what a file system may need beyond an object's size, for directories and inodes.
	slackBytes = 1 << 20
	chunkBytes = 256 << 10
)

// ballast is the file that holds the reserve. It usually has no name, so its space returns when the
// process ends, and copies of the bucket do not include it. See keep for the exception.
type ballast struct {
	dir    string
	shared bool  // see Store.Outlasts
	leaves int64 // the most that it leaves to a data directory on its disk
	log    *slog.Logger

	mu         sync.Mutex
	file       *os.File
	named      bool
	size, want int64
	off        bool // closed, or it cannot be kept
}

// fill brings the reserve to its size. It fails only for lack of space.
func (b *ballast) fill() error {
	free, _ := b.free()
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.fillLocked(free)
}

// free is 0 if the system does not tell, so that the whole reserve is held.
func (b *ballast) free() (bytes int64, known bool) {
	free, err := localdisk.Free(b.dir)
	return int64(min(free, math.MaxInt64/2)), err == nil
}

// lacks reports whether less than so many bytes are known to be free.
func (b *ballast) lacks(bytes int64) bool {
	free, known := b.free()
	b.mu.Lock()
	defer b.mu.Unlock()
	return known && b.size > 0 && free < bytes
}

// check is fill, and also fails if nothing is left beside the reserve.
func (b *ballast) check() error {
	if err := b.fill(); err != nil {
		return err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if free, known := b.free(); known && free == 0 && b.size > 0 {
		return b.short(syscall.ENOSPC)
	}
	return nil
}

func (b *ballast) short(err error) error {
	return fmt.Errorf("the last %d MiB are kept for garbage collection: %w", b.want>>20, err)
}

func (b *ballast) fillLocked(free int64) error {
	if b.off {
		return nil
	}
	err := b.grow(free)
	if noSpace(err) {
		return b.short(syscall.ENOSPC) // err names a file that no operator can find
	}
	if err != nil {
		b.off = true
		b.log.Warn("no space is reserved for garbage collection: a full disk may need space freed by hand", "dir", b.dir, "err", err)
	}
	return nil
}

func (b *ballast) grow(free int64) error {
	if b.want == 0 {
		total, err := localdisk.Size(b.dir)
		if err != nil {
			return err
		}
		b.want = int64(min(max(total/4, bytesEnough), total/2, bytesMax))
		b.takeOver(free)
	}
	want := b.want
	if free > lowBytes {
		want = min(want, bytesMin)
	} else {
		b.keep(free)
	}
	if b.size >= want {
		return nil
	}
	if err := b.open(); err != nil {
		return err
	}
	random, err := randomStream()
	if err != nil {
		return err
	}
	chunk := make([]byte, chunkBytes)
	for b.size < want && !b.crowdsDataDir() {
		random.XORKeyStream(chunk, chunk) // a file system that compresses would store zeros in no space
		n, err := b.file.WriteAt(chunk, b.size)
		if b.size += int64(n); err != nil {
			return err
		}
	}
	return nil
}

// randomStream is many times faster than the system's generator, which would slow every start of a node.
func randomStream() (cipher.Stream, error) {
	key := make([]byte, aes.BlockSize)
	_, _ = rand.Read(key) // it never fails
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	return cipher.NewCTR(block, make([]byte, aes.BlockSize)), nil
}

// crowdsDataDir reports whether the reserve is as large as what it leaves to the data directory, and that is too little.
// A node stops if it cannot write there. It asks the disk each time, because other nodes may grow their reserves too.
func (b *ballast) crowdsDataDir() bool {
	if b.leaves == 0 {
		return false
	}
	free, known := b.free()
	return known && free < min(b.size, b.leaves)
}

// open makes the file in a directory that listings skip, because NFS keeps a name for an open file.
func (b *ballast) open() error {
	if b.file != nil {
		return nil
	}
	dir, err := os.MkdirTemp(b.dir, namePrefix)
	if err != nil {
		return err
	}
	b.file, err = os.Create(filepath.Join(dir, "reserve"))
	if err := os.RemoveAll(dir); err != nil {
		b.log.Debug("cannot remove the directory of the reserve", "err", err)
	}
	return err
}

// lend gives up space for an object, and runs create. It returns refused if it has none to give.
// Entries get only a part of the reserve, since they free nothing.
func (b *ballast) lend(size int64, entries bool, create func() error, refused error) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	free, _ := b.free()
	if b.off || b.file == nil {
		return refused
	}
	left := b.size + free - size // after the create
	if entries && left < b.keptFromEntriesLocked() {
		return refused
	}
	keep := max(b.size-size-slackBytes, 0)
	if entries {
		keep = min(max(keep, slackBytes), b.size)
	}
	if err := b.file.Truncate(keep); err != nil {
		return errors.Join(refused, err)
	}
	b.size = keep
	err := create()
	_ = b.fillLocked(0) // takes the slack back before other nodes use it; that the disk is full is known
	return err
}

// keptFromEntriesLocked returns half of the reserve, or less if a whole fragment needs more than the other half.
func (b *ballast) keptFromEntriesLocked() int64 {
	return max(min(b.want/2, b.want-fragment.FragmentBytes-slackBytes), slackBytes)
}

func (b *ballast) spare() int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	free, _ := b.free()
	return b.size + free
}

// forBases returns how much of the spare space cleaning may use. Half of what entries must leave stays
// for the checkpoints that free what it has replaced.
func (b *ballast) forBases() int64 {
	spare := b.spare()
	b.mu.Lock()
	defer b.mu.Unlock()
	return max(spare-b.keptFromEntriesLocked()/2, 0)
}

// headroom returns how much is free beside the whole reserve; math.MaxInt64 if the system does not tell.
func (b *ballast) headroom() int64 {
	free, known := b.free()
	b.mu.Lock()
	defer b.mu.Unlock()
	if !known || b.want == 0 {
		return math.MaxInt64
	}
	return max(free+b.size-b.want, 0)
}

// deficit returns how much must be freed before the reserve can be whole again.
func (b *ballast) deficit() int64 {
	free, _ := b.free()
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.off {
		return 0
	}
	return max(b.want-b.size-free, 0)
}

func (b *ballast) close() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	file := b.file
	b.off, b.file, b.size = true, nil, 0
	if file == nil {
		return nil
	}
	if !b.named {
		return file.Close()
	}
	if free, _ := b.free(); free > lowBytes {
		return remove(file)
	}
	return errors.Join(localdisk.Unlock(file), file.Close())
}

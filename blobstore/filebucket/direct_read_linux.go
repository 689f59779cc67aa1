package filebucket

import (
	"errors"
	"io"
	"os"

	"golang.org/x/sys/unix"
)

// readUncached implements uncachedReader with O_DIRECT. It declines a range that is small, or whose middle is in the page
// cache. Asking for that page also loads it, so a range that is read a second time goes through the page cache after all.
func (f diskFile) readUncached(offset, length int64, read func(io.Reader)) bool {
	if length < stageBytes {
		return false
	}
	_, err := unix.Preadv2(f.fd, [][]byte{make([]byte, 1)}, offset+length/2, unix.RWF_NOWAIT)
	if !errors.Is(err, unix.EAGAIN) { // it is cached, or the file system cannot tell
		return false
	}
	s := stages.Get().(*stage)
	if s == nil {
		return false
	}
	defer stages.Put(s)
	if setDirect(f.fd, true) != nil {
		return false
	}
	read(&directReader{fd: f.fd, stage: s, offset: offset, end: offset + length, direct: true})
	return true
}

// directReader reads a range of a file through a stage.
type directReader struct {
	fd          int
	stage       *stage
	offset, end int64  // of the bytes that are not staged yet
	staged      []byte // not returned yet
	direct      bool
}

func (r *directReader) Read(p []byte) (int, error) {
	if len(r.staged) == 0 {
		if err := r.fill(); err != nil {
			return 0, err
		}
	}
	n := copy(p, r.staged)
	r.staged = r.staged[n:]
	return n, nil
}

// fill stages the next bytes. It reads whole units, and the last may end with the file.
func (r *directReader) fill() error {
	if r.offset == r.end {
		return io.EOF
	}
	before := r.offset % directUnit
	wanted := min(before+r.end-r.offset, stageBytes)
	units := r.stage.page[:(wanted+directUnit-1)/directUnit*directUnit]
	var n int
	err := retry(func() (err error) {
		n, err = unix.Pread(r.fd, units, r.offset-before)
		return err
	})
	switch {
	case errors.Is(err, unix.EINVAL) && r.direct: // the disk needs a larger alignment
		r.direct = false
		if err := setDirect(r.fd, false); err != nil {
			return os.NewSyscallError("fcntl", err)
		}
		return r.fill()
	case err != nil:
		return os.NewSyscallError("pread", err)
	case int64(n) <= before:
		return errShrunk
	}
	r.staged = units[before:min(int64(n), wanted)]
	r.offset += int64(len(r.staged))
	return nil
}

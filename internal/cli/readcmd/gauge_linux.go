package readcmd

import (
	"cmp"
	"fmt"
	"io"
	"io/fs"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

type linuxPipe struct{ raw syscall.RawConn }

// gaugeOf returns nil unless w is a pipe.
func gaugeOf(w io.Writer) pipeGauge {
	f, ok := w.(*os.File)
	if !ok {
		return nil
	}
	info, err := f.Stat()
	if err != nil || info.Mode()&fs.ModeNamedPipe == 0 {
		return nil
	}
	raw, err := f.SyscallConn()
	if err != nil {
		return nil // it is closed, which the first write reports
	}
	return linuxPipe{raw}
}

func (p linuxPipe) unread() (int, error) {
	var n uint32
	var failed error
	err := p.raw.Control(func(fd uintptr) { n, failed = unix.IoctlGetUint32(int(fd), unix.TIOCINQ) })
	if err = cmp.Or(err, failed); err != nil {
		return 0, fmt.Errorf("count the unread bytes of stdout: %w", err)
	}
	return int(n), nil
}

func (p linuxPipe) readerIsGone() bool { return isGone(p.raw) }

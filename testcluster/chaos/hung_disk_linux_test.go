package chaos

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"
	"unsafe"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// diskCalls are the system calls that wait for a disk.
var diskCalls = []uint32{unix.SYS_FSYNC, unix.SYS_FDATASYNC, unix.SYS_PWRITE64}

// diskGate makes the disk under a directory hang, for the processes that it has started. A seccomp
// filter reports their diskCalls, and each waits for the gate's answer; see seccomp_unotify(2).
// Unlike a frozen file system, this needs no root, and a process that waits can be killed.
type diskGate struct {
	t        testing.TB
	listener int
	onThread chan func() // runs on the thread that has the filter, which children inherit

	mu   sync.Mutex
	hung map[string][]uint64 // ids of the calls that wait, by directory
}

// seccompNotification and seccompResponse are struct seccomp_notif and struct seccomp_notif_resp
// of linux/seccomp.h.
type seccompNotification struct {
	id     uint64
	thread uint32
	_      [20]byte
	args   [6]uint64
}

type seccompResponse struct {
	id    uint64
	_     [12]byte
	flags uint32
}

// newDiskGate fails where the kernel is older than 5.5, or a sandbox forbids such filters.
func newDiskGate(t testing.TB) (*diskGate, error) {
	g := &diskGate{t: t, onThread: make(chan func()), hung: make(map[string][]uint64)}
	installed := make(chan error)
	go func() {
		runtime.LockOSThread() // for good: the filter cannot be removed, so the thread must end
		var err error
		g.listener, err = installDiskFilter()
		installed <- err
		for do := range g.onThread {
			do()
		}
	}()
	t.Cleanup(func() { close(g.onThread) })
	if err := <-installed; err != nil {
		return nil, fmt.Errorf("install a seccomp filter: %w", err)
	}

	ctx, cancel := context.WithCancel(context.Background()) // the nodes outlive the test's context
	var serving sync.WaitGroup
	serving.Go(func() {
		if err := g.serve(ctx); err != nil {
			t.Errorf("receive the nodes' calls to their disks: %v", err)
		}
	})
	t.Cleanup(func() {
		cancel()
		serving.Wait()
		require.NoError(t, unix.Close(g.listener))
	})
	return g, nil
}

// installDiskFilter puts the filter on the calling thread.
func installDiskFilter() (listener int, err error) {
	filter := []unix.SockFilter{{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}} // loads the call's number
	for _, call := range diskCalls {
		filter = append(filter,
			unix.SockFilter{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: call, Jf: 1},
			unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_USER_NOTIF})
	}
	filter = append(filter, unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ALLOW})
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return 0, err
	}
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	fd, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER,
		unix.SECCOMP_FILTER_FLAG_NEW_LISTENER, uintptr(unsafe.Pointer(&program)))
	if errno != 0 {
		return 0, errno
	}
	return int(fd), nil
}

// start is for cluster.begin.
func (g *diskGate) start(_ int, cmd *exec.Cmd) error {
	started := make(chan error)
	g.onThread <- func() { started <- cmd.Start() }
	return <-started
}

// serve receives calls until ctx ends.
func (g *diskGate) serve(ctx context.Context) error {
	for ctx.Err() == nil {
		const timeoutMillis = 100
		ready, err := unix.Poll([]unix.PollFd{{Fd: int32(g.listener), Events: unix.POLLIN}}, timeoutMillis)
		if err == nil && ready > 0 {
			err = g.receive()
		}
		if err != nil && !interrupted(err) {
			return err
		}
	}
	return nil
}

// interrupted reports whether a signal has ended the gate's call, or the node's. A node that
// survives the signal repeats its call.
func interrupted(err error) bool { return errors.Is(err, unix.EINTR) || errors.Is(err, unix.ENOENT) }

// receive holds the next call if its file is on a hung disk, and otherwise lets it run.
func (g *diskGate) receive() error {
	var call seccompNotification
	if err := g.ioctl(unix.SECCOMP_IOCTL_NOTIF_RECV, unsafe.Pointer(&call)); err != nil {
		return err
	}
	path, _ := os.Readlink(fmt.Sprintf("/proc/%d/fd/%d", call.thread, call.args[0])) // the process may be gone
	g.mu.Lock()
	defer g.mu.Unlock()
	for dir := range g.hung {
		if strings.HasPrefix(path+"/", dir+"/") {
			g.hung[dir] = append(g.hung[dir], call.id)
			return nil
		}
	}
	return g.proceed(call.id)
}

// proceed lets a call run.
func (g *diskGate) proceed(id uint64) error {
	response := seccompResponse{id: id, flags: unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE}
	return g.ioctl(unix.SECCOMP_IOCTL_NOTIF_SEND, unsafe.Pointer(&response))
}

func (g *diskGate) ioctl(request uintptr, arg unsafe.Pointer) error {
	for {
		switch _, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(g.listener), request, uintptr(arg)); errno {
		case 0:
			return nil
		case unix.EINTR:
		default:
			return errno
		}
	}
}

// hang holds the calls for all files under dir, until release. That returns how many it has held.
func (g *diskGate) hang(dir string) (release func() int) {
	dir, err := filepath.EvalSymlinks(dir) // as /proc names it
	require.NoError(g.t, err)
	g.mu.Lock()
	defer g.mu.Unlock()
	g.hung[dir] = nil
	return func() int {
		g.mu.Lock()
		defer g.mu.Unlock()
		held := g.hung[dir]
		delete(g.hung, dir)
		for _, id := range held {
			if err := g.proceed(id); !interrupted(err) {
				require.NoError(g.t, err)
			}
		}
		return len(held)
	}
}

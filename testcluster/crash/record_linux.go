//go:build linux && (amd64 || arm64)

package crash

import (
	"errors"
	"fmt"
	"os/exec"
	"runtime"
	"syscall"

	"golang.org/x/sys/unix"
)

// Record runs a process to its end, and records what it does to the files below dir. The
// recorded system calls run one at a time, so they have one order. What the process writes to
// descriptor 3 is recorded as its messages to the outside. Sync number failSync, counted from 1,
// fails with EIO; with 0, none does. The output of cmd must go to files, because Record does not
// call cmd.Wait.
func Record(cmd *exec.Cmd, dir string, failSync int) (*Recording, error) {
	w, err := newWitness(dir)
	if err != nil {
		return nil, fmt.Errorf("record: %w", err)
	}
	// The system knows a tracer by its thread.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	cmd.SysProcAttr = &syscall.SysProcAttr{Ptrace: true, Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("record: %w", err)
	}
	defer cmd.Process.Release() //nolint:errcheck // the tracer has waited for it
	w.pid, w.failSync = cmd.Process.Pid, failSync
	t := &tracer{witness: w, pid: w.pid, calls: make(map[int]call)}
	if err := t.run(); err != nil {
		_ = cmd.Process.Kill()
		return nil, fmt.Errorf("record %s: %w", cmd.Path, err)
	}
	if err := w.disk.same(root, dir); err != nil {
		return nil, fmt.Errorf("record: a call escaped: %w", err)
	}
	return &w.rec, nil
}

// tracer stops the threads of a process before and after their system calls.
type tracer struct {
	witness *witness
	pid     int
	calls   map[int]call // of threads that are in one
	busy    int          // the thread whose call is under way that counts; 0: none
	queue   []int        // threads stopped before such a call
}

// call is a system call, as it began.
type call struct {
	nr   int
	args [6]uint64
}

const traceOptions = unix.PTRACE_O_EXITKILL | unix.PTRACE_O_TRACESYSGOOD | unix.PTRACE_O_TRACECLONE

// run follows the process to its end.
func (t *tracer) run() error {
	var ws syscall.WaitStatus
	if _, err := syscall.Wait4(t.pid, &ws, unix.WALL, nil); err != nil || !ws.Stopped() {
		return fmt.Errorf("it does not stop at its start: %v, %w", ws, err)
	}
	if err := errors.Join(unix.PtraceSetOptions(t.pid, traceOptions), t.resume(t.pid, 0)); err != nil {
		return err
	}
	known := map[int]bool{t.pid: true}
	for {
		tid, err := syscall.Wait4(-1, &ws, unix.WALL|unix.WNOTHREAD, nil)
		if errors.Is(err, unix.EINTR) {
			continue
		}
		if err != nil {
			return fmt.Errorf("wait: %w", err)
		}
		switch {
		case !ws.Stopped():
			if tid == t.pid {
				return ended(ws)
			}
			err = t.gone(tid)
		case ws.StopSignal() == unix.SIGTRAP|0x80:
			err = t.stopped(tid)
		case ws.StopSignal() == unix.SIGTRAP: // an event: a new thread
			err = t.resume(tid, 0)
		case !known[tid]: // the SIGSTOP that a thread begins with
			known[tid] = true
			err = t.resume(tid, 0)
		default:
			err = t.resume(tid, ws.StopSignal())
		}
		if err != nil {
			return err
		}
	}
}

func ended(ws syscall.WaitStatus) error {
	if ws.ExitStatus() != 0 {
		return fmt.Errorf("it ended with status %d, signal %v", ws.ExitStatus(), ws.Signal())
	}
	return nil
}

// resume lets a thread run to its next stop. One that is no more has been killed.
func (t *tracer) resume(tid int, signal syscall.Signal) error {
	if err := unix.PtraceSyscall(tid, int(signal)); err != nil && !errors.Is(err, unix.ESRCH) {
		return fmt.Errorf("resume: %w", err)
	}
	return nil
}

// stopped is called when a thread is before or behind a system call.
func (t *tracer) stopped(tid int) error {
	info, err := callInfo(tid)
	switch {
	case errors.Is(err, unix.ESRCH):
		return nil
	case err != nil:
		return err
	case info.op == unix.PTRACE_SYSCALL_INFO_ENTRY:
		c := call{int(info.value[0]), [6]uint64(info.value[1:])}
		if !t.witness.counts(c) {
			return t.resume(tid, 0)
		}
		t.calls[tid] = c
		t.queue = append(t.queue, tid)
		return t.next()
	case t.busy != tid:
		return t.resume(tid, 0)
	}
	if result := int64(info.value[0]); result >= 0 {
		fails, err := t.witness.saw(t.calls[tid], result)
		if fails {
			err = setResult(tid, -int64(unix.EIO))
		}
		if err != nil {
			return err
		}
	}
	return errors.Join(t.resume(tid, 0), t.gone(tid))
}

// next lets the next call begin, if none is under way.
func (t *tracer) next() error {
	if t.busy != 0 || len(t.queue) == 0 {
		return nil
	}
	t.busy, t.queue = t.queue[0], t.queue[1:]
	return t.resume(t.busy, 0)
}

// gone says that a thread is not in a call that counts any more.
func (t *tracer) gone(tid int) error {
	delete(t.calls, tid)
	if t.busy == tid {
		t.busy = 0
	}
	return t.next()
}

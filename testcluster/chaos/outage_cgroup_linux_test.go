package chaos

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
)

// memoryLimit is the memory that a node under an outage may use.
const memoryLimit = 512 << 20

// cgroup is a control group with that much memory: a process in it that wants more is
// killed. Where the test may not make one, there is none, and only what the process
// has used at most is held against the limit.
type cgroup struct {
	dir   string // empty: there is none
	limit string // name of the file with the limit
}

// cgroupKinds are where control groups of memory are, of either version.
var cgroupKinds = []cgroup{
	{"/sys/fs/cgroup/memory", "memory.limit_in_bytes"},
	{"/sys/fs/cgroup", "memory.max"},
}

func newCgroup(t *testing.T) *cgroup {
	for _, k := range cgroupKinds {
		c := k
		if _, err := os.Stat(c.dir); err != nil {
			continue
		}
		dir, err := os.MkdirTemp(c.dir, "wpd-test-")
		if err != nil {
			continue
		}
		c.dir = dir
		// Only once it is empty, which it is when its process has ended.
		t.Cleanup(func() { _ = syscall.Rmdir(dir) })
		if c.set() == nil {
			return &c
		}
	}
	return &cgroup{}
}

// set puts the limit into force. It makes no file: where there is none, this is no
// control group.
func (c *cgroup) set() error {
	f, err := os.OpenFile(filepath.Join(c.dir, c.limit), os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteString(strconv.Itoa(memoryLimit))
	return errors.Join(err, f.Close())
}

func (c *cgroup) String() string {
	if c.dir == "" {
		return "measured, no control group"
	}
	return fmt.Sprintf("in a control group of %d MiB", memoryLimit>>20)
}

// command is what a shell is started with that runs a command in the cgroup, from its
// first instruction on.
func (c *cgroup) command(name string, args ...string) []string {
	script := `exec "$0" "$@"`
	if c.dir != "" {
		script = "echo $$ >" + filepath.Join(c.dir, "cgroup.procs") + " && " + script
	}
	return append([]string{"-c", script, name}, args...)
}

// holds finds out whether the limit is in force for a process.
func (c *cgroup) holds(pid int) error {
	if c.dir == "" {
		return nil
	}
	limit, err := c.number(c.limit)
	if err != nil {
		return err
	}
	inside, err := os.ReadFile(filepath.Join(c.dir, "cgroup.procs"))
	if err != nil {
		return err
	}
	if limit != memoryLimit || string(bytes.TrimSpace(inside)) != strconv.Itoa(pid) {
		return fmt.Errorf("%s has a limit of %d bytes and the processes %q, want %d and %d", c.dir, limit, inside, memoryLimit, pid)
	}
	return nil
}

func (c *cgroup) number(file string) (int64, error) {
	b, err := os.ReadFile(filepath.Join(c.dir, file))
	if err != nil {
		return 0, err
	}
	return strconv.ParseInt(string(bytes.TrimSpace(b)), 10, 64)
}

// peak is the most memory that a process has had, in bytes.
func (c *cgroup) peak(pid int) (int64, error) {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return 0, err
	}
	_, rest, _ := strings.Cut(string(status), "VmHWM:")
	kib, _, _ := strings.Cut(strings.TrimSpace(rest), " ")
	n, err := strconv.ParseInt(kib, 10, 64)
	return n << 10, err
}

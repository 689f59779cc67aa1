package memory

import (
	"io/fs"
	"os"
	"path"
	"strconv"
	"strings"
)

// ContainerLimit returns the memory limit of the process's control group; 0: there is none.
func ContainerLimit() int64 { return cgroupLimit(os.DirFS("/")) }

// unlimited is below what version 1 shows for a group without a limit.
const unlimited = 1 << 60

// cgroupLimit returns the lowest limit of the group and its parents. A container sees its own
// group at the root of the mount, where the path may not exist.
func cgroupLimit(root fs.FS) int64 {
	groups, _ := fs.ReadFile(root, "proc/self/cgroup") // other systems have none
	limit := int64(unlimited)
	for line := range strings.Lines(string(groups)) {
		fields := strings.SplitN(strings.TrimSpace(line), ":", 3)
		mount, file := "sys/fs/cgroup", "memory.max"
		switch {
		case len(fields) < 3:
			continue
		case strings.Contains(fields[1], "memory"):
			mount, file = "sys/fs/cgroup/memory", "memory.limit_in_bytes"
		case fields[1] != "":
			continue
		}
		for group := path.Join("/", fields[2]); ; group = path.Dir(group) {
			text, _ := fs.ReadFile(root, path.Join(mount, group, file)) // a missing file and "max" are no number
			if n, err := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64); err == nil && n > 0 {
				limit = min(limit, n)
			}
			if group == "/" {
				break
			}
		}
	}
	return limit % unlimited
}

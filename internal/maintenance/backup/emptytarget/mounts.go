package emptytarget

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/wpd-io/wpd/blobstore/bucketurl"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/localdisk"
)

// Both tables have the format of fstab(5).
const (
	configuredMounts = "etc/fstab"
	presentMounts    = "proc/self/mounts"
)

var unescapeMountPoint = strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`)

// MountPoint returns fsm.LastBackup.MountPoint for a target. It is empty unless that is a directory, and this system
// has a table of its mounts.
func MountPoint(url string) (point string, _ error) {
	dir := bucketurl.Dir(url)
	if dir == "" {
		return "", nil
	}
	dir = localdisk.Resolve(dir)
	present, err := mountPoints(os.DirFS("/"), presentMounts)
	for _, mounted := range present {
		if contains(mounted, dir) && len(mounted) > len(point) {
			point = mounted
		}
	}
	if len(point) > fsm.BackupTargetBytesMax || !utf8.ValidString(point) {
		return "", fmt.Errorf("the mount point %.100q is not UTF-8 of at most %d bytes", point, fsm.BackupTargetBytesMax)
	}
	return point, err
}

// isUnmounted reports whether a mount point contains dir, and nothing is mounted there or between the two.
// The links in dir must be resolved.
func isUnmounted(point, dir string, present []string) bool {
	if slices.Contains(present, point) { // it is not touched, because an unrelated network mount may hang
		return false
	}
	point = localdisk.Resolve(point)
	between := func(mounted string) bool { return contains(point, mounted) && contains(mounted, dir) }
	return contains(point, dir) && !slices.ContainsFunc(present, between)
}

// mountPoints returns the mount points of a table; none if the system lacks it.
func mountPoints(root fs.FS, table string) (points []string, _ error) {
	text, err := fs.ReadFile(root, table)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	for line := range strings.Lines(string(text)) {
		fields := strings.Fields(line)
		if len(fields) < 2 || strings.HasPrefix(fields[0], "#") {
			continue
		}
		point := path.Clean(unescapeMountPoint.Replace(fields[1]))
		if path.IsAbs(point) { // swap has "none"
			points = append(points, point)
		}
	}
	return points, nil
}

// contains compares only the names. It is false for "/", which is never unmounted although a chroot does not list it,
// and for "".
func contains(dir, name string) bool { return len(dir) > 1 && strings.HasPrefix(name+"/", dir+"/") }

package emptytarget

import (
	"errors"
	"io/fs"
	"path"
	"slices"
	"strings"

	"github.com/wpd-io/wpd/internal/base/bucketurl"
)

// Both tables have the format of fstab(5).
const (
	configuredMounts = "etc/fstab"
	presentMounts    = "proc/self/mounts"
)

var unescapeMountPoint = strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`)

// unmountedAbove returns a configured mount point that contains dir, if nothing is mounted there or between the two.
// It returns "" on a system that lacks one of the tables.
func unmountedAbove(root fs.FS, dir string) (string, error) {
	configured, errConfigured := mountPoints(root, configuredMounts)
	present, errPresent := mountPoints(root, presentMounts)
	switch err := errors.Join(errConfigured, errPresent); {
	case errors.Is(err, fs.ErrNotExist):
		return "", nil
	case err != nil:
		return "", err
	}
	dir = resolveLinks(dir)
	for _, point := range configured {
		if slices.Contains(present, point) { // it is not touched, because an unrelated network mount may hang
			continue
		}
		resolved := resolveLinks(point)
		between := func(mounted string) bool { return contains(resolved, mounted) && contains(mounted, dir) }
		if contains(resolved, dir) && !slices.ContainsFunc(present, between) {
			return point, nil
		}
	}
	return "", nil
}

// mountPoints returns the mount points of a table. It leaves out "/", which a chroot does not list.
func mountPoints(root fs.FS, table string) (points []string, _ error) {
	text, err := fs.ReadFile(root, table)
	if err != nil {
		return nil, err
	}
	for line := range strings.Lines(string(text)) {
		fields := strings.Fields(line)
		if len(fields) < 2 || strings.HasPrefix(fields[0], "#") {
			continue
		}
		point := path.Clean(unescapeMountPoint.Replace(fields[1]))
		if path.IsAbs(point) && point != "/" { // swap has "none"
			points = append(points, point)
		}
	}
	return points, nil
}

// resolveLinks follows the symbolic links in the part of an absolute path that exists.
func resolveLinks(dir string) string {
	return path.Clean(strings.TrimPrefix(bucketurl.Place(fileURL(dir)), "file://"))
}

// contains compares only the names.
func contains(dir, name string) bool { return strings.HasPrefix(name+"/", dir+"/") }

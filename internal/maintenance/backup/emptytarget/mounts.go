package emptytarget

import (
	"errors"
	"io/fs"
	"path"
	"slices"
	"strings"

	"github.com/wpd-io/wpd/internal/base/bucketurl"
	"github.com/wpd-io/wpd/internal/base/localdisk"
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
	configured, errConfigured := mountPointsAbove(root, configuredMounts, dir)
	present, errPresent := mountPointsAbove(root, presentMounts, dir)
	switch err := errors.Join(errConfigured, errPresent); {
	case errors.Is(err, fs.ErrNotExist):
		return "", nil
	case err != nil:
		return "", err
	}
	for _, point := range configured {
		if !slices.ContainsFunc(present, func(p string) bool { return localdisk.Inside(p, point) }) {
			return point, nil
		}
	}
	return "", nil
}

// mountPointsAbove returns the mount points of a table that contain dir. It leaves out "/", which a chroot does not list.
// It compares only their names, because an unrelated network mount may hang.
func mountPointsAbove(root fs.FS, table, dir string) (points []string, _ error) {
	text, err := fs.ReadFile(root, table)
	if err != nil {
		return nil, err
	}
	resolved := strings.TrimPrefix(bucketurl.Place(fileURL(dir)), "file://")
	for line := range strings.Lines(string(text)) {
		fields := strings.Fields(line)
		if len(fields) < 2 || strings.HasPrefix(fields[0], "#") {
			continue
		}
		point := unescapeMountPoint.Replace(fields[1])
		belowRoot := strings.HasPrefix(point, "/") && point != "/" // swap has "none"
		prefix := path.Clean(point) + "/"
		containsDir := strings.HasPrefix(dir+"/", prefix) || strings.HasPrefix(resolved, prefix)
		if belowRoot && containsDir {
			points = append(points, point)
		}
	}
	return points, nil
}

package emptytarget

import (
	"cmp"
	"slices"
	"strings"

	"github.com/wpd-io/wpd/fsm"
)

// targetsMax is how many targets fsm.BackupTargets holds.
const targetsMax = 16

// Displaced returns the target that the cluster should forget to make room for the record of a backup; false if there
// is room. It is the oldest on the volume or in the bucket with the most targets. So a script that names a new
// directory for each run displaces its own, and not the only record of another volume.
func Displaced(all []fsm.LastBackup, next fsm.LastBackup) (target string, _ bool) {
	isKnown := slices.ContainsFunc(all, func(b fsm.LastBackup) bool { return b.Target == next.Target })
	if isKnown || len(all) < targetsMax {
		return "", false
	}
	counts := map[string]int{volumeOf(next): 1}
	for _, b := range all {
		counts[volumeOf(b)]++
	}
	return slices.MinFunc(all, func(a, b fsm.LastBackup) int {
		return cmp.Or(cmp.Compare(counts[volumeOf(b)], counts[volumeOf(a)]), cmp.Compare(a.Incarnation, b.Incarnation), cmp.Compare(a.Time, b.Time))
	}).Target, true
}

// volumeOf returns a target's mount point or, without one, its URL up to the path.
func volumeOf(b fsm.LastBackup) string {
	scheme, rest, _ := strings.Cut(b.Target, "://")
	host, _, _ := strings.Cut(rest, "/")
	return cmp.Or(b.MountPoint, scheme+"://"+host)
}

package doctorcmd

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd/blobstore/bucketurl"
	"github.com/wpd-io/wpd/blobstore/doctor"
	"github.com/wpd-io/wpd/internal/base/localdisk"
)

// probeDir is where Bucket.Probe writes.
const probeDir = "probe"

// temporaryDirs returns the missing directories of buckets that would lock out a service once the doctor has created them.
// Children come before their parents. Other new directories stay, because a script may expect them.
func temporaryDirs(urls ...string) (dirs []string) {
	for _, url := range urls {
		if dir := bucketurl.Dir(url); dir != "" {
			dirs = append(dirs, localdisk.ClosedToGroup(filepath.Join(dir, doctor.ScratchPrefix))...)
			dirs = append(dirs, localdisk.ClosedToGroup(filepath.Join(dir, probeDir))...)
		}
	}
	slices.Sort(dirs)
	slices.Reverse(dirs)
	return slices.Compact(dirs)
}

// removeDirs removes directories if they are empty, and warns of those that stay.
func removeDirs(cmd *cobra.Command, dirs []string) {
	for _, dir := range dirs {
		if err := os.Remove(dir); err != nil && !errors.Is(err, fs.ErrNotExist) {
			fmt.Fprintf(cmd.ErrOrStderr(), "warning: %v; if a service needs this directory, give it to its user with chown -R\n", err)
		}
	}
}

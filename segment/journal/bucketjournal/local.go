package bucketjournal

import (
	"github.com/wpd-io/wpd/blobstore/bucketurl"
	"github.com/wpd-io/wpd/segment/journal"
)

// LocalWarning describes the journal buckets that LostWithMachine returns.
const LocalWarning = "the journals are in directories, but the main bucket is remote: if this machine or container is lost, so are the acknowledged " +
	"entries that are not uploaded, and a stateless node refuses them; name remote journal buckets, unless the directories are on volumes that outlive it"

// LostWithMachine returns the journal buckets that are directories, if those alone can commit an entry although the
// main bucket is remote. All arguments are URLs.
func LostWithMachine(main string, journals []string) (dirs []string) {
	for _, url := range journals {
		if bucketurl.Dir(url) != "" {
			dirs = append(dirs, url)
		}
	}
	if !bucketurl.Parse(main).IsRemote() || len(dirs) < journal.Quorum(len(journals)) {
		return nil
	}
	return dirs
}

package backup

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/bucketurl"
)

// levelForget is the feature level from which the cluster can forget a target.
const levelForget = 7

// remembered returns the cluster's record of its last good backup to the target.
func (c *Config) remembered(s *fsm.State) (fsm.LastBackup, bool) {
	if c.URL == "" || strings.HasPrefix(c.URL, "mem:") { // these do not tell one bucket from another
		return fsm.LastBackup{}, false
	}
	all := fsm.BackupTargets(s)
	i := slices.IndexFunc(all, func(b fsm.LastBackup) bool { return bucketurl.Equal(b.Target, c.URL) })
	// After a recovery or a conversion, the cluster needs a new copy anyway.
	if i < 0 || all[i].Incarnation != s.Cluster().Incarnation {
		return fsm.LastBackup{}, false
	}
	return all[i], true
}

// checkRemembered refuses a target that lacks the backup which the cluster has recorded for it. copied are the
// metadata of last, and may be nil.
func (c *Config) checkRemembered(last *record, copied, now *fsm.State) error {
	known, ok := c.remembered(now)
	if !ok {
		return nil
	}
	at := time.UnixMicro(int64(known.Time)).UTC().Truncate(time.Millisecond)
	forget := "wpd backup forget " + known.Target
	if now.Require(levelForget) != nil {
		forget = "wpd cluster upgrade and " + forget
	}
	if last.n == 0 {
		return refuse("the target is empty, but the cluster was backed up to it at %s: is its volume mounted? To start a new copy there, first run %s",
			at.Format(TimeLayout), forget)
	}
	if last.lost != nil || copied == nil || last.Backup.Run == nil || !last.Backup.Run.Time.Before(at) {
		return nil
	}
	if before, _ := c.remembered(copied); before == known { // the last run came later, by a clock that is behind
		return nil
	}
	behind := fmt.Sprintf("the target's last run is of %s, but the cluster was backed up to it at %s", last.Backup.Run.Time.Format(TimeLayout), at.Format(TimeLayout))
	if bucketurl.Dir(c.URL) != "" {
		c.Logger.Warn(behind + ": the copy has gone back in time, unless another machine has its own copy under the same path")
		return nil
	}
	return refuse("%s: was the copy replaced with an older one? To go on with this one, first run %s", behind, forget)
}

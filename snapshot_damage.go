package wpd

import (
	"fmt"
	"slices"
	"strings"
)

// snapshotDamage is the error of a snapshot whose bytes are lost. Its text leaves out the id and the
// LSNs of the data log, which mean nothing to the user.
type snapshotDamage struct {
	log    string
	info   SnapshotInfo
	loss   *DataLossError
	remedy string
}

func (e *snapshotDamage) Error() string {
	cause := fmt.Sprint(e.loss.Err)
	if !strings.Contains(cause, e.loss.Object) {
		cause = fmt.Sprintf("object %s: %s", e.loss.Object, cause)
	}
	return fmt.Sprintf("data loss: snapshot %d of log %q, which includes the entries before LSN %d, is damaged (%s); %s",
		e.info.ID, e.log, e.info.Next, cause, e.remedy)
}

func (e *snapshotDamage) Unwrap() error { return e.loss }

func (s *Snapshot) damaged(loss *DataLossError) error {
	return &snapshotDamage{log: s.log.name, info: s.info, loss: loss, remedy: s.remedy()}
}

// remedy advises to delete the snapshot only if the state can certainly be built without it.
func (s *Snapshot) remedy() string {
	const replace = "copy its objects back from a backup, or save a new snapshot from a program that has the state"
	info, err := s.log.Info(s.ctx)
	if err != nil {
		return replace
	}
	deletion := fmt.Sprintf("delete it (wpd log snapshot delete %s %d)", s.log.name, s.info.ID)
	switch {
	case slices.ContainsFunc(info.Snapshots, func(x SnapshotInfo) bool { return x.Next < s.info.Next }):
		return deletion + " to restore from an older snapshot"
	case info.First == 1:
		return deletion + " to replay the log from LSN 1"
	}
	return "the log is trimmed and has no older snapshot, so " + replace
}

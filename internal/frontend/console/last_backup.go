package console

import "github.com/wpd-io/wpd/rpc/wpdpb/adminv1"

// lastBackup is the cluster's last good backup.
type lastBackup struct {
	Time           int64  `json:"timeMicros"` // 0: none is recorded
	Age            int64  `json:"ageMicros"`
	Target         string `json:"target"`
	BeforeRecovery bool   `json:"beforeRecovery"`
}

// lastBackupOf asks the member with the newest metadata. It returns nil if the cluster records no backups.
func lastBackupOf(members []Member) *lastBackup {
	var newest *adminv1.GetStatusResponse
	for _, m := range members {
		if m.Status.GetRaftIndex() >= newest.GetRaftIndex() && m.Status != nil {
			newest = m.Status
		}
	}
	b := newest.GetLastBackup()
	switch {
	case b == nil:
		return nil
	case b.GetTimeMicros() == 0:
		return &lastBackup{}
	}
	return &lastBackup{
		Time: b.GetTimeMicros(), Age: max(newest.GetNowMicros()-b.GetTimeMicros(), 0),
		Target: b.GetTarget(), BeforeRecovery: b.GetIncarnation() != newest.GetIncarnation(),
	}
}

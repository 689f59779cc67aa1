package statuscmd

import (
	"fmt"
	"time"

	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
)

// backupStatus is the last good backup of the cluster, or to one target. It is empty if there was none.
type backupStatus struct {
	Time   time.Time `json:"time,omitzero"`
	AgeS   *float64  `json:"age_seconds,omitempty"`
	Target string    `json:"target,omitempty"`
	// BeforeRecovery says that it is of an earlier incarnation, whose copy takes no more runs.
	BeforeRecovery bool `json:"before_recovery,omitempty"`
}

// backupOf returns nil if the cluster does not record its backups.
func backupOf(s *adminv1.GetStatusResponse) *backupStatus {
	b := s.GetLastBackup()
	switch {
	case b == nil:
		return nil
	case b.GetTimeMicros() == 0:
		return &backupStatus{}
	}
	return describeBackup(s, b)
}

func backupTargetsOf(s *adminv1.GetStatusResponse) (all []*backupStatus) {
	for _, b := range s.GetBackupTargets() {
		all = append(all, describeBackup(s, b))
	}
	return all
}

func describeBackup(s *adminv1.GetStatusResponse, b *adminv1.LastBackup) *backupStatus {
	age := max(s.GetNowMicros()-b.GetTimeMicros(), 0)
	return &backupStatus{
		Time: time.UnixMicro(b.GetTimeMicros()).UTC(), AgeS: new(output.Round(float64(age) / 1e6)),
		Target: b.GetTarget(), BeforeRecovery: b.GetIncarnation() != s.GetIncarnation(),
	}
}

func (b *backupStatus) text(ink output.Ink) string {
	if b.AgeS == nil {
		return "none is recorded"
	}
	age := uptimeText(*b.AgeS) + " ago"
	if b.BeforeRecovery {
		age = ink.Red("none since the recovery; back up into a new copy, and wpd backup forget this one. The last was " + age)
	}
	return fmt.Sprintf("%s  %s", age, ink.Dim("as of "+b.Time.Local().Format(time.DateTime)+"  "+b.Target))
}

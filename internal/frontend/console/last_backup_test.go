package console

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
)

func TestOverviewShowsTheLastBackup(t *testing.T) {
	at := func(index uint64, b *adminv1.LastBackup) Member {
		return member("n", &adminv1.GetStatusResponse{RaftIndex: index, NowMicros: 100, Incarnation: 2, LastBackup: b})
	}
	shown := func(members ...Member) *lastBackup {
		var m monitor
		m.record(surveyOf(members...), time.Unix(1, 0), 0)
		return m.last.Backup
	}
	good := &adminv1.LastBackup{TimeMicros: 70, Target: "s3://copy", Incarnation: 2}
	require.Nil(t, shown(at(1, nil)))
	require.Equal(t, &lastBackup{}, shown(at(1, &adminv1.LastBackup{})))
	require.Equal(t, &lastBackup{Time: 70, Age: 30, Target: "s3://copy"}, shown(at(2, good), at(1, &adminv1.LastBackup{}), member("gone", nil)))
	require.True(t, shown(at(1, &adminv1.LastBackup{TimeMicros: 70, Incarnation: 1})).BeforeRecovery)
}

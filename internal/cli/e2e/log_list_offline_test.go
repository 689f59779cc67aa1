package e2e

import (
	"bytes"
	"reflect"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/internal/frontend/jsonlines"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/wal/offline"
	"github.com/wpd-io/wpd/wal/topics"
)

// withoutNodeFields returns the JSON fields of a log, except those that need its writer or its indexes.
func withoutNodeFields(info wpd.LogInfo) jsonlines.Log {
	for _, name := range []string{"Bytes", "TrimmedBytes", "Writer", "Epoch", "NotUploaded", "Fallback", "LastAppend", "Closed", "Extents"} {
		reflect.ValueOf(&info).Elem().FieldByName(name).SetZero()
	}
	info.Fork.SharedBytes = 0
	info.Cleaning.UncleanedBytes = 0
	return jsonlines.LogOf(info)
}

func TestBucketDescribesLogsAsANodeDoes(t *testing.T) {
	t.Parallel()
	withFullLogConfig(t, func(w *logConfigWorld) {
		t, ctx := w.T, w.Context()
		config := topics.Config{LogConfig: logConfigWithout(w.full, "TTL"), Settings: map[string]string{topics.CleanupPolicy: "compact,delete"}}
		_, err := w.Node(0).Node().Logs().Topics().Create(ctx, "wide", 3, config, false)
		require.NoError(t, err)
		_, err = w.log("log").Fork(ctx, "fork", wpd.ForkOptions{})
		require.NoError(t, err)
		_, err = w.log("log").Hold(ctx, "audit", 1)
		require.NoError(t, err)
		want := make(map[string]jsonlines.Log)
		for info, err := range w.Client().Logs(ctx, "") {
			require.NoError(t, err)
			want[info.Name] = withoutNodeFields(info)
		}
		require.Equal(t, 3, want["wide~2"].Partitions)
		require.Equal(t, "compact,delete", want["wide~2"].CleanupPolicy)

		var snapshot bytes.Buffer
		node.MemberOf(w.Node(0).Node()).View(func(s *fsm.State) { err = s.Snapshot(&snapshot) })
		require.NoError(t, err)
		state, err := fsm.Restore(&snapshot, nil)
		require.NoError(t, err)
		w.Stop(0)
		_, err = checkpoint.Write(ctx, w.bucket, state)
		require.NoError(t, err)
		b, err := offline.Open(ctx, w.bucket, offline.Options{})
		require.NoError(t, err)
		for name, fields := range want {
			l, err := b.Find(name)
			require.NoError(t, err)
			require.Equal(t, fields, withoutNodeFields(l.Info()), name)
		}
	})
}

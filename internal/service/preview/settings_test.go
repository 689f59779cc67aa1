package preview_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/wpd-io/wpd/internal/service/preview"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
)

func TestTightening(t *testing.T) {
	compacted := func(lag, tombstones time.Duration) api.LogConfig {
		return api.LogConfig{Compaction: api.Compaction{Enabled: true, MinLag: lag, TombstoneAge: tombstones}}
	}
	for _, c := range []struct {
		name          string
		before, after api.LogConfig
		want          *logv1.Tightening
	}{
		{name: "no change"},
		{name: "a limit is lifted", before: api.LogConfig{RetentionAge: time.Hour}},
		{name: "compaction ends", before: compacted(0, 0)},
		{
			name:   "only the tighter of two limits",
			before: api.LogConfig{RetentionAge: time.Hour, RetentionBytes: 100},
			after:  api.LogConfig{RetentionAge: 2 * time.Hour, RetentionBytes: 99},
			want:   &logv1.Tightening{RetentionBytes: 99},
		},
		{name: "an age below a microsecond", after: api.LogConfig{RetentionAge: 1}, want: &logv1.Tightening{RetentionAgeMicros: 1}},
		{name: "compaction begins", after: compacted(time.Hour, 0), want: &logv1.Tightening{Compaction: true}},
		{
			name:   "no more lag",
			before: compacted(time.Hour, 0),
			after:  compacted(0, 0),
			want:   &logv1.Tightening{Compaction: true, MinLagMicros: new(int64(0))},
		},
		{
			name:   "tombstones return to their default age",
			before: compacted(0, 2*api.TombstoneAgeDefault),
			after:  compacted(0, 0),
			want:   &logv1.Tightening{Compaction: true, TombstoneAgeMicros: new(api.TombstoneAgeDefault.Microseconds())},
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			have := preview.Tightening(c.before, c.after)
			require.True(t, proto.Equal(c.want, have), "want %v, have %v", c.want, have)
		})
	}
}

package logsettings

import (
	"math"
	"reflect"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
)

func TestEveryFieldHasOneRow(t *testing.T) {
	var c api.LogConfig
	rows := make(map[any]int)
	for _, s := range All {
		rows[s.Field(&c)]++
	}
	var visit func(reflect.Value)
	visit = func(v reflect.Value) {
		for field, value := range v.Fields() {
			if value.Kind() == reflect.Struct {
				visit(value)
				continue
			}
			require.Equal(t, 1, rows[value.Addr().Interface()], "rows for %s", field.Name)
		}
	}
	visit(reflect.ValueOf(&c).Elem())
}

func TestMessages(t *testing.T) {
	c := api.LogConfig{
		EntryBytesMax: 1, Dedicated: true, Zone: "east", RetentionAge: 2 * time.Second, RetentionBytes: 3,
		Durability: api.DurabilityJournal, ContentType: "text/plain", Encrypt: true, ProducerExpiry: 4 * time.Second, TTL: 8 * time.Second,
		Compaction: api.Compaction{Enabled: true, TombstoneAge: 5 * time.Second, MinLag: 6 * time.Second, MaxLag: 7 * time.Second, DirtyRatio: 0.25},
	}
	want := &logv1.LogConfig{
		EntryBytesMax: 1, Dedicated: true, Zone: "east", RetentionAgeMicros: new(int64(2e6)), RetentionBytes: new(uint64(3)),
		Durability: logv1.Durability(api.DurabilityJournal).Enum(), ContentType: "text/plain", Encrypt: true, ProducerExpiryMicros: new(int64(4e6)), TtlMicros: new(int64(8e6)),
		Compaction: &logv1.Compaction{Enabled: true, TombstoneAgeMicros: 5e6, MinLagMicros: 6e6, MaxLagMicros: 7e6, DirtyRatio: 0.25},
	}
	got := &logv1.LogConfig{}
	ToMessage(c, got)
	require.True(t, proto.Equal(want, got), "%v", got)
	require.Equal(t, c, FromMessage(want))
	require.Zero(t, FromMessage((*logv1.LogConfig)(nil)))

	ToMessage(api.LogConfig{RetentionAge: -time.Nanosecond}, got)
	require.EqualValues(t, -1, got.GetRetentionAgeMicros(), "0 would mean no limit")
	require.Empty(t, Absent(got), "a zero is sent too")

	extreme := FromMessage(&logv1.LogConfig{RetentionAgeMicros: new(int64(math.MaxInt64)), Durability: logv1.Durability(256).Enum()})
	require.Positive(t, extreme.RetentionAge)
	require.ErrorIs(t, Check(extreme, false), api.ErrInvalid, "the durability is unknown")
}

func TestOlderClientResetsNothing(t *testing.T) {
	present := api.LogConfig{
		Zone: "east", RetentionAge: time.Hour, RetentionBytes: 3, Durability: api.DurabilityJournal, ProducerExpiry: time.Hour,
		Compaction: api.Compaction{Enabled: true, MinLag: time.Minute},
	}
	var configured, forked api.LogConfig
	Absent((*logv1.LogConfig)(nil)).Copy(&configured, present)
	Inherited(&logv1.LogConfig{}).Copy(&forked, present)

	present.Zone = "" // every client knows it
	require.Equal(t, present, configured)
	require.Equal(t, api.LogConfig{ProducerExpiry: time.Hour, Compaction: present.Compaction}, forked)
}

func TestCheck(t *testing.T) {
	journal := api.LogConfig{Durability: api.DurabilityJournal}
	require.NoError(t, Check(journal, false))
	require.ErrorContains(t, Check(journal, true), "stateless")
	require.ErrorContains(t, Check(api.LogConfig{ProducerExpiry: time.Second}, false), "at least a minute")
	require.ErrorContains(t, Check(api.LogConfig{Compaction: api.Compaction{DirtyRatio: math.NaN()}}, false), "dirty ratio")
}

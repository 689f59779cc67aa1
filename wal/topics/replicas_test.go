package topics_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/wal/topics"
)

// layoutOf returns a layout with a broker for each letter, which is its zone.
func layoutOf(zones string) (l topics.Layout) {
	for i, zone := range zones {
		l.Brokers = append(l.Brokers, topics.Broker{ID: int32(i + 1), Zone: string(zone)})
	}
	return l
}

func TestReplicasCoverTheZones(t *testing.T) {
	l := layoutOf("aabbc")
	require.Equal(t, 3, l.Factor(topics.Config{}))
	require.Equal(t, []int32{1, 3, 5}, l.Replicas(1, 3))
	require.Equal(t, []int32{4, 5, 2, 3, 1, 4}, l.Replicas(4, 6))
	require.Len(t, l.Replicas(topics.NoBroker, 2), 2)
}

func TestReplicasOfTooFewBrokers(t *testing.T) {
	require.Equal(t, []int32{1, 1, 1}, layoutOf("a").Replicas(1, 3))
	require.Empty(t, layoutOf("").Replicas(topics.NoBroker, 3))
}

func TestFactor(t *testing.T) {
	for _, c := range []struct {
		zones    string
		settings map[string]string
		want     int
	}{
		{"", nil, 1},
		{"aaa", nil, 1},
		{"abc", map[string]string{topics.ReplicationFactor: "1", topics.MinInSync: "2"}, 1},
		{"a", map[string]string{topics.MinInSync: "1"}, 1},
		{"a", map[string]string{topics.MinInSync: "2"}, 3},
		{"abcd", map[string]string{topics.MinInSync: "2"}, 4},
		{"a", map[string]string{topics.MinInSync: "9223372036854775807"}, topics.ReplicasMax},
	} {
		require.Equal(t, c.want, layoutOf(c.zones).Factor(topics.Config{Settings: c.settings}), "zones %q, %v", c.zones, c.settings)
	}
}

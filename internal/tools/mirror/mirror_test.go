package mirror

import (
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/records"
	"github.com/wpd-io/wpd/wal/topics"
)

func TestOriginText(t *testing.T) {
	// The cluster's id is escaped, so that it cannot pass for the separator.
	o := originOf("a, topic id b", [16]byte{0xff, 15: 1})
	require.Equal(t, "Kafka cluster a%2C%20topic%20id%20b, topic id _wAAAAAAAAAAAAAAAAAAAQ", o.String())
	parsed, ok := parseOrigin(o.String())
	require.True(t, ok)
	require.Equal(t, o, parsed)

	for _, other := range []string{"", "Kafka cluster a", "backup of a, topic id b"} {
		_, ok := parseOrigin(other)
		require.False(t, ok, other)
	}
}

func TestOriginContinues(t *testing.T) {
	first, second := [16]byte{1}, [16]byte{2}
	require.True(t, originOf("a", first).continuedBy(originOf("a", first)))
	require.True(t, originOf("a", [16]byte{}).continuedBy(originOf("a", first)), "the source was upgraded")
	require.False(t, originOf("a", first).continuedBy(originOf("a", second)), "the topic was created again")
	require.False(t, originOf("a", first).continuedBy(originOf("a", [16]byte{})))
	require.False(t, originOf("a", [16]byte{}).continuedBy(originOf("b", first)))
}

func TestFingerprintsTellRecordsApart(t *testing.T) {
	ab := []byte("ab")
	distinct := []records.Record{
		{},
		{Offset: 1},
		{Timestamp: 1},
		{Key: []byte{}},
		{Value: []byte{}},
		{Key: ab},
		{Value: ab},
		{Key: ab[:1], Value: ab[1:]},
		{Headers: []fragment.Header{{Key: "a"}}},
		{Headers: []fragment.Header{{Key: "a", Value: []byte{}}}},
		{Headers: []fragment.Header{{Key: "a"}, {Key: "b"}}},
		{Headers: []fragment.Header{{Key: "b"}, {Key: "a"}}},
	}
	for i, a := range distinct {
		for j, b := range distinct {
			require.Equal(t, i == j, fingerprintOf(a) == fingerprintOf(b), "%+v and %+v", a, b)
		}
	}
}

func TestKeepsMore(t *testing.T) {
	for _, c := range []struct {
		name, value, other string
		want               bool
	}{
		{"retention.ms", "2", "1", true},
		{"retention.ms", "1", "1", false},
		{"retention.ms", "-1", "0", true},
		{"retention.ms", "5", "-1", false},
		{"retention.ms", "-1", "-1", false},
		{topics.CleanupPolicy, "compact", "compact,delete", true},
		{topics.CleanupPolicy, "compact,delete", "compact", false},
		{topics.CleanupPolicy, "delete", "compact", true}, // each keeps records that the other removes
		{topics.CleanupPolicy, "compact", "delete", true},
	} {
		require.Equal(t, c.want, keepsMore(c.name, c.value, c.other), "%+v", c)
	}
}

// A later run must end with the error of the run that stored the stop.
func TestStoredStopKeepsItsCause(t *testing.T) {
	for _, stop := range []error{ErrDiverged, ErrMissed, errMissedDeletions} {
		cause := causeOf(fmt.Errorf("partition 0: %w", stop))
		later := storedStop{&logv1.MirrorState{StopCause: cause}}
		require.ErrorIs(t, later, stop)
		require.Equal(t, cause, causeOf(later))
	}
	require.Empty(t, causeOf(errors.New("the source is down")))

	require.True(t, outranks(causeTrimmed, ""))
	require.True(t, outranks(causeDiverged, causeDeletions), "a flag lifts missed deletions, and must not lift the divergence")
	require.False(t, outranks(causeDeletions, causeDiverged))
	require.False(t, outranks(causeTrimmed, causeDiverged))
}

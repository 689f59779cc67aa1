package topiccmd

import (
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
)

func resetTo(to string, topics ...string) (*logv1.ResetGroupRequest, error) {
	r := &logv1.ResetGroupRequest{}
	return r, parseReset(&cobra.Command{}, r, to, topics)
}

func TestWhereAResetGoes(t *testing.T) {
	for to, want := range map[string]any{
		"Earliest":             &logv1.ResetGroupRequest_Earliest{Earliest: true},
		"tail":                 &logv1.ResetGroupRequest_Latest{Latest: true},
		"0":                    &logv1.ResetGroupRequest_Offset{},
		"1970-01-01T00:00:01Z": &logv1.ResetGroupRequest_TimeMicros{TimeMicros: 1e6},
	} {
		r, err := resetTo(to)
		require.NoError(t, err, to)
		require.Equal(t, want, r.GetTo(), to)
	}
	for to, says := range map[string]string{
		"": "--to is missing", "-1": "an offset from 0", "soon": "an offset from 0", "2020-02-30": "no such date", "2999-01-01": "in the future",
	} {
		_, err := resetTo(to)
		require.ErrorContains(t, err, says, to)
	}
}

func TestWhichPartitionsAResetCovers(t *testing.T) {
	r, err := resetTo("0", "shop/orders", "clicks:0,2")
	require.NoError(t, err)
	require.Equal(t, []*logv1.TopicPartitions{{Topic: "shop..orders"}, {Topic: "clicks", Partitions: []int32{0, 2}}}, r.GetTopics())
	for _, topic := range []string{"clicks:", "clicks:0,", "clicks:-1", "clicks:2147483648"} {
		_, err := resetTo("0", topic)
		require.ErrorContains(t, err, "want TOPIC, or TOPIC:0,2", topic)
	}
}

func TestHiddenTopicsMakeTheLagALowerBound(t *testing.T) {
	lagging := []*logv1.GroupTopic{{Lag: 1000}, {Lag: 234}}
	for want, g := range map[string]*logv1.Group{
		"0":              {},
		"1,234":          {Topics: lagging},
		"at least 1,234": {Topics: lagging, HiddenTopics: 1},
		"unknown":        {HiddenTopics: 1},
	} {
		require.Equal(t, want, makeGroupJSON(g).lagText())
	}
}

func TestAClientsTextCannotControlTheTerminal(t *testing.T) {
	for text, want := range map[string]string{"billing 1": "billing 1", "": "-", "a\x1b[2J\n": `"a\x1b[2J\n"`} {
		require.Equal(t, want, clientText(text))
	}
}

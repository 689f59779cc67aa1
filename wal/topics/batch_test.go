package topics_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/records/recordtest"
	"github.com/wpd-io/wpd/wal/topics"
)

func TestBatchCheck(t *testing.T) {
	sent := recordtest.Encode(0, recordtest.Values("a")...)
	builder := fragment.NewKafkaBuilder(len(sent))
	copy(builder.Bytes(), sent)
	records, _, err := builder.Finish(fragment.KafkaOptions{})
	require.NoError(t, err)
	for _, p := range []topics.Producer{{}, {ID: 7, Epoch: 1, Sequence: 2}, {ID: -1, Epoch: -1, Sequence: -1}} {
		require.NoError(t, topics.Batch{Records: records, Producer: p}.Check())
	}
	for name, b := range map[string]topics.Batch{
		"no records":          {},
		"a negative epoch":    {Records: records, Producer: topics.Producer{Epoch: -1}},
		"a negative sequence": {Records: records, Producer: topics.Producer{Sequence: -1}},
	} {
		require.ErrorIs(t, b.Check(), api.ErrInvalid, name)
	}
}

package e2e

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
)

// Offsets count from 0 and LSNs from 1, so each kind of reset must convert.
func TestResetReachesTheExactOffset(t *testing.T) {
	inWorld(t, 1, nil, func(w *world) {
		w.produce(10)
		log, err := w.Client().Log(w.Context(), "t~0")
		require.NoError(w, err)
		require.NoError(w, log.Trim(w.Context(), 4)) // offset 3 is the first
		m, admin := w.member("g"), w.admin(0)
		to := func(offset int64) *logv1.ResetGroupRequest {
			return &logv1.ResetGroupRequest{To: &logv1.ResetGroupRequest_Offset{Offset: offset}}
		}
		const before = 7
		for name, c := range map[string]struct {
			request *logv1.ResetGroupRequest
			want    int64
			refusal string
		}{
			"earliest":       {&logv1.ResetGroupRequest{To: &logv1.ResetGroupRequest_Earliest{Earliest: true}}, 3, ""},
			"latest":         {&logv1.ResetGroupRequest{To: &logv1.ResetGroupRequest_Latest{Latest: true}}, 10, ""},
			"first offset":   {to(3), 3, ""},
			"middle":         {to(5), 5, ""},
			"end":            {to(10), 10, ""},
			"trimmed":        {to(2), before, "offset 2 is trimmed; the first one left is 3"},
			"beyond the end": {to(11), before, "offset 11 is beyond the end, which is 10"},
			"negative":       {to(-1), before, "an offset from 0"},
		} {
			require.NoError(w, m.commit(before, 1))
			c.request.Name = "g"
			c.request.Topics = []*logv1.TopicPartitions{{Topic: "t", Partitions: []int32{0}}}
			answer, err := admin.ResetGroup(w.Context(), c.request)
			require.Equal(w, map[string]int64{"t/0": c.want, "t/1": 1}, m.committed(), name)
			if c.refusal != "" {
				require.ErrorIs(w, err, api.ErrInvalid, name)
				require.ErrorContains(w, err, c.refusal, name)
				continue
			}
			require.NoError(w, err, name)
			require.Len(w, answer.Changes, 1, name)
			require.EqualValues(w, before, answer.Changes[0].GetFrom(), name)
			require.Equal(w, c.want, answer.Changes[0].To, name)
		}
	})
}

package topicfork_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
)

const uncommitted = -1

// commit gives a group its offsets in a topic, by partition. Each has the metadata "m".
func (w *world) commit(group, topic string, offsets ...int64) {
	t := &logv1.GroupTopic{Name: topic}
	for n, offset := range offsets {
		p := &logv1.GroupPartition{Partition: int32(n)}
		if offset != uncommitted {
			p.Offset = &offset
			p.Metadata = []byte("m")
		}
		t.Partitions = append(t.Partitions, p)
	}
	w.groups[group] = &logv1.Group{Topics: []*logv1.GroupTopic{t}}
}

// offsetsInFork returns a group's offsets, each followed by its metadata.
func (w *world) offsetsInFork(group string) map[int32]string {
	topic := w.groups[group].GetTopics()[0]
	require.Equal(w, "fork", topic.GetName())
	all := map[int32]string{}
	for _, p := range topic.GetPartitions() {
		all[p.GetPartition()] = fmt.Sprintf("%d%s", p.GetOffset(), p.GetMetadata())
	}
	return all
}

// copying returns a request that copies groups. The names come in pairs.
func copying(names ...string) *logv1.ForkTopicRequest {
	r := &logv1.ForkTopicRequest{}
	for i := 0; i < len(names); i += 2 {
		r.Groups = append(r.Groups, &logv1.GroupCopy{From: names[i], To: names[i+1]})
	}
	return r
}

func TestOffsetsAreCopiedUpToTheEndOfTheFork(t *testing.T) {
	inWorld(t, 4, func(w *world) {
		w.record(0, 0, 1, 1, 2, 2)
		r := copying("old", "new")
		r.AtMicros = moment()
		w.record(2)
		w.commit("old", "source", 1, 2, 3, uncommitted, 7) // the last is of a partition that the source has gained

		answer := w.fork(r, 2, 2, 2, 0)
		require.Equal(w, map[int32]string{0: "1m", 1: "2m", 2: "2"}, w.offsetsInFork("new"))
		require.Len(w, answer.Groups, 1)
		require.EqualValues(w, 3, answer.Groups[0].Partitions)
		require.Equal(w, []uint32{2}, answer.Groups[0].Lowered)
		requireWarning(w, answer, "beyond the end of the fork in partition 2,")
	})
}

// A transaction commits its records and its offsets together.
func TestOffsetsAreReadWhileCommitsArePaused(t *testing.T) {
	inWorld(t, 2, func(w *world) {
		consumeOneMore := func() {
			w.record(0)
			w.commit("old", "source", int64(len(w.partitions[0].batches)))
		}
		consumeOneMore()
		w.beforePause = consumeOneMore
		w.beforeResume = consumeOneMore
		w.fork(copying("old", "new"), 2, 0)
		require.Equal(w, map[int32]string{0: "2m"}, w.offsetsInFork("new"))
	})
}

func TestRepeatedForkKeepsTheProgressOfACopy(t *testing.T) {
	inWorld(t, 2, func(w *world) {
		w.record(0)
		w.commit("old", "source", 1)
		w.fork(copying("old", "new"), 1, 0)
		w.commit("new", "fork", 5)

		r := copying("old", "new", "old", "second")
		r.IfNotExists = true
		requireWarning(w, w.fork(r, 1, 0), `"new" has offsets in the fork already`)
		require.Equal(w, map[int32]string{0: "5m"}, w.offsetsInFork("new"))
		require.Equal(w, map[int32]string{0: "1m"}, w.offsetsInFork("second"))
	})
}

func TestCopyThatWouldFailRefusesTheFork(t *testing.T) {
	inWorld(t, 2, func(w *world) {
		w.commit("old", "source", 0)
		w.commit("elsewhere", "other", 0)
		w.commit("idle", "source", uncommitted)
		w.groups["busy"] = &logv1.Group{MemberCount: 1}
		for r, want := range map[*logv1.ForkTopicRequest]error{
			copying("old", ""):                  api.ErrInvalid,
			copying("", "new"):                  api.ErrInvalid,
			copying("old", "new", "old", "new"): api.ErrInvalid,
			copying("elsewhere", "new"):         api.ErrInvalid,
			copying("idle", "new"):              api.ErrInvalid,
			copying("unknown", "new"):           api.ErrNotFound,
			copying("old", "busy"):              api.ErrForbidden,
		} {
			require.ErrorIs(w, w.refused(r), want, "%v", r)
		}

		var names []string
		for n := range 17 {
			names = append(names, "old", fmt.Sprint("new", n))
		}
		require.ErrorAs(w, w.refused(copying(names...)), new(*api.LimitError))
		require.Zero(w, w.pauses)
		require.Len(w, w.fork(copying(names[2:]...), 0, 0).Groups, 16)
	})
}

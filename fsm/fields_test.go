package fsm

import (
	"bytes"
	"math"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/internal/dev/logfields"
	"github.com/wpd-io/wpd/wal/api"
)

// withFullLog returns a state with a log of which no field is zero. Its tail is 50.
func withFullLog(t *testing.T) (*State, *Log) {
	s := New()
	mustApply(t, s, NewInitCluster(fragment.ClusterID{1}, FeatureLevel))
	mustApply(t, s, NewRegisterBoot(Node{Identity: "n", Name: "n", Boot: 1, Feature: FeatureLevel}))
	mustApply(t, s, NewGrantChain("n", 1, Grant{Window: 1}))
	mustApply(t, s, NewSetTrashWindow(100))
	s.highestLog = 10
	s.highestAttachment = 10
	key := fragment.KeyID{7}
	l := &Log{
		ID: 10, Name: "l", ConfigVersion: 5, Generation: math.MaxUint32<<32 + 1, Term64: 1 << 40, Released: true, Attachment: 4,
		Config: LogConfig{
			EntryBytesMax: 100, Dedicated: true, Zone: "z", RetentionAge: 1, RetentionBytes: 2, Journal: true, Attributes: "a", Key: key,
			Topic: fragment.Topic{ID: 10, Partitions: 1, Settings: "{}"}, Compaction: fragment.Compaction{Enabled: true}, ProducerExpiry: 3,
		},
		Extents: []Extent{
			{Epoch: 1, Attachment: 2, First: 10, End: 20},
			{Epoch: 1, Attachment: 3, Previous: 2, First: 20, End: 30},
			{Epoch: 1, Attachment: 4, Previous: 3, First: 30},
		},
		First: 5, Created: 1, Holds: []api.Hold{{Name: "h", From: 6}}, Expired: 2, Creator: "ann", Importer: 3, FormerID: 2, InheritedFrom: 1,
		Fork: &fragment.Fork{
			At: 10, Time: 1, Ancestors: []fragment.Ancestor{{Log: 1, Name: "source"}},
			Shared: []fragment.SharedExtent{{Log: 1, Epoch: 1, Attachment: 1, First: 1, End: 10}},
		},
		Import:        &fragment.Import{Source: "elsewhere", First: 1},
		Mirror:        &MirrorState{Overrides: []string{"retention.ms=-1"}},
		Base:          &fragment.Base{Log: 3, Key: key, Directory: 2, Tail: 3, From: 1, Start: 2, To: 5},
		Snapshots:     []LogSnapshot{{Data: 4, Next: 20, KeepFrom: 20, Bytes: 3, Chunks: 2}},
		ValueSpans:    []ValueSpan{{First: 11, Last: 13}},
		recoveredEnds: []recoveredEnd{{from: 1, to: 2, end: 10}},
	}
	s.putLog(l)
	require.NoError(t, s.Check())
	return s, l
}

func TestFieldsOfALogFollowTheTable(t *testing.T) {
	fork := func(l *Log) *fsmpb.CreateLog {
		config := l.Config
		config.Key = fragment.KeyID{8}
		return NewCreateLog("fork", config, 9).GetCreateLog()
	}
	for o, do := range map[logfields.Operation]func(*State, *Log) *Log{
		logfields.Fork: func(s *State, l *Log) *Log {
			forked := mustApply(t, s, NewForkLog(fork(l), l.ID, 50, 9)).Log

			create := fork(l)
			create.Name = "topic"
			partition := *mustApply(t, s, NewForkTopic(create, l.ConfigVersion, []*fsmpb.ForkLog{{Source: uint64(l.ID), At: 50, TimeMicros: 9}})).Log
			partition.ID = forked.ID
			partition.Name = forked.Name
			partition.Config.Topic = fragment.Topic{}
			require.Equal(t, forked, &partition, "the fork of a topic differs in nothing else")
			return forked
		},
		logfields.Trash: func(s *State, l *Log) *Log {
			mustApply(t, s, NewReleaseHold(l.ID, "h"))
			remove := NewDeleteLog(l.ID)
			KeepInTrash(remove, &fsmpb.KeepInTrash{})
			item := mustApply(t, s, remove).Trash.Kept
			return mustApply(t, s, NewRestoreTrash(item.ID, l.Name, 9, "", []*fsmpb.ForkLog{{At: 50}})).Log
		},
		logfields.Recovery: func(s *State, l *Log) *Log {
			s, err := Restore(bytes.NewReader(snapshotOf(t, s)), nil)
			require.NoError(t, err)
			mustApply(t, s, NewNextIncarnation(1, 1, 10, 10, []string{"n"}, "n"))
			return mustApply(t, s, NewAdoptExtents(Log{ID: l.ID, Generation: l.Generation + 9}, l.Attachment, false)).Log
		},
	} {
		s, before := withFullLog(t)
		after := do(s, before)
		for _, pair := range [][2]any{{*before, *after}, {before.Config, after.Config}} {
			problems, unset := logfields.Compare(o, pair[0], pair[1])
			require.Empty(t, problems)
			require.Empty(t, unset, "withFullLog must set every field")
		}
	}
	problems, _ := logfields.Compare(logfields.Fork, fragment.LogState{}, fragment.LogState{})
	require.Empty(t, problems, "internal/maintenance/e2e compares these fields, but each must have its row")
}

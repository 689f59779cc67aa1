package e2e

import (
	"context"
	"io"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
)

// logCalls has a request for every call that takes a log's name and its id together.
func logCalls(log string, id uint64) map[protoreflect.Name]proto.Message {
	start := &logv1.CursorStart{From: logv1.ReadFrom_READ_FROM_EARLIEST}
	atomic := &logv1.AppendAtomicRequest{Id: "wpd-atomic-x", Sequence: 1, Parts: []*logv1.AtomicPart{{Log: log, LogId: id, Entries: texts("x")}}}
	head := &logv1.AtomicHead{
		Request: &logv1.AppendAtomicRequest{Id: "wpd-atomic-y", Sequence: 1, Parts: []*logv1.AtomicPart{{Log: log, LogId: id}}},
		Items:   1,
	}
	return map[protoreflect.Name]proto.Message{
		"AppendEntries":      &logv1.AppendEntriesRequest{Log: log, LogId: id, Entries: texts("x")},
		"AppendIf":           &logv1.AppendIfRequest{Log: log, IfLogId: id, Entries: texts("x"), IfTail: 1, Id: "x", Create: &logv1.LogConfig{}},
		"AppendStream":       &logv1.AppendStreamRequest{Kind: &logv1.AppendStreamRequest_Open{Open: &logv1.StreamOpen{Log: log, LogId: id, Producer: "p"}}},
		"AppendAtomic":       atomic,
		"AppendAtomicStream": &logv1.AppendAtomicStreamRequest{Head: head},
		"ReadEntries":        &logv1.ReadEntriesRequest{Log: log, LogId: id},
		"FilterEntries":      &logv1.FilterEntriesRequest{Log: log, LogId: id, Where: "true"},
		"OpenCursor":         &logv1.OpenCursorRequest{Log: log, LogId: id, Name: "c", Start: start},
		"CommitCursor":       &logv1.CommitCursorRequest{Log: log, LogId: id, Name: "c", Epoch: 1, NextLsn: 1},
		"SetCursor":          &logv1.SetCursorRequest{Log: log, LogId: id, Name: "c", To: start},
		"DeleteCursor":       &logv1.DeleteCursorRequest{Log: log, LogId: id, Name: "c"},
		"GetCursor":          &logv1.GetCursorRequest{Log: log, LogId: id, Name: "c"},
		"ListCursors":        &logv1.ListCursorsRequest{Log: log, LogId: id},
		"WriteSnapshot":      &logv1.WriteSnapshotRequest{Log: log, LogId: id, NextLsn: 1, Last: true},
		"ReadSnapshot":       &logv1.ReadSnapshotRequest{Log: log, LogId: id},
		"AppendValue":        &logv1.AppendValueRequest{Log: log, LogId: id, Last: true},
		"ReadValue":          &logv1.ReadValueRequest{Log: log, LogId: id, Lsn: 1},
	}
}

// topicCalls is logCalls for a topic.
func topicCalls(topic string, id uint64) map[protoreflect.Name]proto.Message {
	deletion := &logv1.DeleteTopicRequest{Name: topic, Id: id}
	return map[protoreflect.Name]proto.Message{
		"AppendRecords":  &logv1.AppendRecordsRequest{Topic: topic, LogId: id, Part: []byte("x")},
		"ConfigureTopic": &logv1.ConfigureTopicRequest{Name: topic, Id: id},
		"DeleteTopic":    deletion,
		"ForkTopic":      &logv1.ForkTopicRequest{Source: topic, SourceId: id, Name: "fork"},
		"PreviewChange":  &logv1.PreviewChangeRequest{Change: &logv1.PreviewChangeRequest_DeleteTopic{DeleteTopic: deletion}},
	}
}

// otherCalls have a name and an id that do not select a live log or topic.
var otherCalls = []protoreflect.Name{
	"RestoreTrash", "PurgeTrash", // of an item of the trash
	"ResetGroup",                                                                                // of a dry run's result, which is refused unless the call would do exactly the same
	"Pull", "Answer", "GetSubscription", "ResetSubscription", "SkipEntry", "DeleteSubscription", // of a subscription, within the log that the name selects
}

// hasNameAndID reports whether a message, or one within it, can name a thing in both ways at once.
func hasNameAndID(m protoreflect.MessageDescriptor) bool {
	fields := m.Fields()
	for i := range fields.Len() {
		f := fields.Get(i)
		if f.Message() != nil && hasNameAndID(f.Message()) {
			return true
		}
		if f.Kind() != protoreflect.StringKind || f.ContainingOneof() != nil {
			continue
		}
		ids := map[protoreflect.Name][]protoreflect.Name{"name": {"id"}, "topic": {"log_id"}}[f.Name()]
		thing := protoreflect.Name(strings.TrimSuffix(string(f.Name()), "_name"))
		for _, name := range append(ids, thing+"_id", "if_"+thing+"_id") {
			if id := fields.ByName(name); id != nil && id.Kind() == protoreflect.Uint64Kind {
				return true
			}
		}
	}
	return false
}

func TestEveryCallWithANameAndAnIDHasARow(t *testing.T) {
	var want []protoreflect.Name
	for _, m := range methods("wpd.log.", "wpd.admin.") {
		if hasNameAndID(m.Input()) {
			want = append(want, m.Name())
		}
	}
	rows := slices.Concat(slices.Collect(maps.Keys(logCalls("", 0))), slices.Collect(maps.Keys(topicCalls("", 0))), otherCalls)
	require.ElementsMatch(t, want, rows, "list A has the calls, and list B the rows of logCalls and topicCalls")
}

// callEach sends each request as the only one of its call, and returns the errors of the first responses.
func (p *plain) callEach(requests map[protoreflect.Name]proto.Message) map[protoreflect.Name]error {
	results := make(map[protoreflect.Name]error)
	for _, m := range methods("wpd.log.") {
		if request := requests[m.Name()]; request != nil {
			results[m.Name()] = p.callOnce(m, request)
		}
	}
	require.Len(p.t, results, len(requests))
	return results
}

func (p *plain) callOnce(m method, request proto.Message) error {
	ctx, cancel := context.WithCancel(p.ctx)
	defer cancel()
	s, err := p.cc.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, "/"+m.String())
	require.NoError(p.t, err)
	messages := []proto.Message{request}
	if m.Name() == "AppendAtomicStream" {
		messages = append(messages, &logv1.AppendAtomicStreamRequest{Entries: texts("")})
	}
	for _, message := range messages {
		if err := s.SendMsg(message); err != io.EOF { // then the response says why
			require.NoError(p.t, err)
		}
	}
	require.NoError(p.t, s.CloseSend())
	response := newMessage(p.t, m.Output())
	err = s.RecvMsg(response)
	if preview, ok := response.(*logv1.PreviewChangeResponse); ok && preview.GetRefusal() != nil {
		return rpc.FromError(preview.GetRefusal())
	}
	return rpc.FromStatus(err, true)
}

func TestNameWithTheIDOfAnotherLog(t *testing.T) {
	inPlain(t, func(t *testing.T, p *plain) {
		refused := func(when string, id wpd.LogID) {
			time.Sleep(time.Second) // every node learns of the last change
			for call, err := range p.callEach(logCalls("a", uint64(id))) {
				assert.ErrorIs(t, err, api.ErrDeleted, "%s, %s", call, when)
			}
		}
		refused("with the id of a log that exists", p.world.log("b").ID())
		require.NoError(t, p.Client().Delete(p.world.ctx, "a"))
		refused("after the deletion", p.log.ID())
		current := p.world.log("a")
		refused("after the name was created again", p.log.ID())

		tail, err := current.Tail(p.world.ctx, wpd.Linearizable())
		require.NoError(t, err)
		require.EqualValues(t, 1, tail)
		for call, err := range p.callEach(logCalls("a", uint64(current.ID()))) {
			assert.NotErrorIs(t, err, api.ErrDeleted, call)
			assert.NotErrorIs(t, err, api.ErrInvalid, call)
		}
	})
}

func TestNameWithTheIDOfAnotherTopic(t *testing.T) {
	inPlain(t, func(t *testing.T, p *plain) {
		topics := logv1.NewTopicServiceClient(p.cc)
		create := &logv1.CreateTopicRequest{Name: "t", Partitions: 1}
		old, err := topics.CreateTopic(p.ctx, create)
		require.NoError(t, err)
		_, err = topics.DeleteTopic(p.ctx, &logv1.DeleteTopicRequest{Name: "t"})
		require.NoError(t, err)
		_, err = topics.CreateTopic(p.ctx, create)
		require.NoError(t, err)
		for call, err := range p.callEach(topicCalls("t", old.GetTopic().GetId())) {
			assert.ErrorIs(t, err, api.ErrNotFound, call)
		}
	})
}

// The other log has the entries, so DELETED would hide that the append was committed.
func TestRepeatedAtomicAppendToARecreatedName(t *testing.T) {
	inPlain(t, func(t *testing.T, p *plain) {
		p.world.log("b")
		request := &logv1.AppendAtomicRequest{Id: "x", Sequence: 1, Parts: []*logv1.AtomicPart{
			{Log: "a", LogId: uint64(p.log.ID()), Entries: texts("x")}, {Log: "b", Entries: texts("y")},
		}}
		transactions := logv1.NewTransactionServiceClient(p.cc)
		_, err := transactions.AppendAtomic(p.ctx, request)
		require.NoError(t, err)
		require.NoError(t, p.Client().Delete(p.world.ctx, "a"))
		p.world.log("a")
		time.Sleep(time.Second) // every node learns of it
		_, err = transactions.AppendAtomic(p.ctx, request)
		require.ErrorIs(t, rpc.FromStatus(err, true), api.ErrStored)
	})
}

func TestResponsesHaveTheLogID(t *testing.T) {
	inPlain(t, func(t *testing.T, p *plain) {
		request := &logv1.AppendIfRequest{Log: "new", Entries: texts("x"), IfTail: 1, Id: "one", Create: &logv1.LogConfig{}}
		first, err := p.entries.AppendIf(p.ctx, request)
		require.NoError(t, err)
		log, err := p.Client().Log(p.world.ctx, "new")
		require.NoError(t, err)
		require.EqualValues(t, log.ID(), first.GetLogId())
		repeat, err := p.entries.AppendIf(p.ctx, request)
		require.NoError(t, err)
		require.EqualValues(t, log.ID(), repeat.GetLogId())

		stream, err := p.entries.ReadEntries(p.ctx, &logv1.ReadEntriesRequest{Log: "new", Level: &logv1.Level{Linearizable: true}})
		require.NoError(t, err)
		for range 2 {
			response, err := stream.Recv()
			require.NoError(t, err)
			require.EqualValues(t, log.ID(), response.GetLogId())
		}

		filtered, err := logv1.NewFilterServiceClient(p.cc).FilterEntries(p.ctx, &logv1.FilterEntriesRequest{Log: "new", Where: "true"})
		require.NoError(t, err)
		page, err := filtered.Recv()
		require.NoError(t, err)
		require.EqualValues(t, log.ID(), page.GetLogId())
	})
}

package console

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/frontend/httpapi"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
)

// logAPI begins the names of the methods in package wpd.log.v1.
const logAPI = "wpd.log.v1."

// previewers are the methods whose effect depends on more than their request says.
var previewers = map[string]previewer{
	logAPI + "LogService/ConfigureLog":        previewWith(previewRelease[*logv1.ConfigureLogRequest]),
	logAPI + "LogService/TrimLog":             previewWith(previewRelease[*logv1.TrimLogRequest]),
	logAPI + "LogService/DeleteLog":           previewWith(previewRelease[*logv1.DeleteLogRequest]),
	logAPI + "RetentionService/TrimLogByTime": previewWith(previewRelease[*logv1.TrimLogByTimeRequest]),
	logAPI + "TopicService/ConfigureTopic":    previewWith(previewRelease[*logv1.ConfigureTopicRequest]),
	logAPI + "TopicService/DeleteTopic":       previewWith(previewTopicDeletion),

	logAPI + "LogService/DeleteProducer":           previewWith(previewProducer),
	logAPI + "RetentionService/SetHold":            previewWith(ofMetadata(previewSetHold)),
	logAPI + "RetentionService/ReleaseHold":        previewWith(ofMetadata(previewReleaseHold)),
	logAPI + "TopicService/CreateTopic":            previewWith(ofMetadata(previewDefaults)),
	logAPI + "TopicService/GrowTopic":              previewWith(ofMetadata(previewGrowth)),
	logAPI + "CursorService/SetCursor":             previewWith(previewCursor),
	logAPI + "GroupService/DeleteGroup":            previewWith(previewGroup),
	logAPI + "TransactionService/AbortTransaction": previewWith(previewTransaction),
	logAPI + "TrashService/SetTrashWindow":         previewWith(ofMetadata(previewTrashWindow)),
}

// ofMetadata is for a preview that reads this node's copy of the metadata, which may lag.
func ofMetadata[Q proto.Message](f previewFunc[Q]) previewFunc[Q] {
	return func(ctx context.Context, n Node, who caller, request Q) (preview, error) {
		if err := n.Confirm(ctx); err != nil {
			return preview{}, err
		}
		return f(ctx, n, who, request)
	}
}

// release is the view of a change that may remove entries. It has either Preview or Failure.
type release struct {
	Preview *message `json:"preview,omitempty"`
	Failure string   `json:"failure,omitempty"` // why there is no preview; the change itself may still work
	// Partitions is the number that the deletion of a topic removes.
	Partitions int `json:"partitions,omitempty"`
}

// previewRelease previews a request that PreviewChange takes.
func previewRelease[Q proto.Message](ctx context.Context, n Node, who caller, request Q) (preview, error) {
	question := new(logv1.PreviewChangeRequest)
	fields := question.ProtoReflect().Descriptor().Fields()
	for i := range fields.Len() {
		if field := fields.Get(i); field.Message() == request.ProtoReflect().Descriptor() {
			question.ProtoReflect().Set(field, protoreflect.ValueOfMessage(request.ProtoReflect()))
		}
	}
	answer, err := invoke[*logv1.PreviewChangeResponse](ctx, n, who, logAPI+"PreviewService/PreviewChange", question)
	if failed, ok := errors.AsType[rpcError](err); ok && httpapi.StatusOf(rpc.FromError(failed.detail)) >= http.StatusInternalServerError {
		return preview{release{Failure: err.Error()}, effect{Facts: []string{"the effect of the change is unknown"}}}, nil
	}
	if err != nil {
		return preview{}, err
	}
	return preview{release{Preview: &message{answer}}, effectOf(answer)}, nil
}

// previewTopicDeletion adds the partitions. They need not have entries, but clients may already depend on them.
func previewTopicDeletion(ctx context.Context, n Node, who caller, q *logv1.DeleteTopicRequest) (preview, error) {
	p, err := previewRelease(ctx, n, who, q)
	if err != nil || p.Effect.refusal != nil {
		return p, err
	}
	if err := who.Allow(auth.Delete, q.GetName()); err != nil { // a preview that has failed may not have checked this
		return preview{}, err
	}
	view := p.View.(release)
	n.View(func(s *fsm.State) { view.Partitions = len(partitionsOf(s, q.GetName())) })
	p.View = view
	p.Effect.addFact("the number of partitions is %d", view.Partitions)
	return p, nil
}

func effectOf(p *logv1.PreviewChangeResponse) effect {
	if p.GetRefusal() != nil {
		return effect{refusal: p.GetRefusal()}
	}
	e := effect{Entries: p.GetEntries(), Undo: time.Duration(p.GetUndoMicros()) * time.Microsecond}
	if p.GetTightening() != nil {
		e.addFact("the settings keep less than the present ones")
	}
	if p.Entries == nil {
		e.addFact("the number of entries that go is unknown")
	}
	if p.GetFirstLsn() != 0 && p.GetEntries() != 0 {
		e.addFact("the trim ends before LSN %d", p.GetFirstLsn())
	}
	for _, u := range p.GetUnread() {
		consumer := "group " + u.GetGroup()
		if u.GetCursor() != "" {
			consumer = "cursor " + u.GetCursor()
		}
		if u.Entries == nil {
			e.addFact("%s may not have read the entries that go", consumer)
		}
		e.Unread = append(e.Unread, unread{consumer, u.GetEntries()})
	}
	if p.GetMoreUnread()+p.GetHiddenGroups()+p.GetHiddenCursors() > 0 {
		e.addFact("further groups or cursors have not read the entries that go")
	}
	if p.GetUnreadUnknown() != "" {
		e.addFact("it is unknown who has read the entries that go")
	}
	for _, item := range p.GetPurged() {
		e.addFact("the trash loses item %d of %s", item.GetId(), item.GetName())
	}
	if p.GetMorePurged() > 0 {
		e.addFact("the number of further items that the trash loses is %d", p.GetMorePurged())
	}
	for _, key := range p.GetOtherKeys() {
		e.addFact("key %s may still read some of the entries", key.GetId())
	}
	if p.GetOtherKeysUnknown() != "" {
		e.addFact("other copies of the entries may stay readable")
	}
	return e
}

// showing returns a preview that has one fact.
func showing(view any, format string, args ...any) preview {
	p := preview{View: view}
	p.Effect.addFact(format, args...)
	return p
}

// previewCursor goes by the epoch, so that the commits of a running consumer do not prevent its reset.
func previewCursor(ctx context.Context, n Node, who caller, q *logv1.SetCursorRequest) (preview, error) {
	request := &logv1.GetCursorRequest{Log: q.GetLog(), LogId: q.GetLogId(), Name: q.GetName()}
	r, err := invoke[*logv1.GetCursorResponse](ctx, n, who, logAPI+"CursorService/GetCursor", request)
	if err != nil {
		return preview{}, err
	}
	return showing(message{r.GetCursor()}, "the cursor has been moved or opened again, and has epoch %d", r.GetCursor().GetEpoch()), nil
}

func previewProducer(ctx context.Context, n Node, who caller, q *logv1.DeleteProducerRequest) (preview, error) {
	request := &logv1.GetProducerRequest{LogId: q.GetLogId(), Name: q.GetName()}
	r, err := invoke[*logv1.GetProducerResponse](ctx, n, who, logAPI+"LogService/GetProducer", request)
	if err != nil {
		return preview{}, err
	}
	p := r.GetProducer()
	return showing(message{p}, "another writer has opened the producer, which has id %d and epoch %d", p.GetId(), p.GetEpoch()), nil
}

func previewSetHold(ctx context.Context, n Node, who caller, q *logv1.SetHoldRequest) (preview, error) {
	return previewHold(ctx, n, who, q.GetLogId(), q.GetHold().GetName())
}

func previewReleaseHold(ctx context.Context, n Node, who caller, q *logv1.ReleaseHoldRequest) (preview, error) {
	return previewHold(ctx, n, who, q.GetLogId(), q.GetName())
}

// previewHold has no view if the log has no such hold.
func previewHold(ctx context.Context, n Node, who caller, log uint64, name string) (preview, error) {
	r, err := invoke[*logv1.GetLogResponse](ctx, n, who, getLog, &logv1.GetLogRequest{Log: &logv1.GetLogRequest_Id{Id: log}, AllowStale: true})
	if err != nil {
		return preview{}, err
	}
	for _, hold := range r.GetLog().GetHolds() {
		if hold.GetName() == name {
			return showing(message{hold}, "hold %s begins at LSN %d", name, hold.GetFromLsn()), nil
		}
	}
	return preview{}, nil
}

func previewDefaults(ctx context.Context, n Node, who caller, _ *logv1.CreateTopicRequest) (preview, error) {
	r, err := invoke[*logv1.GetTopicDefaultsResponse](ctx, n, who, logAPI+"TopicDefaultsService/GetTopicDefaults", &logv1.GetTopicDefaultsRequest{})
	if err != nil {
		return preview{}, err
	}
	var defaults []string
	for _, setting := range r.GetDefaults() {
		defaults = append(defaults, setting.GetName()+"="+setting.GetValue())
	}
	return showing(message{r}, "the cluster's defaults for topics are: %s", cmp.Or(strings.Join(defaults, ", "), "none")), nil
}

func previewGrowth(ctx context.Context, n Node, who caller, q *logv1.GrowTopicRequest) (preview, error) {
	r, err := invoke[*logv1.GetTopicResponse](ctx, n, who, logAPI+"TopicService/GetTopic", &logv1.GetTopicRequest{Name: q.GetName()})
	if err != nil {
		return preview{}, err
	}
	t := r.GetTopic()
	return showing(message{t}, "the topic has id %d, and its number of partitions is %d", t.GetId(), t.GetPartitions()), nil
}

// groupOffsets is the view of a group's deletion.
type groupOffsets struct {
	Topics       []string `json:"topics"`
	HiddenTopics uint32   `json:"hiddenTopics"`
}

func previewGroup(ctx context.Context, n Node, who caller, q *logv1.DeleteGroupRequest) (preview, error) {
	r, err := invoke[*logv1.GetGroupResponse](ctx, n, who, logAPI+"GroupService/GetGroup", &logv1.GetGroupRequest{Name: q.GetName()})
	if err != nil {
		return preview{}, err
	}
	var e effect
	view := groupOffsets{Topics: []string{}, HiddenTopics: r.GetGroup().GetHiddenTopics()}
	for _, t := range r.GetGroup().GetTopics() {
		view.Topics = append(view.Topics, t.GetName())
		e.addFact("the group reads topic %s", t.GetName())
	}
	if view.HiddenTopics > 0 {
		e.addFact("the number of the group's topics that your token may not see is %d", view.HiddenTopics)
	}
	return preview{view, e}, nil
}

func previewTransaction(ctx context.Context, n Node, who caller, q *logv1.AbortTransactionRequest) (preview, error) {
	r, err := invoke[*logv1.GetTransactionResponse](ctx, n, who, logAPI+"TransactionService/GetTransaction", &logv1.GetTransactionRequest{Id: q.GetId()})
	if err != nil {
		return preview{}, err
	}
	t := r.GetTransaction()
	began := time.UnixMicro(t.GetBeganMicros()).UTC().Format(time.RFC3339Nano)
	return showing(message{t}, "the transaction is in state %s, and began at %s", t.GetState(), began), nil
}

// expiring is the view of a new window of the trash.
type expiring struct {
	Items int `json:"items"`
}

// previewTrashWindow counts the items that a shorter window expires. It goes by their expiry and not by their time,
// because a recovery restarts the window.
func previewTrashWindow(ctx context.Context, n Node, who caller, q *logv1.SetTrashWindowRequest) (preview, error) {
	window, err := invoke[*logv1.GetTrashWindowResponse](ctx, n, who, logAPI+"TrashService/GetTrashWindow", &logv1.GetTrashWindowRequest{})
	if err != nil {
		return preview{}, err
	}
	shortenedBy := window.GetWindowMicros() - q.GetWindowMicros()
	var view expiring
	var after, newest uint64
	for shortenedBy > 0 {
		page, err := invoke[*logv1.ListTrashResponse](ctx, n, who, logAPI+"TrashService/ListTrash", &logv1.ListTrashRequest{After: after})
		if err != nil {
			return preview{}, err
		}
		if len(page.GetItems()) == 0 {
			break
		}
		for _, item := range page.GetItems() {
			after = item.GetId()
			if q.GetWindowMicros() == 0 || item.GetExpiresMicros()-shortenedBy <= time.Now().UnixMicro() {
				view.Items++
				newest = item.GetId()
			}
		}
	}
	if view.Items == 0 {
		return preview{View: view}, nil
	}
	return showing(view, "the trash loses the items up to id %d", newest), nil
}

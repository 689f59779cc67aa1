package console

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
)

// A dialog acts only on what it has shown. Either its request names that exactly, as a purge names the id of an item,
// or the dialog shows the answer of previewCall and sends that answer's effect back with confirmCall. The node then
// previews the change again, and makes it only if the shown effect covers the present one.
const (
	previewCall = "console/Preview"
	confirmCall = "console/Confirm"

	// changeBodyBytesMax has room for the effect of a preview that names 100 consumers and 100 items of the trash.
	changeBodyBytesMax = 256 << 10
	// previewTimeout leaves PreviewChange the 20 s that it may take.
	previewTimeout = 25 * time.Second
	// growthDivisor lets counts grow by a tenth of the shown entries. Otherwise a log could not be changed while it is written.
	growthDivisor = 10
)

// effect is what a change would do, in a form that can be compared. The page does not look into it.
type effect struct {
	// Facts are clauses such as "hold audit begins at LSN 5". A change is refused with the first that was not shown.
	Facts   []string `json:"facts"`
	Entries uint64   `json:"entries,string"` // that go
	Unread  []unread `json:"unread"`
	// Undo is how long the trash keeps the present state.
	Undo time.Duration `json:"undo,string"`

	refusal *logv1.Error // what the change would fail with
}

// unread is how many of the entries that go a consumer has not read.
type unread struct {
	Consumer string `json:"consumer"`
	Entries  uint64 `json:"entries,string"`
}

func (e *effect) addFact(format string, args ...any) {
	e.Facts = append(e.Facts, fmt.Sprintf(format, args...))
}

func (e effect) unreadBy(consumer string) uint64 {
	for _, u := range e.Unread {
		if u.Consumer == consumer {
			return u.Entries
		}
	}
	return 0
}

// beyond names a part of e that shown does not cover. It is empty if there is none.
func (e effect) beyond(shown effect) string {
	growth := shown.Entries / growthDivisor
	switch {
	case e.Entries > shown.Entries+growth:
		return fmt.Sprintf("the number of entries that go is %d", e.Entries)
	case e.Undo == 0 && shown.Undo > 0:
		return "the change cannot be undone"
	case e.Undo < shown.Undo:
		return fmt.Sprintf("the change can be undone only for %v", e.Undo)
	}
	for _, fact := range e.Facts {
		if !slices.Contains(shown.Facts, fact) {
			return fact
		}
	}
	for _, u := range e.Unread {
		if u.Entries > shown.unreadBy(u.Consumer)+growth {
			return fmt.Sprintf("%s has not read %d of the entries that go", u.Consumer, u.Entries)
		}
	}
	return ""
}

type preview struct {
	View   any    `json:"view"` // what the dialog shows; its type depends on the method
	Effect effect `json:"effect"`
}

// previewFunc calls only methods that check the caller's permissions.
type previewFunc[Q proto.Message] func(context.Context, Node, caller, Q) (preview, error)

// previewer previews the requests of one method.
type previewer struct {
	newRequest func() proto.Message
	preview    previewFunc[proto.Message]
}

func previewWith[Q proto.Message](f previewFunc[Q]) previewer {
	var none Q
	return previewer{
		newRequest: func() proto.Message { return none.ProtoReflect().New().Interface() },
		preview: func(ctx context.Context, n Node, who caller, request proto.Message) (preview, error) {
			ctx, cancel := context.WithTimeout(ctx, previewTimeout)
			defer cancel()
			return f(ctx, n, who, request.(Q))
		},
	}
}

// change is a call of a method in previewers.
type change struct {
	Method  string          `json:"method"`
	Request json.RawMessage `json:"request"`
}

func (q change) decode() (previewer, proto.Message, error) {
	p, ok := previewers[q.Method]
	if !ok {
		return p, nil, fmt.Errorf("%w: the console has no preview of %.200q", api.ErrInvalid, q.Method)
	}
	request := p.newRequest()
	if err := protojson.Unmarshal(q.Request, request); err != nil {
		return p, nil, fmt.Errorf("%w: the request: %.300s", api.ErrInvalid, err)
	}
	return p, request, nil
}

func (c *console) preview(ctx context.Context, who caller, q change) (preview, error) {
	p, request, err := q.decode()
	if err != nil {
		return preview{}, err
	}
	return p.preview(ctx, c.Node, who, request)
}

type confirmation struct {
	change
	Shown effect `json:"shown"` // absent: the dialog has shown no effect, so the change must have none
}

// confirm makes a change, unless it would do more than was shown. The check and the change are two steps. They close
// the minutes for which a dialog is open, and not the milliseconds between them.
func (c *console) confirm(ctx context.Context, who caller, q confirmation) (message, error) {
	p, request, err := q.decode()
	if err != nil {
		return message{}, err
	}
	now, err := p.preview(ctx, c.Node, who, request)
	if err != nil {
		return message{}, err
	}
	if now.Effect.refusal != nil {
		return message{}, rpc.FromError(now.Effect.refusal) // no rpcError, because no call has audited a denial yet
	}
	if news := now.Effect.beyond(q.Shown); news != "" {
		return message{}, rpcError{&logv1.Error{
			Reason:  logv1.ErrorReason_ERROR_REASON_STALE,
			What:    "preview",
			Message: "nothing was changed, because the dialog was out of date: now " + news + ". Check it, and confirm again",
		}}
	}
	answer, err := invoke[proto.Message](ctx, c.Node, who, q.Method, request)
	return message{answer}, err
}

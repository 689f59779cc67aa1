package rpc

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/security/keys"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
)

// row is one line of the error table: a reason, its gRPC code, and the sentinel error that it stands for.
type row struct {
	reason logv1.ErrorReason
	code   codes.Code
	is     error // nil: an error type with details, or not a wpd error
}

// table lists every reason once. The first matching sentinel error counts, so errors with an unknown outcome come
// before those that they may wrap, and narrower ones before wider ones.
var table = []row{
	{logv1.ErrorReason_ERROR_REASON_UNCERTAIN, codes.Unknown, api.ErrUncertain},
	{logv1.ErrorReason_ERROR_REASON_MOVED, codes.Aborted, api.ErrMoved},
	{logv1.ErrorReason_ERROR_REASON_DELETED, codes.NotFound, api.ErrDeleted},
	{logv1.ErrorReason_ERROR_REASON_NOT_FOUND, codes.NotFound, api.ErrNotFound},
	{logv1.ErrorReason_ERROR_REASON_EXISTS, codes.AlreadyExists, api.ErrExists},
	{logv1.ErrorReason_ERROR_REASON_UNKNOWN_PRODUCER, codes.FailedPrecondition, api.ErrUnknownProducer},
	{logv1.ErrorReason_ERROR_REASON_STORED, codes.FailedPrecondition, api.ErrStored},
	{logv1.ErrorReason_ERROR_REASON_GC_PAUSED, codes.FailedPrecondition, api.ErrGCPaused},
	{logv1.ErrorReason_ERROR_REASON_UNAUTHENTICATED, codes.Unauthenticated, api.ErrUnauthenticated},
	{logv1.ErrorReason_ERROR_REASON_NOT_ALLOWED, codes.PermissionDenied, api.ErrNotAllowed},
	{logv1.ErrorReason_ERROR_REASON_INVALID, codes.InvalidArgument, api.ErrInvalid},
	{logv1.ErrorReason_ERROR_REASON_FORBIDDEN, codes.PermissionDenied, api.ErrForbidden},
	{logv1.ErrorReason_ERROR_REASON_CLOSING, codes.Unavailable, api.ErrClosed},
	{logv1.ErrorReason_ERROR_REASON_UNAVAILABLE, codes.Unavailable, api.ErrUnavailable},

	{logv1.ErrorReason_ERROR_REASON_ELSEWHERE, codes.Aborted, nil},
	{logv1.ErrorReason_ERROR_REASON_LAG, codes.Unavailable, nil},
	{logv1.ErrorReason_ERROR_REASON_FENCED, codes.Aborted, nil},
	{logv1.ErrorReason_ERROR_REASON_TAIL, codes.FailedPrecondition, nil},
	{logv1.ErrorReason_ERROR_REASON_TRIMMED, codes.OutOfRange, nil},
	{logv1.ErrorReason_ERROR_REASON_BEYOND_TAIL, codes.OutOfRange, nil},
	{logv1.ErrorReason_ERROR_REASON_SEQUENCE, codes.FailedPrecondition, nil},
	{logv1.ErrorReason_ERROR_REASON_LIMIT, codes.ResourceExhausted, nil},
	{logv1.ErrorReason_ERROR_REASON_STALE, codes.Aborted, nil},
	{logv1.ErrorReason_ERROR_REASON_DATA_LOSS, codes.DataLoss, nil},
	{logv1.ErrorReason_ERROR_REASON_WRONG_CLUSTER, codes.FailedPrecondition, nil},
	{logv1.ErrorReason_ERROR_REASON_HELD, codes.FailedPrecondition, nil},
	{logv1.ErrorReason_ERROR_REASON_LEVEL, codes.FailedPrecondition, nil},
	{logv1.ErrorReason_ERROR_REASON_MISSED_DELETIONS, codes.FailedPrecondition, nil},
	{logv1.ErrorReason_ERROR_REASON_REPLACED_VALUES, codes.FailedPrecondition, nil},
	{logv1.ErrorReason_ERROR_REASON_OPEN_TRANSACTION, codes.FailedPrecondition, nil},
	{logv1.ErrorReason_ERROR_REASON_UNSPECIFIED, codes.Internal, nil},
}

func rowOf(reason logv1.ErrorReason) row {
	for _, r := range table {
		if r.reason == reason {
			return r
		}
	}
	return row{code: codes.Internal} // a reason of a newer version
}

// ToError converts an error to its message: reason, details and text. The text of an error that is not from wal/api is
// not sent. It returns nil for nil.
func ToError(err error) *logv1.Error {
	if err == nil {
		return nil
	}
	e := &logv1.Error{}
	if !setDetails(err, e) {
		setReason(err, e)
	}
	if x, ok := errors.AsType[resumable](err); ok {
		e.Resume = x.Resume()
	}
	if name, position, ok := api.PrefixGap(err); ok {
		e.What = name
		e.Resume = position
	}
	if x, ok := errors.AsType[*api.PrefixTrimError](err); ok {
		e.LogId = uint64(x.Trim.Log)
		e.From = uint64(x.Trim.From)
		e.To = uint64(x.Trim.To)
	}
	if x, ok := errors.AsType[sequenced](err); ok {
		e.LastSequence = new(x.LastSequence())
	}
	text := err.Error()
	if e.Reason == logv1.ErrorReason_ERROR_REASON_UNSPECIFIED {
		text = "internal error; the node's log has the reason"
	} else if x, ok := errors.AsType[*api.DataLossError](err); ok && x.Err != nil {
		text = x.Err.Error() // the client rebuilds the rest from the details
	}
	e.Message = strings.ToValidUTF8(text, "\uFFFD") // as protobuf demands
	for _, s := range []*string{&e.What, &e.Object, &e.Node, &e.Addr, &e.Hold} {
		*s = strings.ToValidUTF8(*s, "\uFFFD")
	}
	return e
}

// resumable is an error after which a streaming append can go on.
type resumable interface {
	error
	Resume() string
}

// sequenced is an error that says how far a streaming append is stored.
type sequenced interface {
	error
	LastSequence() uint64
}

// whatArchived marks api.ErrArchived among the errors with the reason INVALID.
const whatArchived = "archived"

// whatReadOnly marks api.ErrReadOnly among the errors with the reason INVALID.
const whatReadOnly = "read-only"

// whatKey marks api.ErrKey among the errors with the reason INVALID.
const whatKey = "key"

// objectErased marks api.ErrErased among those.
const objectErased = "erased"

// objectNotOwner marks keys.ErrNotOwner among those.
const objectNotOwner = "not owner"

// setReason sets the reason of a sentinel error.
func setReason(err error, e *logv1.Error) {
	for _, r := range table {
		if r.is != nil && errors.Is(err, r.is) {
			e.Reason = r.reason
			break
		}
	}
	if e.Reason == logv1.ErrorReason_ERROR_REASON_INVALID && errors.Is(err, api.ErrArchived) {
		e.What = whatArchived
	}
	if e.Reason == logv1.ErrorReason_ERROR_REASON_INVALID && errors.Is(err, api.ErrReadOnly) {
		e.What = whatReadOnly
	}
	// A closed log has no reason of its own: an older Writer would resend its batch for ever.
	e.Conflict = e.Reason == logv1.ErrorReason_ERROR_REASON_INVALID && errors.Is(err, api.ErrLogClosed)
	if e.Reason == logv1.ErrorReason_ERROR_REASON_INVALID && errors.Is(err, api.ErrKey) {
		e.What = whatKey // likewise
		if errors.Is(err, api.ErrErased) {
			e.Object = objectErased
		} else if errors.Is(err, keys.ErrNotOwner) {
			e.Object = objectNotOwner
		}
	}
	if b, ok := errors.AsType[*api.BusyError](err); ok {
		e.What, e.RetryMicros = b.What, uint64(max(b.RetryAfter, 0).Microseconds())
	}
}

// setDetails sets the reason and details of an error type that has details. It reports whether err is one.
func setDetails(err error, e *logv1.Error) bool {
	if errors.Is(err, api.ErrUncertain) {
		return false // an unknown outcome takes precedence over its cause
	}
	if x, ok := errors.AsType[*api.ElsewhereError](err); ok {
		e.Reason = logv1.ErrorReason_ERROR_REASON_ELSEWHERE
		e.Node = x.Node
		e.Addr = x.Addr
		return true
	}
	if errors.Is(err, api.ErrMoved) {
		return false
	}
	if x, ok := errors.AsType[*api.FencedError](err); ok {
		e.Reason = logv1.ErrorReason_ERROR_REASON_FENCED
		e.What = x.What
		e.Have = x.Have
		e.Want = x.Want
	} else if x, ok := errors.AsType[*api.TailError](err); ok {
		e.Reason = logv1.ErrorReason_ERROR_REASON_TAIL
		e.Want = uint64(x.Want)
		e.Tail = uint64(x.Tail)
	} else if x, ok := errors.AsType[*api.TrimmedError](err); ok {
		e.Reason = logv1.ErrorReason_ERROR_REASON_TRIMMED
		e.Lsn = uint64(x.LSN)
		e.First = uint64(x.First)
	} else if x, ok := errors.AsType[*api.BeyondTailError](err); ok {
		e.Reason = logv1.ErrorReason_ERROR_REASON_BEYOND_TAIL
		e.Lsn = uint64(x.LSN)
		e.Tail = uint64(x.Tail)
		e.Conflict = x.Restored
	} else if x, ok := errors.AsType[*api.SequenceError](err); ok {
		e.Reason = logv1.ErrorReason_ERROR_REASON_SEQUENCE
		e.Have = x.Have
		e.Last = x.Last
		e.Conflict = x.Conflict
		e.What = x.ID
	} else if x, ok := errors.AsType[*api.LimitError](err); ok {
		e.Reason = logv1.ErrorReason_ERROR_REASON_LIMIT
		e.What = x.What
		e.Limit = x.Limit
		e.Value = x.Value
	} else if x, ok := errors.AsType[*fragment.LimitError](err); ok {
		e.Reason = logv1.ErrorReason_ERROR_REASON_LIMIT
		e.What = x.What
		e.Limit = x.Limit
		e.Value = x.Value
	} else if x, ok := errors.AsType[*api.StaleError](err); ok {
		e.Reason = logv1.ErrorReason_ERROR_REASON_STALE
		e.What = x.What
		e.Have = x.Have
		e.Want = x.Want
	} else if x, ok := errors.AsType[*api.DataLossError](err); ok {
		e.Reason = logv1.ErrorReason_ERROR_REASON_DATA_LOSS
		e.LogId = uint64(x.Log)
		e.From = uint64(x.From)
		e.To = uint64(x.To)
		e.Object = x.Object
	} else if x, ok := errors.AsType[*api.WrongClusterError](err); ok {
		e.Reason = logv1.ErrorReason_ERROR_REASON_WRONG_CLUSTER
		e.What = x.Have
	} else if x, ok := errors.AsType[*api.LagError](err); ok {
		e.Reason = logv1.ErrorReason_ERROR_REASON_LAG
		e.AgeMicros = durationTo(x.Age)
		e.MaxLagMicros = durationTo(x.MaxLag)
	} else if x, ok := errors.AsType[*api.HeldError](err); ok {
		e.Reason = logv1.ErrorReason_ERROR_REASON_HELD
		e.What = x.Log
		e.Hold = x.Hold.Name
		e.From = uint64(x.Hold.From)
	} else if x, ok := errors.AsType[*api.LevelError](err); ok {
		e.Reason = logv1.ErrorReason_ERROR_REASON_LEVEL
		e.Have = x.Have
		e.Want = x.Need
	} else if x, ok := errors.AsType[*api.MissedDeletionsError](err); ok {
		e.Reason = logv1.ErrorReason_ERROR_REASON_MISSED_DELETIONS
		e.What = x.Log
		e.Lsn = uint64(x.LSN)
		e.Last = uint64(x.Tombstone)
	} else if x, ok := errors.AsType[*api.ReplacedValuesError](err); ok {
		e.Reason = logv1.ErrorReason_ERROR_REASON_REPLACED_VALUES
		e.Lsn = uint64(x.LSN)
		e.To = uint64(x.CleanedTo)
	} else if x, ok := errors.AsType[*api.OpenTransactionError](err); ok {
		e.Reason = logv1.ErrorReason_ERROR_REASON_OPEN_TRANSACTION
		e.Lsn = uint64(x.LSN)
		e.What = x.Log
		e.LogId = uint64(x.LogID)
		e.Object = x.Transactions
	} else {
		return false
	}
	return true
}

// FromError is the reverse of ToError: it returns an error of wal/api with the same details and text. A closing node
// becomes ErrUnavailable, because the client itself is not closed. An unknown reason becomes ErrUncertain. It returns
// nil for nil.
func FromError(e *logv1.Error) error {
	if e == nil {
		return nil
	}
	switch e.Reason {
	case logv1.ErrorReason_ERROR_REASON_FENCED:
		return &api.FencedError{What: e.What, Have: e.Have, Want: e.Want}
	case logv1.ErrorReason_ERROR_REASON_TAIL:
		return &api.TailError{Want: fragment.LSN(e.Want), Tail: fragment.LSN(e.Tail)}
	case logv1.ErrorReason_ERROR_REASON_TRIMMED:
		return &api.TrimmedError{LSN: fragment.LSN(e.Lsn), First: fragment.LSN(e.First)}
	case logv1.ErrorReason_ERROR_REASON_BEYOND_TAIL:
		return &api.BeyondTailError{LSN: fragment.LSN(e.Lsn), Tail: fragment.LSN(e.Tail), Restored: e.Conflict}
	case logv1.ErrorReason_ERROR_REASON_SEQUENCE:
		return &api.SequenceError{Have: e.Have, Last: e.Last, Conflict: e.Conflict, ID: e.What}
	case logv1.ErrorReason_ERROR_REASON_LIMIT:
		return &api.LimitError{What: e.What, Limit: e.Limit, Value: e.Value}
	case logv1.ErrorReason_ERROR_REASON_STALE:
		return &api.StaleError{What: e.What, Have: e.Have, Want: e.Want}
	case logv1.ErrorReason_ERROR_REASON_DATA_LOSS:
		return &api.DataLossError{
			Log: fragment.LogID(e.LogId), From: fragment.LSN(e.From), To: fragment.LSN(e.To), Object: e.Object, Err: errors.New(e.Message),
		}
	case logv1.ErrorReason_ERROR_REASON_WRONG_CLUSTER:
		return &api.WrongClusterError{Have: e.What}
	case logv1.ErrorReason_ERROR_REASON_ELSEWHERE:
		return &api.ElsewhereError{Node: e.Node, Addr: e.Addr}
	case logv1.ErrorReason_ERROR_REASON_LAG:
		return &api.LagError{Age: DurationFrom(e.AgeMicros), MaxLag: DurationFrom(e.MaxLagMicros)}
	case logv1.ErrorReason_ERROR_REASON_HELD:
		return &api.HeldError{Log: e.What, Hold: api.Hold{Name: e.Hold, From: fragment.LSN(e.From)}}
	case logv1.ErrorReason_ERROR_REASON_LEVEL:
		return &api.LevelError{Need: e.Want, Have: e.Have}
	case logv1.ErrorReason_ERROR_REASON_MISSED_DELETIONS:
		return &api.MissedDeletionsError{LSN: fragment.LSN(e.Lsn), Tombstone: fragment.LSN(e.Last), Log: e.What}
	case logv1.ErrorReason_ERROR_REASON_REPLACED_VALUES:
		return &api.ReplacedValuesError{LSN: fragment.LSN(e.Lsn), CleanedTo: fragment.LSN(e.To)}
	case logv1.ErrorReason_ERROR_REASON_OPEN_TRANSACTION:
		return &api.OpenTransactionError{LSN: fragment.LSN(e.Lsn), Log: e.What, LogID: fragment.LogID(e.LogId), Transactions: e.Object}
	case logv1.ErrorReason_ERROR_REASON_INVALID:
		if e.Conflict {
			return &remote{e.Message, api.ErrLogClosed}
		}
		if e.What == whatReadOnly {
			return &remote{e.Message, api.ErrReadOnly}
		}
		if e.What == whatArchived {
			return &remote{e.Message, api.ErrArchived}
		}
		if e.What == whatKey && e.Object == objectErased {
			return &remote{e.Message, api.ErrErased}
		}
		if e.What == whatKey && e.Object == objectNotOwner {
			return &remote{e.Message, errors.Join(api.ErrKey, keys.ErrNotOwner)}
		}
		if e.What == whatKey {
			return &remote{e.Message, api.ErrKey}
		}
	case logv1.ErrorReason_ERROR_REASON_CLOSING:
		return &remote{e.Message, api.ErrUnavailable}
	case logv1.ErrorReason_ERROR_REASON_UNAVAILABLE:
		if e.What != "" {
			return &api.BusyError{What: e.What, RetryAfter: time.Duration(min(e.RetryMicros, 1<<32)) * time.Microsecond}
		}
	}
	if r := rowOf(e.Reason); r.is != nil {
		return &remote{e.Message, r.is}
	}
	return &remote{e.Message, api.ErrUncertain}
}

// remote is an error from a node, with the node's text.
type remote struct {
	text string
	is   error
}

func (e *remote) Error() string { return e.text }
func (e *remote) Unwrap() error { return e.is }

// Status converts err to a gRPC status whose details have an Error, and the same as a google.rpc.ErrorInfo and
// RetryInfo. It shortens long texts. A gRPC status is returned unchanged, and a context's error gets the matching code.
// An error that only wraps a status is converted like any other: object store clients return such errors, and their
// status belongs to a different call. It returns nil for nil.
func Status(err error) error {
	if err == nil {
		return nil
	}
	if _, ok := err.(interface{ GRPCStatus() *status.Status }); ok {
		return err
	}
	e := ToError(err)
	if e.Reason == logv1.ErrorReason_ERROR_REASON_UNSPECIFIED {
		switch {
		case errors.Is(err, context.Canceled):
			return status.Error(codes.Canceled, "the caller has left")
		case errors.Is(err, context.DeadlineExceeded):
			return status.Error(codes.DeadlineExceeded, "the caller's time is over")
		}
	}
	code := rowOf(e.Reason).code
	needsOperator := code == codes.InvalidArgument && (e.What == whatKey || e.What == whatArchived)
	if e.Conflict || needsOperator || e.What == whatReadOnly {
		code = codes.FailedPrecondition
	}
	s, derr := statusOf(code, e)
	if derr != nil {
		return status.Errorf(codes.Internal, "an error that can't be encoded: %v", derr)
	}
	return s.Err()
}

// FromStatus converts the error of a failed call for its caller. If the node sent an Error, it returns that. Otherwise
// the connection broke or the context ended. The result then matches ErrUncertain if the call may have been sent, and
// ErrUnavailable if it certainly was not. It returns nil for nil.
func FromStatus(err error, sent bool) error {
	if err == nil {
		return nil
	}
	s, ok := status.FromError(err)
	if ok {
		for _, d := range s.Details() {
			if e, ok := d.(*logv1.Error); ok {
				return FromError(e)
			}
		}
	}
	outcome, text := api.ErrUnavailable, err.Error()
	if sent {
		outcome = api.ErrUncertain
	}
	if ok {
		text = s.Message()
	}
	switch {
	case !ok:
		return fmt.Errorf("%w: %w", outcome, err)
	case s.Code() == codes.Canceled:
		return fmt.Errorf("%w: %w", outcome, context.Canceled)
	case s.Code() == codes.DeadlineExceeded:
		return fmt.Errorf("%w: %w", outcome, context.DeadlineExceeded)
	case s.Code() == codes.Unimplemented:
		return fmt.Errorf("%w: the node does not know this call: %s; if it runs an earlier release, upgrade it", api.ErrInvalid, text)
	}
	return fmt.Errorf("%w: %s: %s", outcome, s.Code(), text)
}

package logservice

import (
	"context"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/contract/importing"
	"github.com/wpd-io/wpd/internal/contract/largevalue"
	"github.com/wpd-io/wpd/internal/contract/prefixread"
	"github.com/wpd-io/wpd/internal/membership/health"
	"github.com/wpd-io/wpd/wal/api"
)

// The functions of this file complete an implementation of a released interface. They return this module's own
// implementations unchanged: no other type has the methods that take a request, not even by embedding. For any other,
// each call goes to the released method, so that a type which embeds a *client.Service keeps its overrides.

// Lacking says which optional interfaces an adapted service lacks. It lists only those for which the error of a call
// would come too late: a server announces them or leaves their gRPC services out, or a client has other effects first.
type Lacking struct{ Eraser, Fences, Forks, Imports, Retention, Snapshots, Transactions, Trash bool }

// Adapt returns the Service of a client's service.
func Adapt(s api.Service) Service {
	if own, ok := s.(Service); ok {
		return own
	}
	lacks := missing{s}
	return &adaptedService{
		adaptedLogs:  adaptLogs(s),
		cursorCalls:  optional[api.Cursors](s, lacks),
		Collector:    optional[Collector](s, lacks),
		Tokens:       AdaptTokens(optional[api.Tokens](s, lacks)),
		Transactions: optional[api.Transactions](s, lacks),
	}
}

// LimitedService is server.Logs.
type LimitedService interface {
	api.Service
	Limits(log fragment.LogID) (fragment.Limits, error)
}

// AdaptRouter returns the Router of a server's logs.
func AdaptRouter(s LimitedService) Router {
	if own, ok := s.(Router); ok {
		return own
	}
	return &adaptedRouter{
		adaptedLogs:  adaptLogs(s),
		limited:      s,
		incarnated:   optional[incarnated](s, missing{s}),
		supersedable: optional[supersedable](s, missing{s}),
	}
}

// AdaptTokens returns the Tokens of an api.Tokens.
func AdaptTokens(t api.Tokens) Tokens {
	return struct {
		api.Tokens
		api.Logins
	}{t, optional[api.Logins](t, missing{t})}
}

// optional returns s as a T, or else the fallback.
func optional[T any](s any, fallback T) T {
	if t, ok := s.(T); ok {
		return t
	}
	return fallback
}

func has[T any](s any) bool {
	_, ok := s.(T)
	return ok
}

// These are exported methods of released types that no released interface names. A type may have any of them.
type (
	tailAger interface {
		TailAge(ctx context.Context, log fragment.LogID, l api.Level) (fragment.LSN, time.Duration, error)
	}
	conditionalAppender interface {
		AppendIf(ctx context.Context, r Conditional) (api.Ack, error)
	}
	spanSetter interface {
		SetValueSpan(ctx context.Context, s largevalue.Span) error
	}
	pinner interface {
		PinSnapshot(ctx context.Context, log, data fragment.LogID) error
	}
	importer     interface{ Imports() importing.Service }
	incarnated   interface{ Incarnation() uint64 }
	supersedable interface {
		Refusal() error
		Explain(error) error
	}
	recoveryCommitter interface {
		CommitCursorFrom(ctx context.Context, log fragment.LogID, name string, epoch uint64, next fragment.LSN, incarnation uint64) (api.Cursor, error)
	}
)

// adaptedLogs implements Logs. Each optional part is the service itself, or missing.
type adaptedLogs struct {
	api.Service
	api.Writers
	api.ProducerDeleter
	api.Eraser
	api.Forks
	api.Filters
	prefixread.Reader
	api.Retention
	api.FencedTrimmer
	api.Snapshots
	api.Trash
	FenceChecker
	conditionalAppender
	spanSetter
	pinner
}

func adaptLogs(s api.Service) adaptedLogs {
	lacks := missing{s}
	return adaptedLogs{
		Service:             s,
		Writers:             optional[api.Writers](s, lacks),
		ProducerDeleter:     optional[api.ProducerDeleter](s, lacks),
		Eraser:              optional[api.Eraser](s, lacks),
		Forks:               optional[api.Forks](s, lacks),
		Filters:             optional[api.Filters](s, lacks),
		Reader:              lacks,
		Retention:           optional[api.Retention](s, lacks),
		FencedTrimmer:       optional[api.FencedTrimmer](s, lacks),
		Snapshots:           optional[api.Snapshots](s, lacks),
		Trash:               optional[api.Trash](s, lacks),
		FenceChecker:        optional[FenceChecker](s, lacks),
		conditionalAppender: optional[conditionalAppender](s, lacks),
		spanSetter:          optional[spanSetter](s, lacks),
		pinner:              optional[pinner](s, lacks),
	}
}

func (a *adaptedLogs) Lacks() Lacking {
	return Lacking{
		Eraser:       !has[api.Eraser](a.Service),
		Fences:       !has[FenceChecker](a.Service),
		Forks:        !has[api.Forks](a.Service),
		Imports:      !has[importer](a.Service),
		Retention:    !has[api.Retention](a.Service),
		Snapshots:    !has[api.Snapshots](a.Service),
		Transactions: !has[api.Transactions](a.Service),
		Trash:        !has[api.Trash](a.Service),
	}
}

func (a *adaptedLogs) Imports() importing.Service {
	lacks := missingImports{missing{a.Service}}
	if s, ok := a.Service.(importer); ok {
		return s.Imports()
	}
	return lacks
}

// OpenProducer borrows no producer from a service that cannot take it back.
func (a *adaptedLogs) OpenProducer(ctx context.Context, r api.OpenRequest) (api.Opened, error) {
	r.Reuse = r.Reuse && has[api.Writers](a.Service)
	return a.Service.OpenProducer(ctx, r)
}

func (a *adaptedLogs) TailAge(ctx context.Context, log fragment.LogID, l api.Level) (fragment.LSN, time.Duration, error) {
	if s, ok := a.Service.(tailAger); ok {
		return s.TailAge(ctx, log, l)
	}
	tail, err := a.Tail(ctx, log, l)
	return tail, 0, err
}

func (a *adaptedLogs) ListConfirmed(ctx context.Context, prefix, after string, limit int) ([]api.LogInfo, error) {
	return a.List(ctx, prefix, after, limit)
}

func (a *adaptedLogs) ListWritten(ctx context.Context, r Written) ([]api.LogInfo, error) {
	return a.List(ctx, r.Prefix, r.After, r.Limit)
}

func (a *adaptedLogs) KnownSnapshots(ctx context.Context, log fragment.LogID) ([]api.SnapshotInfo, error) {
	return a.ListSnapshots(ctx, log)
}

func (a *adaptedLogs) KnownTrash(ctx context.Context, prefix string, after uint64) ([]api.TrashItem, error) {
	return a.ListTrash(ctx, prefix, after)
}

func (a *adaptedLogs) TrimLog(ctx context.Context, r Trim) error {
	return a.Trim(options{keep: r.Keep}.into(ctx), r.Log, r.Before)
}

func (a *adaptedLogs) TrimLogByTime(ctx context.Context, r TrimByTime) (fragment.LSN, error) {
	return a.TrimBefore(options{keep: r.Keep}.into(ctx), r.Log, r.Before)
}

func (a *adaptedLogs) DeleteLog(ctx context.Context, r Delete) error {
	return a.Delete(options{owner: r.Owner}.into(ctx), r.Log)
}

func (a *adaptedLogs) EraseLog(ctx context.Context, r Delete) error {
	return a.Erase(options{owner: r.Owner}.into(ctx), r.Log)
}

// adaptedService implements Service.
type adaptedService struct {
	adaptedLogs
	cursorCalls
	Collector
	Tokens
	api.Transactions
}

type cursorCalls = api.Cursors // as a field named Cursors, it would hide its own method

func (a *adaptedService) CommitCursorFrom(ctx context.Context, log fragment.LogID, name string, epoch uint64, next fragment.LSN, incarnation uint64) (api.Cursor, error) {
	if s, ok := a.cursorCalls.(recoveryCommitter); ok {
		return s.CommitCursorFrom(ctx, log, name, epoch, next, incarnation)
	}
	return a.CommitCursor(ctx, log, name, epoch, next)
}

func (a *adaptedService) ClusterID() string { return "" }

func (a *adaptedService) Embedded() Embedded { return nil }

// adaptedRouter implements Router.
type adaptedRouter struct {
	adaptedLogs
	incarnated
	supersedable

	limited    LimitedService
	withdrawal health.Withdrawal // never signals
}

func (a *adaptedRouter) Limits(log fragment.LogID) (fragment.Limits, error) {
	return a.limited.Limits(log)
}

// TryAppend may wait, because another program's service cannot be asked whether it would.
func (a *adaptedRouter) TryAppend(ctx context.Context, r api.AppendRequest, done func(api.Ack, error)) (bool, error) {
	return true, a.Append(ctx, r, done)
}

func (a *adaptedRouter) AppendIfNamed(context.Context, Conditional) (fragment.LogID, api.Ack, error) {
	return 0, api.Ack{}, missing{a.Service}.invalid("AppendIf")
}

// Lacks includes the imports: without MayBeImporting, the server could not admit an importer's batches.
func (a *adaptedRouter) Lacks() Lacking {
	lacks := a.adaptedLogs.Lacks()
	lacks.Imports = true
	return lacks
}

func (a *adaptedRouter) MayBeImporting(fragment.LogID) bool { return false }

func (a *adaptedRouter) Withdrawal() *health.Withdrawal { return &a.withdrawal }

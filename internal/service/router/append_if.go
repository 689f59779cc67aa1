package router

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/internal/telemetry/tracing"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logcall"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/retries"
	"github.com/wpd-io/wpd/wal/streams"
)

// postTimeout bounds a call with all its attempts. It outlasts a take-over by far.
const postTimeout = 30 * time.Second

var errNotEncrypted = fmt.Errorf("%w: only a new log can be encrypted", api.ErrInvalid)

// AppendIf implements logservice.Appends. The entries go to the log's writer as a post without a producer.
func (s *Router) AppendIf(ctx context.Context, r logservice.Conditional) (_ fragment.LogID, ack api.Ack, err error) {
	if err := r.Check(); err != nil {
		return 0, api.Ack{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, postTimeout)
	defer cancel()
	if _, err := s.AwaitLocal(ctx); err != nil {
		return 0, api.Ack{}, err
	}
	a := &conditionalAppend{Conditional: r, router: s, post: postOf(r)}
	policy := retries.RepeatablePost
	err = policy.Do(func(int) (err error) {
		ack, err = a.try(ctx)
		return err
	}, func(n int, err error) error {
		if s.cfg.Draining.Err() != nil || s.Refusal() != nil || policy.Sleep(ctx, n) != nil {
			return err
		}
		return nil
	})
	switch {
	case a.doubt:
		err = logservice.AfterDoubt(err)
	case errors.Is(err, api.ErrMoved), errors.Is(err, api.ErrUncertain): // only the log's creation can be uncertain
		err = fmt.Errorf("%w: this call has appended nothing: %v", api.ErrUnavailable, err)
	}
	return a.log, ack, s.Explain(err)
}

func postOf(r logservice.Conditional) *streams.Post {
	p := &streams.Post{IfTail: r.IfTail}
	for i := range r.Entries {
		e := r.Stored(i)
		p.Messages = append(p.Messages, e.Data)
		p.Headers = append(p.Headers, e.Headers)
	}
	return p
}

// conditionalAppend is one call of AppendIf.
type conditionalAppend struct {
	logservice.Conditional
	router *Router
	post   *streams.Post
	log    fragment.LogID // of the last attempt
	doubt  bool           // an attempt may have stored the entries
}

// try makes an attempt. If outdated metadata could explain its error, it makes a second one with current metadata.
func (a *conditionalAppend) try(ctx context.Context) (api.Ack, error) {
	ack, err := a.attempt(ctx)
	justDeleted := errors.Is(err, api.ErrDeleted) || a.Creates() && errors.Is(err, api.ErrNotFound)
	mayBeOutdated := justDeleted || errors.Is(err, errNotEncrypted)
	if !mayBeOutdated {
		return ack, err
	}
	if err := a.router.meta.Confirm(ctx); err != nil {
		return api.Ack{}, fmt.Errorf("%w: look up log %q: %w", api.ErrUnavailable, a.Name, err)
	}
	return a.attempt(ctx)
}

func (a *conditionalAppend) attempt(ctx context.Context) (api.Ack, error) {
	log, err := a.findOrCreate(ctx)
	if err != nil {
		return api.Ack{}, err
	}
	if err := a.checkEncryption(ctx, log); err != nil {
		return api.Ack{}, err
	}
	a.log = log
	tracing.From(ctx).Describe(log, len(a.Entries), a.Bytes())
	// Streams.Do would lend the post a producer, which the log would then remember.
	result, err := a.router.streams.repeat(ctx, streams.Request{Log: log, Post: a.post})
	if errors.Is(err, api.ErrUncertain) {
		a.doubt = true
		a.IfLog = log // a later log of that name would store the entries again
	}
	if err != nil {
		return api.Ack{}, err
	}
	if result.Verdict == streams.Stored {
		return api.Ack{From: a.IfTail, To: result.Tail, Time: result.Time, Durability: result.Durability}, nil
	}
	return a.answerRefusal(ctx, log, result)
}

// answerRefusal returns the original's acknowledgement if the log's writer has refused a repeat, and otherwise the refusal.
func (a *conditionalAppend) answerRefusal(ctx context.Context, log fragment.LogID, result streams.Result) (ack api.Ack, err error) {
	if result.Tail > a.IfTail {
		ack, err = a.FindOriginal(ctx, a.router, log, result.Tail)
	} else {
		err = &api.TailError{Want: a.IfTail, Tail: result.Tail}
	}
	if err == nil {
		ack.Durability = result.Durability
	}
	if result.Closed && errs.Has[*api.TailError](err) {
		err = fmt.Errorf("log %q: %w, and takes no more entries", a.Name, api.ErrLogClosed)
	}
	return ack, err
}

// findOrCreate returns the log of the request.
func (a *conditionalAppend) findOrCreate(ctx context.Context) (fragment.LogID, error) {
	s := a.router
	var known bool
	s.meta.View(func(st *fsm.State) { _, known = st.FindLog(a.Name) })
	// Lookup confirms that a name is free, which takes a stateless node a read of the bucket. The commit does that too.
	if !known && a.Creates() && s.single() {
		return a.create(ctx)
	}
	log, err := logcall.Resolve(ctx, s, logcall.Target{Name: a.Name, ID: a.IfLog, Incarnation: a.Incarnation, Next: a.IfTail})
	nameIsFree := errors.Is(err, api.ErrNotFound) && !errors.Is(err, api.ErrDeleted)
	switch {
	case !nameIsFree:
		return log, err
	case a.Creates():
		return a.create(ctx)
	case a.Create != nil:
		return 0, &api.TailError{Want: a.IfTail, Tail: 1}
	}
	return 0, err
}

// create creates the log, unless it would refuse the entries. If another call was faster, it returns that one's log.
func (a *conditionalAppend) create(ctx context.Context) (fragment.LogID, error) {
	call := auth.From(ctx)
	if err := call.Allow(auth.Create, a.Name); err != nil {
		return 0, err
	}
	if _, err := a.post.Batches(fragment.Limits{EntryBytesMax: int(a.Create.EntryBytesMax)}, fragment.CodecNone, 0); err != nil {
		return 0, err
	}
	logs := a.router.logs
	log, err := logs.Streams().CreateAttached(ctx, a.Name, *a.Create)
	if errors.Is(err, api.ErrExists) {
		return logs.Lookup(ctx, a.Name)
	}
	call.Audit("create", true)
	return log, err
}

// checkEncryption returns an error if the request wants an encrypted log, and the log is not.
func (a *conditionalAppend) checkEncryption(ctx context.Context, log fragment.LogID) error {
	if a.Create == nil || !a.Create.Encrypt {
		return nil
	}
	info, err := a.router.logs.Metadata(ctx, log)
	if err == nil && !info.Config.Encrypt {
		return fmt.Errorf("%w, and log %q exists without encryption; choose another name", errNotEncrypted, a.Name)
	}
	return err
}

package httpapi

import (
	"context"
	"time"

	"github.com/wpd-io/wpd/wal/retries"
	"github.com/wpd-io/wpd/wal/streams"
)

const (
	watchWait    = 20 * time.Second
	watchWaitMin = 100 * time.Millisecond
)

// watch waits at a log's writer on behalf of all live readers of that log at this node. An
// idle reader so holds no reader of the log, and causes no request to the bucket.
// Guarded by Server.mu.
type watch struct {
	s        *Server
	readers  int
	renewers int // the readers that renew the log's time to live, if it has one
	state    streams.Result
	err      error         // final
	changed  chan struct{} // closed and replaced when state or err changes
}

// follow joins the watch of a log that was seen in a state. stop must follow.
func (s *Server) follow(st stream, seen streams.Result) *watch {
	s.mu.Lock()
	defer s.mu.Unlock()
	w := s.watches[st.ID]
	if w == nil {
		w = &watch{s: s, state: seen, changed: make(chan struct{})}
		if s.ctx.Err() == nil && !seen.Closed {
			s.watches[st.ID] = w
			s.watchers.Go(func() { w.run(st, seen) })
		}
	}
	w.readers++
	if !st.byLink {
		w.renewers++
	}
	return w
}

// stop leaves the watch that st has joined. Its call is not cancelled: a long-polling client is back soon.
func (w *watch) stop(st stream) {
	w.s.mu.Lock()
	defer w.s.mu.Unlock()
	w.readers--
	if !st.byLink {
		w.renewers--
	}
}

func (w *watch) run(st stream, state streams.Result) {
	s := w.s
	for over := false; !over; {
		wait := watchWait
		if left := time.Until(time.UnixMicro(int64(state.Expires))); left > 0 { // in time to see it expire
			wait = min(wait, max(left/3, watchWaitMin))
		}
		if st.TTL != nil { // in time to renew it
			wait = min(wait, max(time.Duration(*st.TTL)*time.Second/3, watchWaitMin))
		}
		mayExpire := st.TTL != nil || state.Expires != 0 // the log may have got a time to live since st was found
		s.mu.Lock()
		renew := mayExpire && w.renewers > 0
		s.mu.Unlock()
		ctx, cancel := context.WithTimeout(s.ctx, wait+callTimeout)
		next, err := s.cfg.Logs.Do(ctx, streams.Request{Log: st.ID, Renew: renew, Wait: wait, Tail: state.Tail})
		cancel()
		switch {
		case err == nil:
			state = next
		case retries.Watch.Retries(err):
			err = nil
			if retries.Watch.Sleep(s.ctx, 0) != nil {
				err = errShutdown
			}
		}
		s.mu.Lock()
		if state.Tail != w.state.Tail || state.Partitions != w.state.Partitions || state.Closed || err != nil {
			w.state, w.err = state, err
			close(w.changed)
			w.changed = make(chan struct{})
		}
		if over = w.readers == 0 || state.Closed || err != nil; over {
			delete(s.watches, st.ID)
		}
		s.mu.Unlock()
	}
}

// next returns the log's state once it is ahead of seen, or seen itself after a time or with
// an error. st is the log as the reader has named it.
func (w *watch) next(ctx context.Context, st stream, reader *warner, seen streams.Result, most time.Duration) (streams.Result, error) {
	timer := time.NewTimer(most)
	defer timer.Stop()
	for {
		w.s.mu.Lock()
		state, err, changed := w.state, w.err, w.changed
		w.s.mu.Unlock()
		if err := reader.checkWhole(st.asOf(state), true); err != nil {
			return seen, err
		}
		switch {
		case state.Tail > seen.Tail || state.Closed:
			return state, nil
		case err != nil:
			return seen, err
		}
		select {
		case <-changed:
		case <-timer.C:
			return seen, nil
		case <-w.s.ctx.Done():
			return seen, errShutdown
		case <-ctx.Done():
			return seen, context.Cause(ctx)
		}
	}
}

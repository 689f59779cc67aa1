package httpapi

import (
	"context"
	"errors"
	"io"
	"net/http"
	"sync"
	"time"

	"github.com/wpd-io/wpd/internal/limits/listenerbudget"
	"github.com/wpd-io/wpd/wal/api"
)

// A client is stalled if it does not read or send pieceBytes within stallTimeout. There is no
// deadline for a whole body or response.
const (
	pieceBytes   = 64 << 10
	stallTimeout = time.Minute
)

var errAborted = errors.New("the client stalled while the node was short of memory")

// pacer is the ResponseWriter of every request below /v1/. It sets the connection's deadlines,
// and implements listenerbudget.Client.
type pacer struct {
	http.ResponseWriter
	control *http.ResponseController
	broken  bool // a write was aborted, so nothing may follow it

	slot  *listenerbudget.Hold // among the requests in progress
	owner listenerbudget.Owner // of the request's memory

	mu      sync.Mutex
	since   time.Time // zero: no read or write is in progress
	reading bool
	aborted bool
}

type pacerKey struct{}

// paced runs a handler with a pacer.
func paced(next http.Handler, slot *listenerbudget.Hold, w http.ResponseWriter, r *http.Request) {
	p := &pacer{ResponseWriter: w, control: http.NewResponseController(w), slot: slot}
	next.ServeHTTP(p, r.WithContext(context.WithValue(r.Context(), pacerKey{}, p)))
	if !p.broken { // net/http sends the rest now, and the handler may have waited for minutes
		_ = p.control.SetWriteDeadline(time.Now().Add(stallTimeout))
	}
}

func pacerOf(ctx context.Context) *pacer { return ctx.Value(pacerKey{}).(*pacer) }

// holdResponse returns a request's share of the memory for responses. Release must follow.
func (s *Server) holdResponse(ctx context.Context) *listenerbudget.Hold {
	return s.responses.Hold(pacerOf(ctx))
}

// limitFetches returns a gate that makes a read wait for memory before a slice is
// fetched from the bucket. That is held until the next fetch, or until release.
func (s *Server) limitFetches(ctx context.Context) (_ api.ReadGate, release func()) {
	hold := holdOf(ctx, s.fetches)
	return func(ctx context.Context, bytes int) error {
		if hold.Release(); hold.Take(ctx, bytes) != nil {
			return &api.BusyError{What: "too many reads are waiting for the bucket"}
		}
		return nil
	}, hold.Release
}

// do runs one read or write.
func (p *pacer) do(reading bool, transfer func() error) error {
	if p.broken {
		return errAborted
	}
	p.mu.Lock()
	p.since, p.reading = time.Now(), reading
	p.setDeadline(p.since.Add(stallTimeout))
	p.mu.Unlock()
	err := transfer()
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.aborted {
		err, p.broken = errAborted, !reading
	}
	p.since, p.aborted = time.Time{}, false
	return err
}

// setDeadline ignores errors: on a closed connection the transfer fails too.
func (p *pacer) setDeadline(t time.Time) {
	if p.reading {
		_ = p.control.SetReadDeadline(t)
	} else {
		_ = p.control.SetWriteDeadline(t)
	}
}

// BlockedSince implements listenerbudget.Client.
func (p *pacer) BlockedSince() time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.since
}

// Abort implements listenerbudget.Client.
func (p *pacer) Abort() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.since.IsZero() {
		p.aborted = true
		p.setDeadline(p.since)
	}
}

func (p *pacer) Write(b []byte) (n int, err error) {
	for n < len(b) && err == nil {
		err = p.do(false, func() error {
			m, err := p.ResponseWriter.Write(b[n:min(n+pieceBytes, len(b))])
			n += m
			return err
		})
	}
	return n, err
}

// FlushError is for http.ResponseController.
func (p *pacer) FlushError() error { return p.do(false, p.control.Flush) }

// Unwrap is for http.ResponseController.
func (p *pacer) Unwrap() http.ResponseWriter { return p.ResponseWriter }

// read fills b from a request's body. Unlike io.ReadFull it never hides io.EOF. net/http clears
// the deadline there, and another one would cancel the request when it passes.
func (p *pacer) read(body io.Reader, b []byte) (n int, err error) {
	err = p.do(true, func() (err error) {
		for m := 0; n < len(b) && err == nil; n += m {
			m, err = body.Read(b[n:])
		}
		return err
	})
	return n, err
}

// breakOff closes the connection before the end of the response is sent. Letting the last write time out
// instead would skip a TLS record, which clients report as a failure of TLS.
func (p *pacer) breakOff() {
	p.broken = true
	conn, _, err := p.control.Hijack()
	if err != nil { // the listener serves only HTTP/1, where only a second call fails
		return
	}
	_ = conn.Close() // the response has failed already
}

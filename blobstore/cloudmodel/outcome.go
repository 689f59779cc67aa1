package cloudmodel

import (
	"context"
	"fmt"
	"io"
	"maps"
	"net/http"
	"path"
	"time"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/internal/base/retry"
)

// The errors have S3's statuses and codes, so that callers treat them as they treat a real store's.
var (
	errInternal = response(http.StatusInternalServerError, "InternalError", "the request failed inside the store")
	errConflict = response(http.StatusConflict, "ConditionalRequestConflict", "another create of this key was under way")
	errSlowDown = &blobstore.ThrottledError{Err: response(http.StatusServiceUnavailable, "SlowDown", "too many requests")}
	errNameRate = &blobstore.ThrottledError{Err: response(http.StatusTooManyRequests, "rateLimitExceeded", "too many writes to one name")}
	errOverlap  = &blobstore.ThrottledError{Err: response(http.StatusTooManyRequests, "TooManyRequests", "another write of this name is running")}
	// errReset wraps io.EOF as the SDK's error does. Callers must not take it for the end of their data.
	errReset = fmt.Errorf("the store closed the connection: %w", io.EOF)
)

func response(status int, code, message string) error {
	return &blobstore.AnswerError{Answer: blobstore.Answer{Status: status, Code: code, Message: message}}
}

// outcome is what will happen to one request.
type outcome struct {
	takes     time.Duration
	refusal   error // if not nil, the request is not carried out
	lostReply bool
}

// draw decides the outcome of a request.
func (s *Store) draw(latency Latency, key string, write bool) outcome {
	s.mu.Lock()
	defer s.mu.Unlock()
	p := &s.profile
	s.counts.Requests++
	o := outcome{takes: latency.Draw(s.rnd)}
	limit := p.ReadsPerSecond
	if write {
		limit = p.WritesPerSecond
	}
	overLimit := limit > 0 && s.rates.count(key, write) > limit
	switch {
	case overLimit, s.happens(p.Throttled):
		o.refusal = errSlowDown
		s.counts.Throttled++
	case s.happens(p.Failed):
		o.refusal = errInternal
		s.counts.Failed++
	case s.happens(p.Reset):
		o.refusal = errReset
		s.counts.Failed++
	case s.happens(p.LostReply):
		o.lostReply = true
		s.counts.Failed++
	case s.happens(p.Hung):
		o.takes += p.HangFor
		s.counts.Hung++
	}
	return o
}

// happens returns true with the given probability. The caller must hold s.mu.
func (s *Store) happens(probability float64) bool { return s.rnd.Float64() < probability }

// await waits for the request's time, and returns its refusal, if any.
func (o outcome) await(ctx context.Context) error {
	if err := retry.Sleep(ctx, o.takes); err != nil {
		return err
	}
	return o.refusal
}

// reply returns what the caller sees of a request that was carried out with this result.
func (o outcome) reply(result error) error {
	if result == nil && o.lostReply {
		return errInternal
	}
	return result
}

// beginWrite reports whether the name takes a write now. If so, endWrite must follow.
func (s *Store) beginWrite(key string) bool {
	if !s.profile.OneWriteAtATime {
		return true
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.busy[key] {
		return false
	}
	s.busy[key] = true
	return true
}

func (s *Store) endWrite(key string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.busy, key)
}

// refuseOverlap answers a write of a busy name. It stores nothing, so it takes as long as a read.
func (s *Store) refuseOverlap(ctx context.Context) error {
	s.mu.Lock()
	s.counts.Requests++
	s.counts.Overlaps++
	o := outcome{takes: s.profile.Read.Draw(s.rnd), refusal: errOverlap}
	s.mu.Unlock()
	return o.await(ctx)
}

// write carries out a create or a delete, unless the name was written too recently.
func (s *Store) write(key string, do func() error) error {
	if s.writtenTooRecently(key) {
		return errNameRate
	}
	if err := do(); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.rates.wrote(key, max(s.profile.NameWriteEvery, time.Second))
	return nil
}

func (s *Store) writtenTooRecently(key string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	at, written := s.rates.writtenAt[key]
	if !written || time.Since(at) >= s.profile.NameWriteEvery {
		return false
	}
	s.counts.Throttled++
	return true
}

// conflicts reports whether a create that found its key taken gets status 409. Only the loser of a race can.
func (s *Store) conflicts(key string, sent time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	concurrent := s.rates.writtenAt[key].After(sent)
	if !concurrent || !s.happens(s.profile.Conflicts) {
		return false
	}
	s.counts.Conflicts++
	return true
}

// rates remembers the requests of the current second, and the recent writes.
type rates struct {
	second   int64
	requests map[rateKey]int

	writtenAt map[string]time.Time
	sweptAt   time.Time
}

type rateKey struct {
	prefix string
	write  bool
}

// count adds a request, and returns how many of its kind its prefix has had in this second.
func (r *rates) count(key string, write bool) int {
	if second := time.Now().Unix(); second != r.second {
		r.second = second
		r.requests = make(map[rateKey]int)
	}
	k := rateKey{path.Dir(key), write}
	r.requests[k]++
	return r.requests[k]
}

// wrote records a write, and forgets those that are older than keep.
func (r *rates) wrote(key string, keep time.Duration) {
	now := time.Now()
	if r.writtenAt == nil {
		r.writtenAt = make(map[string]time.Time)
	}
	if now.Sub(r.sweptAt) >= keep {
		maps.DeleteFunc(r.writtenAt, func(_ string, at time.Time) bool { return now.Sub(at) >= keep })
		r.sweptAt = now
	}
	r.writtenAt[key] = now
}

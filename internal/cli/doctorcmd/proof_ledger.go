package doctorcmd

import (
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"sync"
	"time"
)

// errLimit means that a request was not sent, because the run has made as many as it had announced.
var errLimit = errors.New("the run has reached its limit of requests")

// brokenError is an answer of the store that contradicts an earlier one. Its text has no name of the user's.
type brokenError struct{ saw string }

func (e *brokenError) Error() string { return e.saw }

// ledger admits and judges the requests of a run. It is safe for concurrent use.
//
// It learns of a request before that is sent, and of its outcome after it has arrived. So if a request began at a
// later moment than another ended, it also did at the store.
type ledger struct {
	prefix   string      // of all keys
	stop     func(error) // ends the run; it must not block
	unsorted bool        // it is a journal bucket's, whose listings have no order

	mu       sync.Mutex
	now      moment
	limits   proofRequests
	made     proofRequests
	stored   map[string]object // acknowledged, and no delete has begun
	deleting map[string]bool   // a delete has begun, which may take effect at any later time
	unswept  map[string]bool   // a create has begun, and no delete has succeeded since
	times    map[kind][]time.Duration
	failures map[string]int // by kind and failureOf
	broken   *brokenError   // the first
}

// object is a create that the store has acknowledged.
type object struct {
	content content
	since   moment
}

func newLedger(prefix string, limits proofRequests, stop func(error)) *ledger {
	return &ledger{
		prefix: prefix, stop: stop, limits: limits,
		stored: map[string]object{}, deleting: map[string]bool{}, unswept: map[string]bool{},
		times: map[kind][]time.Duration{}, failures: map[string]int{},
	}
}

func (l *ledger) begin(q request) (moment, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.refusalLocked(q); err != nil {
		l.stop(err)
		return 0, err
	}
	*l.made.of(q.Kind)++
	switch q.Kind {
	case kindCreate:
		l.unswept[q.Key] = true
	case kindDelete:
		l.deleting[q.Key] = true
		delete(l.stored, q.Key)
	}
	l.now++
	return l.now, nil
}

func (l *ledger) refusalLocked(q request) error {
	if !strings.HasPrefix(q.Key, l.prefix) {
		return fmt.Errorf("a %s of %q was not sent, because that is outside the run's prefix", q.Kind, q.Key)
	}
	if limit := *l.limits.of(q.Kind); *l.made.of(q.Kind) >= limit {
		return fmt.Errorf("%w to %s", errLimit, q.Kind)
	}
	return nil
}

func (l *ledger) end(a answer) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.now++
	q := a.Request
	switch a.Outcome {
	case failed:
		l.failures[fmt.Sprintf("%s: %s", q.Kind, a.Failure)]++
	case succeeded, exists, missing:
		l.times[q.Kind] = append(l.times[q.Kind], a.Took)
	}
	saw := ""
	switch q.Kind {
	case kindCreate:
		saw = l.createdLocked(a)
	case kindRead:
		saw = l.readLocked(a)
	case kindList:
		l.made.List += len(a.Keys) / pageKeys
		saw = l.listedLocked(a)
	case kindDelete:
		if a.Outcome == succeeded || a.Outcome == missing {
			delete(l.unswept, q.Key)
		}
	}
	if saw != "" && l.broken == nil {
		l.broken = &brokenError{saw}
		if l.unsorted {
			l.broken.saw = path.Base(l.prefix) + ": " + saw
		}
		l.stop(l.broken)
	}
}

// createdLocked, readLocked and listedLocked say what is wrong with an answer, or return "".
func (l *ledger) createdLocked(a answer) string {
	key := a.Request.Key
	if a.Outcome != succeeded || l.deleting[key] {
		return ""
	}
	earlier, known := l.stored[key]
	switch {
	case !known:
		l.stored[key] = object{content: a.Content, since: l.now}
	case earlier.content != a.Content:
		return fmt.Sprintf("the store accepted two different creates of %s: it ignored the condition, or lost the first", l.short(key))
	}
	return ""
}

func (l *ledger) readLocked(a answer) string {
	key := a.Request.Key
	o, known := l.stored[key]
	switch {
	case !known || o.since > a.Began:
	case a.Outcome == missing:
		return fmt.Sprintf("the store has lost %s: it acknowledged the create, and a later read found no object", l.short(key))
	case a.Outcome == succeeded && a.Content.Size != o.content.Size:
		return fmt.Sprintf("the store has changed %s: it was created with %d bytes, and has %d", l.short(key), o.content.Size, a.Content.Size)
	case a.Outcome == succeeded && a.Whole && a.Content != o.content:
		return fmt.Sprintf("a read of %s has returned other bytes than were created", l.short(key))
	}
	return ""
}

func (l *ledger) listedLocked(a answer) string {
	q := a.Request
	if l.unsorted {
		if !a.Whole {
			return ""
		}
		slices.Sort(a.Keys)
	}
	if !slices.IsSorted(a.Keys) {
		return "a listing was not in the order of its keys' bytes"
	}
	for key, o := range l.stored {
		if o.since > a.Began || key <= q.After || !strings.HasPrefix(key, q.Key) {
			continue
		}
		i, listed := slices.BinarySearch(a.Keys, key)
		if passed := a.Whole || i < len(a.Keys); passed && !listed {
			return fmt.Sprintf("a listing lacked %s, whose create the store had acknowledged: the listing is stale, or the object lost", l.short(key))
		}
	}
	return ""
}

func (l *ledger) short(key string) string { return strings.TrimPrefix(key, l.prefix) }

// setLimits replaces the limits.
func (l *ledger) setLimits(limits proofRequests) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.limits = limits
}

// storedKeys returns the objects that must be there, without the prefix.
func (l *ledger) storedKeys() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.shortAll(slices.Collect(maps.Keys(l.stored)))
}

// unsweptKeys returns the objects that may be there, without the prefix, and how many creates were sent. It returns no
// keys if the store has answered no create, because one that denies creates usually denies deletes too.
func (l *ledger) unsweptKeys() (keys []string, creates int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.times[kindCreate]) > 0 {
		keys = l.shortAll(slices.Collect(maps.Keys(l.unswept)))
	}
	return keys, l.made.Create
}

func (l *ledger) shortAll(keys []string) []string {
	for i, key := range keys {
		keys[i] = l.short(key)
	}
	return keys
}

// fill puts the requests into a result. It returns the first contradiction, or nil.
func (l *ledger) fill(r *proofResult) *brokenError {
	l.mu.Lock()
	defer l.mu.Unlock()
	r.Requests = l.made
	r.Failures = maps.Clone(l.failures)
	for _, k := range kinds {
		r.Times[string(k)] = summarize(l.times[k])
	}
	return l.broken
}

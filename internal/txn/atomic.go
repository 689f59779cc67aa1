package txn

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/errs"
	"github.com/wpd-io/wpd/wal/api"
)

// AnonymousPrefix begins the ids that clients make up for atomic appends. They need no permission.
const AnonymousPrefix = "wpd-atomic-"

// The limits of an atomic append. It travels in one message.
const (
	AtomicBytesMax = 1_000_000
	AtomicLogsMax  = 256
	// fieldBytes is what an entry and a header count besides their content.
	fieldBytes = 12
	idBytesMax = 512
)

// Within returns an *api.LimitError if a value is above its limit.
func Within(what string, value, limit int) error {
	if value <= limit {
		return nil
	}
	return &api.LimitError{What: what, Limit: uint64(limit), Value: uint64(value)}
}

// CheckID returns api.ErrInvalid unless a text can be a transactional id.
func CheckID(id string) error {
	if id == "" || len(id) > idBytesMax || !utf8.ValidString(id) || strings.ContainsFunc(id, unicode.IsControl) {
		return fmt.Errorf("%w transactional id %.100q: want 1 to %d bytes of UTF-8 without control characters", api.ErrInvalid, id, idBytesMax)
	}
	return nil
}

// EntryBytes is what an entry counts against AtomicBytesMax.
func EntryBytes(e fragment.Entry) int {
	n := fieldBytes + len(e.Data)
	for _, h := range e.Headers {
		n += fieldBytes + len(h.Key) + len(h.Value)
	}
	return n
}

// CheckAtomic returns the size of a request, or why no cluster would take it.
func CheckAtomic(r api.AtomicRequest) (size int, _ error) {
	if len(r.Parts) == 0 {
		return 0, fmt.Errorf("%w: an atomic append without entries", api.ErrInvalid)
	}
	seen := map[fragment.LogID]int{}
	for i, p := range r.Parts {
		if len(p.Entries) == 0 {
			return 0, fmt.Errorf("%w: part %d of the atomic append has no entries", api.ErrInvalid, i+1)
		}
		if seen[p.Log] != 0 {
			return 0, fmt.Errorf("%w: parts %d and %d of the atomic append are for the same log; want one part for each", api.ErrInvalid, seen[p.Log], i+1)
		}
		seen[p.Log] = i + 1
		for _, e := range p.Entries {
			size += EntryBytes(e)
		}
	}
	return size, cmp.Or(CheckID(r.ID), Within("logs of an atomic append", len(r.Parts), AtomicLogsMax), Within("bytes of an atomic append", size, AtomicBytesMax))
}

// AfterDoubt returns the result of an atomic append of which an earlier attempt may still be on its way.
// Only a refusal that this attempt would get too is final.
func AfterDoubt(err error) error {
	tail, _ := errors.AsType[*api.TailError](err)
	tailHasPassed := tail != nil && tail.Tail > tail.Want
	final := tailHasPassed || errs.Has[*api.SequenceError](err)
	if err == nil || final || errors.Is(err, api.ErrUncertain) {
		return err
	}
	return fmt.Errorf("%w: the atomic append may be stored: %v", api.ErrUncertain, err)
}

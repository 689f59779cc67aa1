package txn

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/wal/api"
)

// AnonymousPrefix begins the ids that clients make up for atomic appends. They need no permission.
const AnonymousPrefix = "wpd-atomic-"

// The limits of an atomic append.
const (
	// AtomicBytesMax has room for two full batches, or for the largest entry. A part goes into one fragment,
	// so this must stay well below fragment.ObjectBytesMax.
	AtomicBytesMax = 10 << 20
	// AtomicItemsMax bounds the entries and headers, which take memory even if they are empty.
	AtomicItemsMax = 100_000
	AtomicLogsMax  = 256
	// plainBytesMax is what fits into one message.
	plainBytesMax = 1_000_000
	// itemBytes is what an entry and a header count besides their content.
	itemBytes  = 12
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

// Size measures the entries of an atomic append.
type Size struct {
	Items   int // entries and headers
	Content int // bytes of data, and of the headers' keys and values
}

// Add counts an entry.
func (s *Size) Add(e fragment.Entry) {
	s.Items += 1 + len(e.Headers)
	s.Content += len(e.Data)
	for _, h := range e.Headers {
		s.Content += len(h.Key) + len(h.Value)
	}
}

// Bytes is what counts against AtomicBytesMax, and against a token's quota.
func (s Size) Bytes() int { return s.Content + s.Items*itemBytes }

// Check returns an *api.LimitError if no cluster takes an append of this size.
func (s Size) Check() error {
	return cmp.Or(Within("bytes of an atomic append", s.Bytes(), AtomicBytesMax), Within("entries and headers of an atomic append", s.Items, AtomicItemsMax))
}

// headerBytes returns the length of an entry's headers as they are stored.
func headerBytes(headers []fragment.Header) (n int) {
	var length [binary.MaxVarintLen64]byte
	for _, h := range headers {
		n += binary.PutUvarint(length[:], uint64(len(h.Key))) + len(h.Key)
		n += binary.PutUvarint(length[:], uint64(len(h.Value))) + len(h.Value)
	}
	return n
}

// Plain reports whether a request of this size needs no stream.
func Plain(r api.AtomicRequest, bytes int) bool { return bytes <= plainBytesMax && !NamesWriter(r) }

// NamesWriter reports whether a part of a request belongs to an exclusive writer.
func NamesWriter(r api.AtomicRequest) bool {
	return slices.ContainsFunc(r.Parts, func(p api.AtomicPart) bool { return p.Generation != 0 })
}

// WriterFenced reports whether a part was refused because a later generation has replaced that of its writer.
func WriterFenced(err error) bool {
	fenced, ok := errors.AsType[*api.FencedError](err)
	return ok && fenced.What == "generation" && fenced.Have != 0 && fenced.Have < fenced.Want
}

// CheckAtomic returns the size of a request, or why no cluster would take it.
func CheckAtomic(r api.AtomicRequest) (bytes int, _ error) {
	if len(r.Parts) == 0 {
		return 0, fmt.Errorf("%w: an atomic append without entries", api.ErrInvalid)
	}
	var size Size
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
			if err := Within("entry header bytes", headerBytes(e.Headers), fragment.HeaderBytesMax); err != nil {
				return 0, err // a stream cannot split headers
			}
			size.Add(e)
		}
	}
	return size.Bytes(), cmp.Or(CheckID(r.ID), Within("logs of an atomic append", len(r.Parts), AtomicLogsMax), size.Check())
}

// AfterDoubt returns the result of an atomic append of which an earlier attempt may still be on its way.
// Only a refusal that this attempt would get too is final.
func AfterDoubt(err error) error {
	tail, _ := errors.AsType[*api.TailError](err)
	tailHasPassed := tail != nil && tail.Tail > tail.Want
	final := tailHasPassed || WriterFenced(err) || errs.Has[*api.SequenceError](err)
	if err == nil || final || errors.Is(err, api.ErrUncertain) {
		return err
	}
	return fmt.Errorf("%w: the atomic append may be stored: %v", api.ErrUncertain, err)
}

package logservice

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"unicode/utf8"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/txn"
)

// A conditional append names its log, expects a tail, and needs no producer.
//
// It can be stored only at the LSN that it expects, so it is never stored twice. Its first entry has the
// caller's id in a header. Once the tail has passed that LSN, the entry there tells a repeat from a rival. The log's
// writer therefore remembers nothing, however many calls there are.

const (
	// idKey is the key of the header that has Conditional.ID.
	idKey      = "wpd.id"
	idBytesMax = 128
	// countKey is the key of the header that has the number of entries, unless that is 1. The bounds of the stored
	// batch cannot tell it, because compaction and restores make new batches.
	countKey = "wpd.count"
	// bytesMax, as txn.Size counts it, keeps a request within one gRPC message.
	bytesMax = 1_000_000
)

// Conditional is one append.
type Conditional struct {
	Name    string
	Entries []fragment.Entry
	IfTail  fragment.LSN
	ID      string
	Create  *api.LogConfig // nil: the log must exist
	IfLog   fragment.LogID // 0: any log that has the name
	// Incarnation is the one in which the caller has learnt IfTail; see api.Level.Incarnation. 0: no check.
	Incarnation uint64
}

// Check returns why no log would take the request.
func (r Conditional) Check() error {
	switch {
	case r.Name == "":
		return fmt.Errorf("%w: the append names no log", api.ErrInvalid)
	case len(r.Entries) == 0:
		return fmt.Errorf("%w: the append has no entries", api.ErrInvalid)
	case r.IfTail == 0:
		return fmt.Errorf("%w: the append has no expected tail; want the LSN of its first entry, which is 1 in a new log", api.ErrInvalid)
	case r.ID == "" || len(r.ID) > idBytesMax || !utf8.ValidString(r.ID):
		return fmt.Errorf("%w id %.100q of the append: want 1 to %d bytes of UTF-8 that no other append has, such as a UUID", api.ErrInvalid, r.ID, idBytesMax)
	}
	return cmp.Or(txn.Within("entries of one append", len(r.Entries), fragment.BatchEntriesMax), txn.Within("bytes of one append", r.Bytes(), bytesMax))
}

// Bytes is the size of the entries, as the limit counts it.
func (r Conditional) Bytes() int {
	var size txn.Size
	for _, e := range r.Entries {
		size.Add(e)
	}
	return size.Bytes()
}

// Creates reports whether the request creates its log if that is missing. A new log must meet its conditions.
func (r Conditional) Creates() bool { return r.Create != nil && r.IfTail == 1 && r.IfLog == 0 }

// Stored returns entry i as the log stores it. The first has the id and the count as its last headers, except that
// the list of a Kafka record's nulls must stay last. That list numbers the other headers, so they keep their places.
func (r Conditional) Stored(i int) fragment.Entry {
	e := r.Entries[i]
	if i > 0 {
		return e
	}
	at := len(e.Headers)
	if at > 0 && e.Headers[at-1].Key == fragment.TombstoneHeader().Key {
		at--
	}
	added := []fragment.Header{r.idHeader()}
	if len(r.Entries) > 1 {
		added = append(added, fragment.Header{Key: countKey, Value: []byte(strconv.Itoa(len(r.Entries)))})
	}
	e.Headers = slices.Concat(e.Headers[:at], added, e.Headers[at:])
	return e
}

func (r Conditional) idHeader() fragment.Header {
	return fragment.Header{Key: idKey, Value: []byte(r.ID)}
}

// AfterDoubt returns the result of an append of which an earlier attempt may be stored, or still be on its way.
// A refusal stays only if it covers that attempt too.
func AfterDoubt(err error) error {
	tail, _ := errors.AsType[*api.TailError](err)
	tailHasPassed := tail != nil && tail.Tail > tail.Want
	entryIsGone := errs.Has[*api.TrimmedError](err)
	logHasEnded := errors.Is(err, api.ErrLogClosed) || errors.Is(err, api.ErrDeleted)
	if err == nil || tailHasPassed || entryIsGone || logHasEnded || errors.Is(err, api.ErrUncertain) {
		return err
	}
	return fmt.Errorf("%w: the entries may be stored, so repeat the call: %v", api.ErrUncertain, err)
}

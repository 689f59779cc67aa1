package httpapi

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/positions"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/largevalue"
)

const (
	offsetDigits = 16
	offsetBytes  = 2*offsetDigits + 1 // without the life
	lifeBytesMax = 24
)

// Offset returns the offset in front of an LSN, without a life. It is the number of LSNs before
// it, in two groups of decimal digits, which is the form that the protocol's other servers use.
func Offset(next fragment.LSN) string { return string(appendDigits(nil, next)) }

func appendDigits(b []byte, next fragment.LSN) []byte {
	n := uint64(next - 1)
	b = append(b, "0000000000000000_0000000000000000"...)
	text := b[len(b)-offsetBytes:]
	for i := len(text) - 1; n > 0; i-- {
		if i != offsetDigits {
			text[i], n = '0'+byte(n%10), n/10
		}
	}
	return b
}

// position is an offset that a client has sent.
type position struct {
	next       fragment.LSN
	life       life
	neededFrom fragment.LSN // see warner.offset
}

// life says which entries the LSNs of an offset or a response stand for.
type life struct {
	log         string // see lifeOf; empty: any stream
	incarnation uint64 // of the cluster; 0: any
	// history is only in what a client has sent. It is no part of String, because it depends on the position.
	history api.HistoryMark
}

func (l life) String() string {
	if l.incarnation == 0 {
		return l.log
	}
	return l.log + "i" + strconv.FormatUint(l.incarnation, 10)
}

func parseLife(s string) (l life, ok bool) {
	log, incarnation, _ := strings.Cut(s, "i")
	l.log = log
	l.incarnation, _ = strconv.ParseUint(incarnation, 10, 64) // a malformed one does not print as s
	return l, log != "" && len(log) <= lifeBytesMax && strings.Trim(log, "0123456789abcdef") == "" && l.String() == s
}

func parsePosition(s string) (position, error) {
	if len(s) >= offsetBytes && s[offsetDigits] == '_' {
		n, err := strconv.ParseUint(s[:offsetDigits]+s[offsetDigits+1:offsetBytes], 10, 63)
		rest, has := strings.CutPrefix(s[offsetBytes:], "_")
		rest, needed := cutNeededFrom(rest)
		rest, history := api.CutHistory(rest, fragment.LSN(n+1))
		life, ok := parseLife(rest)
		life.history = history
		validEnding := len(s) == offsetBytes || has && ok
		if err == nil && validEnding {
			return position{fragment.LSN(n + 1), life, needed}, nil
		}
	}
	return position{}, badRequest("%.80q is no offset of this server: use the Stream-Next-Offset of a response", s)
}

// cutNeededFrom splits off what warner.offset has added. A malformed ending stays in rest.
func cutNeededFrom(s string) (rest string, needed fragment.LSN) {
	rest, digits, _ := strings.Cut(s, "t")
	n, err := strconv.ParseUint(digits, 10, 63)
	if err != nil {
		return s, 0
	}
	return rest, fragment.LSN(n)
}

// lifeOf tells a log from all others that have had its URL. A cluster never reuses an id, not
// even after a recovery, but a new cluster at the same address does.
func (st stream) lifeOf(log fragment.LogID) string {
	return fmt.Sprintf("%x%x", st.Cluster[:4], uint64(log))
}

// life returns what the stream's offsets end in.
func (st stream) life() life { return life{log: st.lifeOf(st.ID), incarnation: st.Incarnation} }

// offset returns the offset in front of an LSN. The life comes last, so that offsets sort by position.
func (st stream) offset(next fragment.LSN) string {
	return string(st.appendOffset(nil, next, st.life().String()))
}

// appendOffset adds an offset to b. life is that of the stream, which a caller with many offsets formats once.
func (st *stream) appendOffset(b []byte, next fragment.LSN, life string) []byte {
	b = append(appendDigits(b, next), '_')
	b = append(b, life...)
	return st.historyAt(next).AppendEnding(b, next)
}

func (st *stream) historyAt(next fragment.LSN) api.HistoryMark {
	if st.HistoryAt == nil {
		return api.HistoryMark{}
	}
	return st.HistoryAt(st.ID, next)
}

// setPosition tells where a response ends.
func (st stream) setPosition(h http.Header, next fragment.LSN, closed bool) {
	h.Set("Stream-Next-Offset", st.offset(next))
	if closed {
		h.Set("Stream-Closed", "true")
	}
	st.setPartitions(h)
}

// setPartitions tells a client that the stream is only a part of its topic. The name does not
// show that for partition 0 of a topic that began with one partition.
func (st stream) setPartitions(h http.Header) {
	if st.Partitions > 1 {
		h.Set("Topic-Partitions", strconv.Itoa(st.Partitions))
	}
}

// errOtherLife makes Server.on look for a newer log, like api.ErrDeleted.
var errOtherLife = Errorf(http.StatusGone, "the offset belongs to another stream, for example one of this name that was deleted: read from offset -1")

// locate returns the LSN of a position. It refuses one of another stream, and one behind entries
// that a restore has lost, whose LSNs belong to new entries.
func (s *Server) locate(ctx context.Context, st stream, p position) (fragment.LSN, error) {
	if !st.owns(p) {
		return 0, errOtherLife
	}
	if err := s.checkIncarnation(ctx, st, p); err != nil {
		return 0, err
	}
	return p.next, s.checkHistory(ctx, st, p)
}

func (s *Server) checkIncarnation(ctx context.Context, st stream, p position) error {
	if p.life.incarnation == 0 || p.life.incarnation == st.Incarnation {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	err := s.cfg.Logs.CheckPosition(ctx, st.ID, p.next, p.life.incarnation)
	if lost, ok := errors.AsType[*api.BeyondTailError](err); ok {
		return Errorf(http.StatusGone, "%v; the stream continues at offset %s", lost, st.offset(lost.Tail))
	}
	if errors.Is(err, positions.ErrOtherCopy) {
		return Errorf(http.StatusGone, "the offset belongs to another copy of the cluster, for example another restore of its backup: read from offset -1")
	}
	if errors.Is(err, positions.ErrTooOld) {
		return Errorf(http.StatusGone, "the offset is from before a recovery of the cluster, and can no longer be checked: read from offset -1")
	}
	return err
}

var errOtherHistory = Errorf(http.StatusGone, "the offset belongs to another history of the stream: the bucket may have been put back to an older copy, "+
	"and other entries may have the offsets before it; drop what you have built from the entries, and read from offset -1")

func (s *Server) checkHistory(ctx context.Context, st stream, p position) error {
	mark := p.life.history
	mayLieAfterFork := mark.Next > p.next && p.life.log != st.lifeOf(st.ID)
	if mark.Chain == 0 || mayLieAfterFork {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	err := s.cfg.Logs.CheckHistory(ctx, st.ID, mark)
	if errors.Is(err, api.ErrOtherHistory) {
		return errOtherHistory
	}
	return err
}

// owns reports whether a position is one in this stream. A fork accepts its ancestors' offsets as
// far as it has their entries.
func (st stream) owns(p position) bool {
	if p.life.log == "" || p.life.log == st.lifeOf(st.ID) {
		return true
	}
	if st.Origin == nil {
		return false
	}
	for _, a := range st.Origin.Ancestors {
		if p.life.log != st.lifeOf(a.Log) {
			continue
		}
		end := st.Origin.At
		if i := slices.IndexFunc(st.Origin.Shared, func(x fragment.SharedExtent) bool { return x.Log > a.Log }); i >= 0 {
			end = st.Origin.Shared[i].First // a later fork's own entries begin here
		}
		if p.next <= end {
			return true
		}
	}
	return false
}

// explainedError is an error that names the offset at which a reader can go on.
type explainedError struct {
	error
	advice string
}

func (e *explainedError) Error() string { return e.error.Error() + e.advice }
func (e *explainedError) Unwrap() error { return e.error }

// explain adds that offset to an error about trimmed or lost entries, and advice to one about missed deletions.
func (st stream) explain(err error) error {
	if _, ok := errors.AsType[*explainedError](err); ok {
		return err
	} else if e, ok := errors.AsType[*api.TrimmedError](err); ok {
		return &explainedError{err, "; what is left begins at offset " + st.offset(e.First)}
	} else if e, ok := errors.AsType[*api.DataLossError](err); ok {
		return &explainedError{err, "; the stream continues at offset " + st.offset(e.To)}
	} else if e, ok := errors.AsType[*largevalue.UnexpectedError](err); ok {
		return &explainedError{err, fmt.Sprintf("; GET /v1/value/NAME?lsn=%d returns it, and the stream continues at offset %s", e.LSN, st.offset(e.LSN+1))}
	} else if errs.Has[*api.MissedDeletionsError](err) {
		return &explainedError{err, st.pagingAdvice()}
	}
	return err
}

// pagingAdvice says how a rebuild in several requests avoids a MissedDeletionsError.
func (st stream) pagingAdvice() string {
	if st.Level < api.LevelFirstPass {
		return "; a rebuild in pages must pass on Stream-Next-Offset, and one with LSNs or a cursor needs wpd cluster upgrade first"
	}
	return "; a rebuild in pages must pass on Stream-Next-Offset, or give Log-Life as life beside an LSN"
}

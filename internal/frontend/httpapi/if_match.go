package httpapi

import (
	"context"
	"fmt"
	"net/http"
	"strconv"
	"strings"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logcall"
	"github.com/wpd-io/wpd/wal/streams"
)

// If-Match on an append becomes Post.IfTail, which the log's writer checks atomically with the append.

// noTail is an IfTail that no log reaches. The writer still answers such a post, so that its 412
// has the present offset, and a closed or deleted stream gets its usual status.
const noTail = logcall.NoTail

// ifMatch reads the header of an append; "": it is absent, or is *, which any stream that exists meets.
func (h *headers) ifMatch() string {
	tag := h.text("If-Match", textBytesMax)
	if strings.Contains(tag, ",") {
		h.fail("If-Match is the list %.80q, want one offset or ETag", tag)
	}
	if tag == "*" {
		return ""
	}
	return tag
}

// sendIf appends a post, if the stream meets its If-Match.
func (s *Server) sendIf(ctx context.Context, st stream, p *streams.Post, ifMatch string) (result streams.Result, err error) {
	if p.IfTail, err = s.expectedTail(ctx, st, ifMatch); err != nil {
		return result, err
	}
	result, err = s.send(ctx, streams.Request{Log: st.ID, Post: p, Renew: st.TTL != nil})
	return checkRepeat(p, result), err
}

// expectedTail returns the IfTail for an If-Match. That is an offset, or the ETag of a read, which
// stands for the offset at which the read ends. A weak tag never matches, as HTTP requires.
func (s *Server) expectedTail(ctx context.Context, st stream, tag string) (fragment.LSN, error) {
	if tag == "" {
		return 0, nil
	}
	if quoted := len(tag) >= 2 && tag[0] == '"' && tag[len(tag)-1] == '"'; quoted {
		tag = tag[1 : len(tag)-1]
	}
	if tag == "-1" {
		return 1, nil
	}
	p, ok := st.endOfRead(tag)
	if offset, err := parsePosition(tag); err == nil {
		p, ok = offset, true
	}
	if !ok {
		return noTail, nil
	}
	tail, err := s.locate(ctx, st, p)
	if StatusOf(err) == http.StatusGone { // the offset stands for other entries
		return noTail, nil
	}
	return tail, err
}

// readTagPrefix begins the ETag of every read. The time of creation tells apart the logs of two
// clusters that had the same address.
func (st stream) readTagPrefix() string { return fmt.Sprintf("%d-%x:", st.ID, st.Created) }

// endOfRead returns where a read of this stream ended, from the ETag that answerRead gave it.
func (st stream) endOfRead(tag string) (_ position, ok bool) {
	rest, ok := strings.CutPrefix(tag, st.readTagPrefix())
	fields := strings.Split(rest, ":") // from, to, flags, and optional ones
	if !ok || len(fields) < 3 {
		return position{}, false
	}
	to, err := strconv.ParseUint(fields[1], 10, 63)
	p := position{next: fragment.LSN(to), life: life{incarnation: min(st.Incarnation, 1)}}
	for _, field := range fields[3:] {
		digits, marked := strings.CutPrefix(field, "i")
		if n, err := strconv.ParseUint(digits, 10, 64); marked && err == nil {
			p.life.incarnation = n
		}
		if rest, history := api.CutHistory(field, p.next); rest == "" {
			p.life.history = history
		}
	}
	return p, err == nil && to > 0
}

// checkRepeat applies IfTail to the result for a post that the writer takes for a repeat. Such a
// result has the present tail. A client that passed it to its next If-Match would miss the appends
// of others, so it gets the end of its own append.
func checkRepeat(p *streams.Post, r streams.Result) streams.Result {
	if p.IfTail == 0 || r.Verdict != streams.Duplicate {
		return r
	}
	end := p.IfTail + fragment.LSN(len(p.Messages))
	switch {
	case end == r.Tail:
	case end > r.Tail, p.Close: // it cannot have been stored under this condition
		r.Verdict = streams.TailMoved
	default:
		r.Tail = end
		r.Closed = false
	}
	return r
}

// unmatched returns the error for a post whose If-Match is not the stream's tail.
func (st stream) unmatched(p *streams.Post, tail fragment.LSN) error {
	if p.IfTail == noTail {
		return Errorf(http.StatusPreconditionFailed, "If-Match is no offset or strong ETag of this stream, so this request stored nothing; the stream ends at offset %s", st.offset(tail))
	}
	advice := ""
	if p.Producer == "" && tail > p.IfTail { // without a producer, the writer cannot tell a repeat from a rival
		advice = ". If it is a repeat, an earlier attempt may be stored: read from the offset of If-Match to find out"
	}
	return Errorf(http.StatusPreconditionFailed, "the stream ends at offset %s, and not at the %s of If-Match, so this request stored nothing%s", st.offset(tail), st.offset(p.IfTail), advice)
}

// setTail tells where the stream ends. The ETag is what the protocol's clients pass to If-Match.
func (st stream) setTail(h http.Header, tail fragment.LSN, closed bool) {
	st.setPosition(h, tail, closed)
	h.Set("ETag", `"`+st.offset(tail)+`"`)
}

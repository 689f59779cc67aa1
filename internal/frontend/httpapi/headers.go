package httpapi

import (
	"fmt"
	"mime"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/streams"
)

const (
	counterMax = 1<<53 - 1 // of a producer's epoch and sequence
	ttlMax     = 100 * 365 * 24 * 3600

	jsonType    = "application/json"
	defaultType = "application/octet-stream"
)

func checkName(name string) error {
	if err := fsm.CheckLogName(name); err != nil {
		return badRequest("%.600v", err)
	}
	if first, _, _ := strings.Cut(name, "/"); first == "__ds" {
		return Errorf(http.StatusNotFound, "paths below __ds are reserved for subscriptions, which wpd does not have")
	}
	return nil
}

// headers reads a request's headers, and keeps the first error.
type headers struct {
	http.Header
	err error
}

func (h *headers) fail(format string, args ...any) {
	if h.err == nil {
		h.err = badRequest(format, args...)
	}
}

func (h *headers) has(key string) bool { return len(h.Values(key)) > 0 }

// text returns a header that must not be empty, repeated or long; "": it is absent.
func (h *headers) text(key string, most int) string {
	values := h.Values(key)
	switch {
	case len(values) == 0:
	case len(values) > 1:
		h.fail("%s is given %d times, want it once", key, len(values))
	case values[0] == "" || len(values[0]) > most:
		h.fail("%s has %d bytes, want 1 to %d", key, len(values[0]), most)
	default:
		return values[0]
	}
	return ""
}

// number returns a decimal header; 0: it is absent.
func (h *headers) number(key string, most uint64) uint64 {
	s := h.text(key, textBytesMax)
	n, err := strconv.ParseUint(s, 10, 64)
	if s != "" && (err != nil || n > most || len(s) > 1 && s[0] == '0') {
		h.fail("%s is %.40q, want a whole number from 0 to %d without a sign or leading zeros", key, s, most)
		return 0
	}
	return n
}

func (h *headers) closed() bool { return strings.EqualFold(h.Get("Stream-Closed"), "true") }

func (h *headers) contentType() string {
	if h.Get("Content-Type") == "" {
		return ""
	}
	s := h.text("Content-Type", textBytesMax)
	media, _, err := mime.ParseMediaType(s)
	if err != nil || !strings.Contains(media, "/") || strings.ContainsFunc(s, func(r rune) bool { return r < ' ' || r > '~' }) {
		h.fail("Content-Type is %.80q, want a media type such as text/plain or application/json", s)
	}
	return s
}

// mediaType returns a content type without its parameters, in lower case.
func mediaType(contentType string) string {
	media, _, _ := strings.Cut(contentType, ";")
	if media = strings.ToLower(strings.TrimSpace(media)); media == "" {
		return defaultType
	}
	return media
}

// parsePost reads the headers of an append. It leaves the content type, which a request
// without a body may get wrong.
func parsePost(header http.Header) (p *streams.Post, ifMatch string, _ error) {
	h := headers{Header: header}
	ifMatch = h.ifMatch()
	p = &streams.Post{
		Close: h.closed(), Seq: h.text("Stream-Seq", textBytesMax), Producer: h.text("Producer-Id", textBytesMax),
		Epoch: h.number("Producer-Epoch", counterMax), Sequence: h.number("Producer-Seq", counterMax),
	}
	if id := h.has("Producer-Id"); id != h.has("Producer-Epoch") || id != h.has("Producer-Seq") {
		h.fail("Producer-Id, Producer-Epoch and Producer-Seq belong together: give all three, or none")
	}
	return p, ifMatch, h.err
}

// putRequest is what the headers of a PUT ask for.
type putRequest struct {
	streams.Attributes // only those that are given
	closed, encrypt    bool
	onlyNew            bool // the stream must not exist

	source string   // empty: it is no fork
	at     position // zero: the source's tail
	sub    uint64
}

func parsePut(header http.Header) (q putRequest, err error) {
	h := headers{Header: header}
	q.ContentType, q.closed = h.contentType(), h.closed()
	q.onlyNew = h.Get(ifAbsent.Header) == ifAbsent.Value
	if text := h.text("Wpd-Encrypt", textBytesMax); strings.EqualFold(text, "true") {
		q.encrypt = true
	} else if h.has("Wpd-Encrypt") && !strings.EqualFold(text, "false") {
		h.fail("Wpd-Encrypt is %.80q, want true or false", text)
	}
	if h.has("Stream-TTL") {
		q.TTL = new(int64(h.number("Stream-TTL", ttlMax)))
	}
	if s := h.text("Stream-Expires-At", textBytesMax); s != "" {
		t, err := time.Parse(time.RFC3339, s)
		if year := t.UTC().Year(); err != nil || year < 0 || year > 9999 {
			h.fail("Stream-Expires-At is %.80q, want a time such as 2030-01-31T12:00:00Z", s)
		}
		q.ExpiresAt = new(fragment.Micros(t.UnixMicro()))
	}
	if q.TTL != nil && q.ExpiresAt != nil {
		h.fail("give Stream-TTL or Stream-Expires-At, not both")
	}
	path, offset := h.text("Stream-Forked-From", 1<<10), h.text("Stream-Fork-Offset", textBytesMax)
	q.sub = h.number("Stream-Fork-Sub-Offset", counterMax)
	switch {
	case h.err != nil:
		return q, h.err
	case path == "" && (offset != "" || h.has("Stream-Fork-Sub-Offset")):
		return q, badRequest("Stream-Fork-Offset and Stream-Fork-Sub-Offset need Stream-Forked-From")
	case path == "":
		return q, nil
	case offset == "" && q.sub > 0:
		return q, badRequest("Stream-Fork-Sub-Offset needs Stream-Fork-Offset")
	case offset == "-1":
		q.at.next = 1
	case offset != "" && offset != "now":
		if q.at, err = parsePosition(offset); err != nil {
			return q, err
		}
	}
	var ok bool
	prefix := prefixOf(header) + streamPrefix
	if q.source, ok = strings.CutPrefix(path, prefix); !ok {
		q.source, ok = strings.CutPrefix(path, streamPrefix)
	}
	if !ok {
		return q, badRequest("Stream-Forked-From is %.300q, want a path that begins with %.300s", path, prefix)
	}
	if q.source, err = url.PathUnescape(q.source); err != nil {
		return q, badRequest("Stream-Forked-From is no path: %.200v", err)
	}
	q.Fork = digest(fmt.Appendf(nil, "%s %d %d", q.source, q.at.next, q.sub))
	return q, checkName(q.source)
}

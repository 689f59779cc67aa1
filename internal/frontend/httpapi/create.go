package httpapi

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"net/http"
	"strconv"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/streams"
)

// Creating a log and appending its first content are two steps. The log's attributes have a
// digest of that content, so a repeated PUT finishes what a crash has left half done.

// creator is the producer of a stream's first content. No header can have this name.
const creator = "\x00create"

func digest(parts ...[]byte) string {
	h := sha256.New()
	for _, p := range parts {
		h.Write(p)
	}
	return base64.RawURLEncoding.EncodeToString(h.Sum(nil)[:16])
}

func (s *Server) create(w http.ResponseWriter, r *http.Request) error {
	name, call := r.PathValue("name"), auth.From(r.Context())
	q, err := parsePut(r.Header)
	if err == nil && q.closed {
		call.Audit("close", true)
	}
	if err == nil && q.source != "" {
		err = call.Allow(auth.Read, q.source)
	}
	if err == nil && (r.ContentLength != 0 || q.closed) {
		err = call.Allow(auth.Append, name)
	}
	if err != nil {
		return err
	}
	body, release, err := s.readBody(w, r)
	defer release()
	if err != nil {
		return err
	}
	if len(body) > 0 || q.closed || q.sub > 0 {
		q.Content = digest(strconv.AppendBool(nil, q.closed), body)
	}
	ctx, cancel := context.WithTimeout(r.Context(), callTimeout)
	defer cancel()
	for {
		code := http.StatusOK
		st, state, err := s.open(ctx, name, false)
		switch {
		case err == nil && q.onlyNew:
			st.setTail(w.Header(), state.Tail, state.Closed)
			return Errorf(http.StatusPreconditionFailed, "stream %q exists, and If-None-Match is *, so this request changed nothing", name)
		case err == nil:
			state, err = s.repeat(ctx, st, state, q, body)
		case errors.Is(err, streams.ErrGone):
			return conflict("%v; the name is free once they are deleted", err)
		case errors.Is(err, api.ErrNotFound):
			code = http.StatusCreated
			st, state, err = s.createNew(ctx, name, q, body)
		}
		if errors.Is(err, api.ErrExists) {
			continue // another request was faster
		} else if err != nil {
			return err
		}
		h := w.Header()
		h.Set("Content-Type", cmp.Or(st.ContentType, defaultType))
		if code == http.StatusCreated {
			h.Set("Location", originOf(r)+prefixOf(r.Header)+streamPrefix+name)
		}
		st.setTail(h, state.Tail, state.Closed)
		w.WriteHeader(code)
		return nil
	}
}

func (s *Server) createNew(ctx context.Context, name string, q putRequest, body []byte) (st stream, state streams.Result, err error) {
	c := streams.Creation{Name: name, Attributes: q.Attributes, EntryBytesMax: bodyBytesMax, Encrypt: q.encrypt}
	c.Start = 1
	var prefix [][]byte
	if q.source == "" {
		c.ContentType = cmp.Or(c.ContentType, defaultType)
	} else {
		var source stream
		if source, c.Start, prefix, err = s.forkPoint(ctx, q); err != nil {
			return st, state, err
		}
		c.Source, c.ContentType = source.ID, source.ContentType
		if c.TTL == nil && c.ExpiresAt == nil {
			c.TTL, c.ExpiresAt = source.TTL, source.ExpiresAt
		}
		if len(body) > source.EntryBytesMax && mediaType(c.ContentType) != jsonType {
			return st, state, &fragment.LimitError{What: "entry bytes", Limit: uint64(source.EntryBytesMax), Value: uint64(len(body))}
		}
	}
	messages, err := split(c.ContentType, body)
	if err != nil {
		return st, state, err
	}
	if messages = append(prefix, messages...); len(messages) == 0 && !q.closed {
		c.Content = ""
	}
	release, err := s.holdMessages(messages)
	defer release()
	if err != nil {
		return st, state, err
	}
	st.name = name
	if st.Log, err = s.cfg.Logs.Create(ctx, c); err != nil {
		return st, state, err
	}
	state.Tail = c.Start
	switch {
	case c.Content != "":
		state, err = s.fill(ctx, st, messages, q.closed)
	case c.TTL != nil: // its writer must count from now
		if _, err = s.cfg.Logs.Do(ctx, streams.Request{Log: st.ID, Renew: true}); errors.Is(err, api.ErrDeleted) {
			err = nil // it was created, and has expired
		}
	}
	return st, state, err
}

// fill appends a stream's first content, unless that was done before.
func (s *Server) fill(ctx context.Context, st stream, messages [][]byte, closed bool) (streams.Result, error) {
	post := &streams.Post{Messages: messages, Close: closed, Producer: creator, IfTail: st.Start}
	r, err := s.cfg.Logs.Do(ctx, streams.Request{Log: st.ID, Post: post, Renew: st.TTL != nil})
	switch {
	case errors.Is(err, api.ErrUnavailable):
		return r, errors.Join(err, errors.New("the stream exists without its first content: repeat the request, and leave out any If-None-Match"))
	case err == nil && r.Verdict != streams.Stored && r.Verdict != streams.Duplicate:
		return r, conflict("the stream exists, and was written to before this content was stored")
	}
	return r, err
}

// repeat answers a PUT of a stream that exists.
func (s *Server) repeat(ctx context.Context, st stream, state streams.Result, q putRequest, body []byte) (_ streams.Result, err error) {
	inherits := q.source != ""
	sameExpiry := equal(q.TTL, st.TTL) && equal(q.ExpiresAt, st.ExpiresAt) || inherits && q.TTL == nil && q.ExpiresAt == nil
	differs := ""
	switch {
	case q.Fork != st.Fork:
		differs = "other fork headers"
	case mediaType(q.ContentType) != mediaType(st.ContentType) && (!inherits || q.ContentType != ""):
		differs = "the content type " + cmp.Or(st.ContentType, defaultType)
	case !sameExpiry:
		differs = "another Stream-TTL or Stream-Expires-At"
	case q.encrypt && !st.Encrypted:
		differs = "no encryption"
	}
	if differs != "" {
		return state, conflict("stream %q exists with %s", st.name, differs)
	}
	if st.Encrypted && st.Content != "" && q.Content != "" {
		if q.Content, err = s.cfg.Logs.Digest(ctx, st.ID, q.Content); err != nil {
			return state, err
		}
	}
	if st.Content != "" && st.Content == q.Content && (q.closed || !state.Closed) {
		messages, err := split(st.ContentType, body)
		if err == nil && q.sub > 0 && state.Tail == st.Start && !state.Closed {
			var prefix [][]byte
			_, _, prefix, err = s.forkPoint(ctx, q)
			messages = append(prefix, messages...)
		}
		if err != nil {
			return state, err
		}
		return s.fill(ctx, st, messages, q.closed)
	}
	switch {
	case state.Closed && !q.closed:
		return state, conflict("stream %q exists, and is closed", st.name)
	case !state.Closed && q.closed:
		return state, conflict("stream %q exists, and is open: POST with Stream-Closed: true closes it", st.name)
	}
	return state, nil
}

func equal[T comparable](a, b *T) bool { return a == b || a != nil && b != nil && *a == *b }

// forkPoint returns the source of a fork and the LSN to fork it at. If the sub-offset lies
// inside an entry, the fork is before that entry, and prefix is the part to append to it.
func (s *Server) forkPoint(ctx context.Context, q putRequest) (source stream, at fragment.LSN, prefix [][]byte, err error) {
	source, state, err := s.open(ctx, q.source, false)
	if err == nil {
		at, err = s.locate(ctx, source, q.at)
	}
	switch at = cmp.Or(at, state.Tail); {
	case errors.Is(err, streams.ErrGone):
		return source, 0, nil, conflict("the source: %v", err)
	case err != nil:
		return source, 0, nil, err
	case q.ContentType != "" && mediaType(q.ContentType) != mediaType(source.ContentType):
		return source, 0, nil, conflict("Content-Type is %q, but the source's is %s", q.ContentType, cmp.Or(source.ContentType, defaultType))
	case at > state.Tail:
		return source, 0, nil, badRequest("Stream-Fork-Offset is beyond the source's end, %s", source.offset(state.Tail))
	case q.sub == 0:
		return source, at, nil, nil
	case at == state.Tail || source.isJSON() && q.sub > uint64(state.Tail-at):
		return source, 0, nil, badRequest("Stream-Fork-Sub-Offset is %d, but only %d messages follow the offset", q.sub, state.Tail-at)
	case source.isJSON():
		return source, at + fragment.LSN(q.sub), nil, nil
	}
	c, err := s.read(ctx, source, at, at+1, getRequest{warner: &warner{}}, chunkBytesMax)
	if err != nil {
		return source, 0, nil, err
	}
	defer c.release()
	switch size := uint64(c.bytes); {
	case q.sub > size:
		return source, 0, nil, badRequest("Stream-Fork-Sub-Offset is %d, but the message at the offset has %d bytes", q.sub, size)
	case q.sub == size:
		return source, at + 1, nil, nil
	}
	return source, at, [][]byte{append([]byte(nil), c.pieces[0].data[:q.sub]...)}, nil
}

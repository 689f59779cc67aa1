package httpapi

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"slices"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/wpd-io/wpd/internal/auth"
	"github.com/wpd-io/wpd/internal/errs"
	"github.com/wpd-io/wpd/internal/streams"
	"github.com/wpd-io/wpd/wal/api"
)

func (s *Server) append(w http.ResponseWriter, r *http.Request) error {
	post, err := parsePost(r.Header)
	if err != nil {
		return err
	}
	if post.Close {
		auth.From(r.Context()).Audit("close", true)
	}
	body, release, err := s.readBody(w, r)
	defer release()
	if err != nil {
		return err
	}
	var result streams.Result
	err = s.on(r.Context(), r.PathValue("name"), func(ctx context.Context, st stream) error {
		request := streams.Request{Log: st.ID, Post: post, Renew: st.TTL != nil}
		var refused error
		if post.Messages, refused = postedMessages(r.Header, st, body, post.Close); refused != nil {
			// That the stream is deleted or closed takes precedence.
			request = streams.Request{Log: st.ID}
		}
		if result, err = s.cfg.Logs.Do(ctx, request); err != nil || refused == nil {
			return err
		}
		if result.Closed && StatusOf(refused) == http.StatusConflict {
			result.Verdict = streams.Closed
			return nil
		}
		return refused
	})
	if err != nil {
		return err
	}
	return answerPost(w, post, result)
}

func postedMessages(header http.Header, st stream, body []byte, closes bool) ([][]byte, error) {
	if len(body) == 0 {
		if closes {
			return nil, nil
		}
		return nil, badRequest("the body is empty: send something to append, or Stream-Closed: true")
	}
	if st.ContentType != "" { // a log that was not created over HTTP takes any bytes
		switch given := header.Get("Content-Type"); {
		case given == "":
			return nil, badRequest("Content-Type is missing: the stream's is %s", st.ContentType)
		case mediaType(given) != mediaType(st.ContentType):
			return nil, conflict("Content-Type is %.80q, but the stream's is %s", given, st.ContentType)
		}
	}
	messages, err := split(st.ContentType, body)
	if err == nil && len(messages) == 0 {
		err = badRequest("the JSON array is empty, so there is nothing to append")
	}
	return messages, err
}

// split returns the messages of a body: the elements of an array in a JSON stream, and
// otherwise the body itself.
func split(contentType string, body []byte) ([][]byte, error) {
	switch {
	case len(body) == 0:
		return nil, nil
	case mediaType(contentType) != jsonType:
		return [][]byte{body}, nil
	case !utf8.Valid(body):
		return nil, badRequest("the body is not valid JSON: it is not UTF-8")
	case !json.Valid(body):
		return nil, badRequest("the body is not valid JSON: %v", json.Unmarshal(body, new(json.RawMessage)))
	}
	if body = bytes.TrimSpace(body); body[0] != '[' {
		return [][]byte{body}, nil
	}
	d := json.NewDecoder(bytes.NewReader(body))
	if _, err := d.Token(); err != nil {
		return nil, err
	}
	var messages [][]byte
	for m := json.RawMessage(nil); d.More(); {
		if len(messages) == messagesMax {
			return nil, Errorf(http.StatusRequestEntityTooLarge, "the JSON array has more than %d elements: send them in several requests", messagesMax)
		}
		if err := d.Decode(&m); err != nil {
			return nil, err
		}
		end := int(d.InputOffset())
		messages = append(messages, body[end-len(m):end])
	}
	return messages, nil
}

func answerPost(w http.ResponseWriter, p *streams.Post, r streams.Result) error {
	h := w.Header()
	number := func(key string, n uint64) { h.Set(key, strconv.FormatUint(n, 10)) }
	switch r.Verdict {
	case streams.Stored, streams.Duplicate:
	case streams.Closed:
		setPosition(h, r.Tail, true)
		return conflict("the stream is closed")
	case streams.StaleEpoch:
		number("Producer-Epoch", r.Epoch)
		return Errorf(http.StatusForbidden, "Producer-Epoch %d is over: the producer is at epoch %d", p.Epoch, r.Epoch)
	case streams.EpochStart:
		return badRequest("Producer-Seq is %d, but a new epoch begins with 0", p.Sequence)
	case streams.Gap:
		number("Producer-Expected-Seq", r.Next)
		number("Producer-Received-Seq", p.Sequence)
		return conflict("Producer-Seq is %d, but %d comes next", p.Sequence, r.Next)
	case streams.SeqBehind:
		return conflict("Stream-Seq %q does not sort after the stream's last one", p.Seq)
	default:
		return errors.New("the log's writer gave an unknown verdict")
	}
	setPosition(h, r.Tail, r.Closed)
	code := http.StatusNoContent
	if p.Producer != "" {
		number("Producer-Epoch", r.Epoch)
		number("Producer-Seq", r.Next-1)
		if r.Verdict == streams.Stored && len(p.Messages) > 0 {
			code = http.StatusOK
		}
	}
	w.WriteHeader(code)
	return nil
}

// firstRead is the most memory that a body takes before any of it has arrived.
const firstRead = 16 << 10

var errTooLarge = Errorf(http.StatusRequestEntityTooLarge, "the body has more than %d bytes: send it in several requests", bodyBytesMax)

// readBody reads a request's body, and charges it to the caller's quota. release must follow,
// also after an error.
func (s *Server) readBody(w http.ResponseWriter, r *http.Request) (body []byte, release func(), err error) {
	held := 0
	release = func() { s.bodies.Release(int64(held)) }
	most := int(r.ContentLength)
	switch {
	case r.ContentLength > bodyBytesMax:
		return nil, release, errTooLarge
	case r.ContentLength == 0:
		return nil, release, nil
	case r.ContentLength < 0:
		most = bodyBytesMax
	}
	if encoding := r.Header.Get("Content-Encoding"); encoding != "" && encoding != "identity" {
		return nil, release, Errorf(http.StatusUnsupportedMediaType, "Content-Encoding %.40q is not supported: send the body as it is", encoding)
	}
	if most > firstRead {
		_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(bodyTimeout)) // else the listener's shorter one stays
	}
	for err == nil {
		if len(body) == held {
			more := min(max(3*held, firstRead), most+1-held) // one byte more shows the end
			if !s.bodies.TryAcquire(int64(more)) {
				return nil, release, &api.BusyError{What: "too many bytes of request bodies are in progress"}
			}
			body, held = slices.Grow(body, more), held+more
		}
		var n int
		n, err = r.Body.Read(body[len(body):held])
		if body = body[:len(body)+n]; len(body) > most {
			return nil, release, errTooLarge
		}
	}
	if err != io.EOF {
		return nil, release, badRequest("the body is incomplete, and nothing was stored: %v", err)
	}
	return body, release, charge(r.Context(), len(body))
}

func charge(ctx context.Context, n int) error {
	call := auth.From(ctx)
	if call == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	err := call.Charge(ctx, n)
	if errs.Has[*api.BusyError](err) {
		return errors.Join(err, Errorf(http.StatusTooManyRequests, "nothing was stored"))
	}
	return err
}

package httpapi

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"strconv"
	"unicode/utf8"

	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/wal/streams"
)

func (s *Server) append(w http.ResponseWriter, r *http.Request) error {
	post, ifMatch, err := parsePost(r.Header)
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
	err = s.post(r.Context(), r.PathValue("name"), func(ctx context.Context, st stream) (refused error) {
		if post.Generation, refused = st.writerGeneration(r.Header); refused != nil {
			return refused
		}
		if post.Messages, refused = postedMessages(r.Header, st, body, post.Close); refused != nil {
			return s.refuse(ctx, w, st, refused)
		}
		release, err := s.holdMessages(post.Messages)
		defer release()
		if err != nil {
			return err
		}
		result, err := s.sendIf(ctx, st, post, ifMatch)
		if err != nil {
			return err
		}
		return answerPost(w, st, post, result)
	})
	// The protocol's client takes every 409 for a gap, and repeats the request for ever unless
	// the expected sequence is its own.
	if h := w.Header(); post.Producer != "" && StatusOf(err) == http.StatusConflict && h.Get("Producer-Expected-Seq") == "" {
		h.Set("Producer-Expected-Seq", strconv.FormatUint(post.Sequence, 10))
	}
	return err
}

// refuse returns the error for a body that does not fit. That the stream is deleted or closed
// takes precedence.
func (s *Server) refuse(ctx context.Context, w http.ResponseWriter, st stream, refused error) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	state, err := s.cfg.Logs.Do(ctx, streams.Request{Log: st.ID})
	if err != nil {
		return err
	}
	if state.Closed && StatusOf(refused) == http.StatusConflict {
		state.Verdict = streams.Closed
		return answerPost(w, st, nil, state)
	}
	return refused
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

func answerPost(w http.ResponseWriter, st stream, p *streams.Post, r streams.Result) error {
	h := w.Header()
	number := func(key string, n uint64) { h.Set(key, strconv.FormatUint(n, 10)) }
	switch r.Verdict {
	case streams.Stored, streams.Duplicate:
	case streams.Closed:
		st.setTail(h, r.Tail, true)
		return conflict("the stream is closed")
	case streams.StaleEpoch:
		number("Producer-Epoch", r.Epoch)
		if p.Epoch == r.Epoch {
			return Errorf(http.StatusForbidden, "Producer-Seq %d of this producer and epoch was used before this primary took the stream, so this request stored nothing: "+
				"begin with Producer-Seq 0 under a new Producer-Id or a higher Producer-Epoch", p.Sequence)
		}
		return Errorf(http.StatusForbidden, "Producer-Epoch %d is over: the producer is at epoch %d", p.Epoch, r.Epoch)
	case streams.EpochStart:
		return badRequest("Producer-Seq is %d, but a new epoch begins with 0", p.Sequence)
	case streams.Gap:
		number("Producer-Expected-Seq", r.Next)
		number("Producer-Received-Seq", p.Sequence)
		return conflict("Producer-Seq is %d, but %d comes next", p.Sequence, r.Next)
	case streams.Forgotten:
		return Errorf(http.StatusPreconditionFailed, "Producer-Seq is %d, but the stream does not know producer %q, so this request stored nothing. "+
			"The stream has forgotten it or was created anew, or its first request is missing: begin again with Producer-Seq 0. "+
			"If the request is a repeat, an earlier attempt may be stored", p.Sequence, p.Producer)
	case streams.SeqBehind:
		return conflict("Stream-Seq %q does not sort after the stream's last one", p.Seq)
	case streams.TailMoved:
		st.setTail(h, r.Tail, r.Closed)
		return st.unmatched(p, r.Tail)
	default:
		return errors.New("the log's writer gave an unknown verdict")
	}
	st.setTail(h, r.Tail, r.Closed)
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

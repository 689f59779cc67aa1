package httpapi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"unicode/utf8"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/largevalue"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/streams"
)

func (x transferRoutes) postValue(w http.ResponseWriter, r *http.Request) error {
	query, err := parseParameters(r.URL.RawQuery, "bytes")
	if err != nil {
		return err
	}
	post, ifMatch, err := parsePost(r.Header)
	if err != nil {
		return err
	}
	if post.Close {
		return badRequest("a value cannot close its stream; send Stream-Closed in a request of its own")
	}
	body, err := x.server.newUploadBody(r, query, largevalue.BytesMax)
	if err != nil {
		return err
	}
	st, err := x.find(r, func(ctx context.Context, st stream) (err error) {
		if post.Generation, err = st.writerGeneration(r.Header); err != nil {
			return err
		}
		post.IfTail, err = x.server.expectedTail(ctx, st, ifMatch)
		return err
	})
	if err != nil {
		return err
	}
	v := &valuePost{server: x.server, stream: st, post: post}
	value, err := x.transfers.AppendValue(r.Context(), st.transferCall(r), logservice.ValueUpload{
		Generation: post.Generation, IfTail: post.IfTail, Data: body, Check: v.check, Append: v.append,
	})
	return v.answer(w, value, body.explain(err))
}

// errVerdict says that the log's writer has refused a valuePost, whose result has the reason.
var errVerdict = errors.New("the post was refused")

// valuePost appends the entry that makes a value exist, under the request's producer and conditions.
type valuePost struct {
	server *Server
	stream stream
	post   *streams.Post // without its message
	result streams.Result
}

func (v *valuePost) append(ctx context.Context, e fragment.Entry, ifTail fragment.LSN) (_ fragment.LSN, err error) {
	if v.stream.isJSON() && !(json.Valid(e.Data) && utf8.Valid(e.Data)) {
		return 0, badRequest("the log's content type is %s, and the value is not valid JSON; this request stored nothing", jsonType)
	}
	post := *v.post
	post.Messages = [][]byte{e.Data}
	post.IfTail = ifTail
	if len(e.Headers) > 0 {
		post.Headers = [][]fragment.Header{e.Headers}
	}
	ctx, cancel := context.WithTimeout(ctx, pendingMax)
	defer cancel()
	v.result, err = v.server.send(ctx, streams.Request{Log: v.stream.ID, Post: &post, Renew: v.stream.TTL != nil})
	switch {
	case err != nil:
		return 0, err
	case v.result.Verdict == streams.Duplicate:
		return 0, api.ErrStored
	case v.result.Verdict != streams.Stored:
		return 0, errVerdict
	}
	return v.result.Tail - 1, nil
}

// check asks whether a large value would be stored. It posts under a condition that no log meets, which the
// log's writer looks at last.
func (v *valuePost) check(ctx context.Context) error {
	_, err := v.append(ctx, fragment.Entry{Data: []byte("null")}, noTail)
	onlyTheTail := err == errVerdict && v.result.Verdict == streams.TailMoved
	meetsCondition := v.post.IfTail == 0 || v.post.IfTail == v.result.Tail
	if onlyTheTail && meetsCondition || errors.Is(err, api.ErrUncertain) {
		return nil // the final entry is checked again
	}
	return err
}

// answer writes the response, unless it returns an error.
func (v *valuePost) answer(w http.ResponseWriter, value logservice.Value, err error) error {
	if moved, ok := errors.AsType[*api.TailError](err); ok {
		return answerPost(w, v.stream, v.post, streams.Result{Verdict: streams.TailMoved, Tail: moved.Tail})
	}
	if errors.Is(err, errVerdict) {
		return answerPost(w, v.stream, v.post, v.result)
	}
	repeated := errors.Is(err, api.ErrStored)
	if err != nil && !repeated {
		return err
	}
	h := w.Header()
	if v.post.Producer != "" {
		h.Set("Producer-Epoch", strconv.FormatUint(v.result.Epoch, 10))
		h.Set("Producer-Seq", strconv.FormatUint(v.result.Next-1, 10))
	}
	if repeated { // its end is not known, and the present tail in If-Match would hide the appends of others
		w.WriteHeader(http.StatusNoContent)
		return nil
	}
	v.stream.setTail(h, value.LSN+1, false)
	v.stream.setLife(h)
	h.Set("Content-Type", jsonType)
	_, _ = fmt.Fprintf(w, `{"lsn":%d,"first_lsn":%d,"value_bytes":%d}`+"\n", value.LSN, value.First, value.Bytes) // fails only if the client has left
	return nil
}

func (x transferRoutes) getValue(w http.ResponseWriter, r *http.Request) error {
	if err := checkNoRange(r); err != nil {
		return err
	}
	query, err := parseParameters(r.URL.RawQuery, "lsn", "life")
	if err != nil {
		return err
	}
	lsn, err := parseCount(query, "lsn", 1)
	if err != nil {
		return err
	}
	if lsn == 0 {
		return badRequest("lsn is missing; want that of a line of GET /v1/entries/NAME?large_values")
	}
	end := position{next: fragment.LSN(lsn) + 1}
	if end.life, err = lifeIn(query); err != nil {
		return err
	}
	st, err := x.find(r, func(ctx context.Context, st stream) error {
		_, err := x.server.locate(ctx, st, end)
		return err
	})
	if err != nil {
		return err
	}
	value, data, err := x.transfers.OpenValue(r.Context(), st.transferCall(r), fragment.LSN(lsn))
	if err != nil {
		return err
	}
	defer data.Close()
	h := http.Header{}
	st.setLife(h)
	return x.server.sendDownload(w, r, h, value.Bytes, data)
}

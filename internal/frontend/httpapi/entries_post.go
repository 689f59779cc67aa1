package httpapi

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"unicode/utf8"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/frontend/jsonlines"
	"github.com/wpd-io/wpd/internal/limits/listenerbudget"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/wal/streams"
)

// postEntries appends the JSON Lines of wpd append, all or none.
func (s *Server) postEntries(w http.ResponseWriter, r *http.Request) error {
	if _, err := parseParameters(r.URL.RawQuery); err != nil {
		return err
	}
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
	hold := s.bodies.Hold(nil)
	defer hold.Release()
	numbers, err := parseEntries(body, post, hold)
	if err != nil {
		return err
	}
	return s.post(r.Context(), r.PathValue("name"), func(ctx context.Context, st stream) (err error) {
		if post.Generation, err = st.writerGeneration(r.Header); err != nil {
			return err
		}
		for i, data := range post.Messages {
			if st.isJSON() && !(json.Valid(data) && utf8.Valid(data)) {
				return s.refuse(ctx, w, st, badRequest("line %d: the log's content type is %s, and the entry's data is not valid JSON; this request stored nothing", numbers[i], jsonType))
			}
		}
		result, err := s.sendIf(ctx, st, post, ifMatch)
		if i := refusedEntry(err, post, st); i >= 0 {
			return fmt.Errorf("line %d: %w; this request stored nothing", numbers[i], err)
		} else if err != nil {
			return err
		}
		if result.Verdict != streams.Stored || len(post.Messages) == 0 {
			return answerPost(w, st, post, result)
		}
		h := w.Header()
		st.setTail(h, result.Tail, result.Closed)
		st.setLife(h)
		if post.Producer != "" {
			h.Set("Producer-Epoch", strconv.FormatUint(post.Epoch, 10))
			h.Set("Producer-Seq", strconv.FormatUint(post.Sequence, 10))
		}
		h.Set("Content-Type", jsonType)
		_, _ = fmt.Fprintf(w, `{"first_lsn":%d,"count":%d}`+"\n", result.Tail-fragment.LSN(len(post.Messages)), len(post.Messages)) // fails only if the client has left
		return nil
	})
}

// What a parsed entry and a header take besides their bytes, with the slack of growing lists.
const parsedEntryBytes, parsedHeaderBytes = 112, 80

// parseEntries adds a body's entries to a post, and returns the numbers of their lines. An entry's
// data replaces its line in the body, which is never shorter, so it needs no more memory.
func parseEntries(body []byte, post *streams.Post, hold *listenerbudget.Hold) (numbers []int, _ error) {
	number, owed := 0, 0
	for line := range bytes.Lines(body) {
		number++
		if line = jsonlines.Trim(line); len(line) == 0 {
			continue
		}
		if len(numbers) == messagesMax {
			return nil, Errorf(http.StatusRequestEntityTooLarge, "the body has more than %d entries: send them in several requests", messagesMax)
		}
		e, err := jsonlines.Parse(line)
		if err != nil {
			return nil, badRequest("line %d is no entry, so this request stored nothing: %.500v", number, err)
		}
		owed += parsedEntryBytes
		for _, h := range e.Headers {
			owed += parsedHeaderBytes + len(h.Key) + len(h.Value)
		}
		if owed >= listenerbudget.FreeBytes {
			if !hold.TryTake(owed) {
				return nil, errBodiesFull
			}
			owed = 0
		}
		if len(e.Headers) > 0 {
			post.Headers = append(append(post.Headers, make([][]fragment.Header, len(numbers)-len(post.Headers))...), e.Headers)
		}
		post.Messages, numbers = append(post.Messages, line[:copy(line, e.Data)]), append(numbers, number)
	}
	if len(numbers) == 0 && !post.Close {
		return nil, badRequest(`the body has no entry; want one on each line, such as {"data":"text"}`)
	}
	return numbers, nil
}

// refusedEntry returns the index of the entry that err is about, or -1.
func refusedEntry(err error, post *streams.Post, st stream) int {
	if _, ok := errors.AsType[*fragment.LimitError](err); !ok {
		return -1
	}
	b := fragment.BatchBuilder{Limits: fragment.Limits{EntryBytesMax: st.EntryBytesMax}}
	for i, data := range post.Messages {
		if b.Add(post.HeadersOf(i), data) != nil {
			return i
		}
		b.Finish(fragment.BatchMeta{})
	}
	return -1
}

package httpapi

import (
	"bytes"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/wpd-io/wpd/internal/frontend/jsonlines"
	"github.com/wpd-io/wpd/wal/api"
)

// prefixBufferBytesMax bounds a prefixWriter's buffer: it may be almost full when the next part of a line comes.
const prefixBufferBytesMax = pieceBytes + escapedBytes*pieceBytes

// prefixFailure ends a response that has begun.
type prefixFailure struct {
	Error  string `json:"error"`
	Status int    `json:"status"`
	// Resume is the position after lost or trimmed entries. Its name differs, so that no client skips them by saving every position.
	Resume string `json:"resume,omitempty"`
}

// prefixWriter encodes a read of a prefix as JSON Lines or as server-sent events. It sends the status with the first bytes.
type prefixWriter struct {
	w       http.ResponseWriter
	r       *http.Request
	events  bool
	onStall func() // runs only while a write waits for the client

	lines  *linesWriter // nil until the response has begun
	buffer bytes.Buffer
	sent   int
	broken bool // a write has failed

	toldCaughtUp bool
}

// size returns how many bytes were encoded.
func (o *prefixWriter) size() int { return o.sent + o.buffer.Len() }

// begin sets the headers, unless they are set.
func (o *prefixWriter) begin() {
	switch {
	case o.lines != nil:
	case o.events:
		o.lines = newEventsWriter(o.w)
	default:
		o.lines = newLinesWriter(o.w, o.r)
	}
}

// page writes the entries of a page. Their events have no id. An EventSource would resume from it, and miss the notices
// in the position event that follows.
func (o *prefixWriter) page(page api.PrefixPage) error {
	for _, run := range page.Runs {
		source := jsonlines.Source{Log: run.Name, LogID: run.Log}
		for i := range run.Entries {
			o.beginEvent("")
			if err := writeLine(o, &source, &run.Entries[i]); err != nil {
				return err
			}
			o.endEvent("")
		}
	}
	return nil
}

// Write adds a part of a line, and sends the buffer if that is full.
func (o *prefixWriter) Write(part []byte) (int, error) {
	o.buffer.Write(part)
	if o.buffer.Len() < pieceBytes {
		return len(part), nil
	}
	return len(part), o.send(false)
}

// position writes where the client can go on. The first position that has caught up is an event of its own kind.
func (o *prefixWriter) position(p jsonlines.PrefixPosition) error {
	name := "position"
	if p.CaughtUp && !o.toldCaughtUp {
		name = "caught_up"
		o.toldCaughtUp = true
	}
	return o.object(name, p, p.Position)
}

// fail ends the response with the last position and an error. A connection with JSON Lines is then broken off, so that no
// client takes the entries before it for all.
func (o *prefixWriter) fail(at jsonlines.PrefixPosition, failure prefixFailure) error {
	if err := o.position(at); err != nil {
		return err
	}
	if o.events && isTemporary(failure.Status) { // the client reconnects, and the comment is for people
		fmt.Fprintf(&o.buffer, ": %q\n\n", failure.Error)
		return o.end()
	}
	if err := o.object("error", failure, eventIDAfterFailure(at.Position, failure.Status)); err != nil {
		return err
	}
	if o.events {
		return o.end()
	}
	defer pacerOf(o.r.Context()).breakOff()
	return o.flush()
}

// failedMark separates the position in an event id from the status of the error that has ended the stream.
// No position contains it.
const failedMark = "."

// eventIDAfterFailure returns the id of an error event. An EventSource reconnects whenever a stream ends, and stops only at
// an error status. The id makes the node answer with one, instead of beginning a stream that ends in the same way.
// A refused token needs no mark, and the client may come back with a new one.
func eventIDAfterFailure(position string, status int) string {
	if status == http.StatusUnauthorized || status == http.StatusForbidden {
		return position
	}
	return position + failedMark + strconv.Itoa(status)
}

// positionOfEventID returns the position in a Last-Event-ID, or the error that eventIDAfterFailure has put there.
func positionOfEventID(id string) (string, error) {
	position, digits, failed := strings.Cut(id, failedMark)
	if !failed {
		return position, nil
	}
	status, err := strconv.Atoi(digits)
	if err != nil || status < http.StatusBadRequest || status >= http.StatusInternalServerError {
		return "", badRequest("Last-Event-ID is %.80q; want the id of an event of this read", id)
	}
	return "", Errorf(status, "this read has ended with an error event; once its cause is dealt with, begin a new read with from=%s, "+
		"or with that event's resume or next_lsn to go on after lost or trimmed entries", position)
}

// object writes v as a line, or as an event with a name and an id.
func (o *prefixWriter) object(name string, v any, id string) error {
	o.beginEvent(name)
	if err := jsonlines.NewEncoder(&o.buffer).Encode(v); err != nil {
		return err
	}
	o.endEvent(id)
	return nil
}

// beginEvent writes what precedes a line of JSON in an event stream. JSON escapes CR and LF, so no entry can end its event.
func (o *prefixWriter) beginEvent(name string) {
	if !o.events {
		return
	}
	if name != "" {
		o.buffer.WriteString("event: " + name + "\n")
	}
	o.buffer.WriteString("data:")
}

func (o *prefixWriter) endEvent(id string) {
	if !o.events {
		return
	}
	if id != "" {
		o.buffer.WriteString("id:" + id + "\n")
	}
	o.buffer.WriteByte('\n')
}

// flush sends what was written, and frees the buffer.
func (o *prefixWriter) flush() error {
	err := o.send(false)
	o.buffer = bytes.Buffer{}
	return err
}

// end sends what was written as the end of the response.
func (o *prefixWriter) end() error { return o.send(true) }

func (o *prefixWriter) send(last bool) error {
	o.begin()
	stallHandled := make(chan struct{})
	stall := time.AfterFunc(prefixStallTime, func() {
		defer close(stallHandled)
		o.onStall()
	})
	err := o.lines.write(o.buffer.Bytes(), last)
	if !stall.Stop() {
		<-stallHandled
	}
	o.sent += o.buffer.Len()
	o.buffer.Reset()
	if err != nil {
		o.broken = true
	}
	return err
}

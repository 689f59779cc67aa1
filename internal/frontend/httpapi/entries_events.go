package httpapi

import (
	"errors"
	"fmt"
	"strings"

	"github.com/wpd-io/wpd/fragment"
)

// With live=sse, each line of /v1/entries is the data of an event, whose id is the offset after it.

const (
	// eventBytes is the most that an event adds to its line.
	eventBytes = 160
	// endedMark ends the id of a read's last event. An EventSource reconnects whenever a stream ends, and stops at a 204.
	endedMark = failedMark + "end"
)

// errEventsEnded is the result of a request whose Last-Event-ID has endedMark.
var errEventsEnded = errors.New("the read has ended")

// fromOfEventID returns the offset at which an EventSource resumes. It reconnects with its first URL.
func fromOfEventID(id string) (string, error) {
	if strings.HasSuffix(id, endedMark) {
		return "", errEventsEnded
	}
	offset, err := positionOfEventID(id)
	if err == nil {
		_, err = parsePosition(offset)
	}
	return offset, err
}

// beginLine adds what precedes a line. JSON escapes CR and LF, so no entry can end its event.
func (e *entriesRead) beginLine() {
	if e.events {
		e.lines.WriteString("data:")
	}
}

// endLine adds what follows the line of an entry.
func (e *entriesRead) endLine(lsn fragment.LSN) {
	if !e.events {
		return
	}
	id := append(e.lines.AvailableBuffer(), "id:"...)
	id = e.warner.appendOffset(id, &e.st, lsn+1, e.life)
	e.lines.Write(append(id, "\n\n"...))
}

// positionEvent returns an event that has no entry. mark ends its id.
func (e *entriesRead) positionEvent(name string, next fragment.LSN, mark string) []byte {
	return fmt.Appendf(nil, "event: %s\ndata:{\"next_lsn\":%d}\nid:%s%s\n\n", name, next, e.warner.offset(e.st, next), mark)
}

// addNotices adds the events that are due after the lines so far.
func (e *entriesRead) addNotices() {
	if e.scan.Position() >= e.backlogEnd && !e.toldCaughtUp {
		e.toldCaughtUp = true
		e.lines.Write(e.positionEvent("caught_up", e.scan.Position(), ""))
	}
	if e.done() {
		e.lines.Write(e.positionEvent("end", e.scan.Position(), endedMark))
	}
}

// failEvents ends an event stream whose client has the entries before an LSN. After an error that will pass, the client reconnects.
func (e *entriesRead) failEvents(out *linesWriter, at fragment.LSN, failure entriesFailure) {
	if isTemporary(failure.Status) {
		fmt.Fprintf(&e.lines, ": %q\n\n", failure.Error) // for people
	} else {
		id := eventIDAfterFailure(e.warner.offset(e.st, at), failure.Status)
		e.lines.WriteString("event: error\ndata:")
		failure.encode(&e.lines)
		e.lines.WriteString("id:" + id + "\n\n")
	}
	_ = out.write(e.lines.Bytes(), true) // fails only if the client has left
}

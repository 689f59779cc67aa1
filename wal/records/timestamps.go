package records

import (
	"fmt"
	"math"

	"github.com/wpd-io/wpd/fragment"
)

// noTimestamp is the timestamp of a record that has none. As in Kafka, no limit applies to it.
const noTimestamp = -1

// Window is the timestamps [From, To] that a topic admits, in milliseconds since 1970.
type Window struct{ From, To int64 }

// NewWindow returns the window around now. A negative limit is none. nil admits everything.
func NewWindow(now, before, after int64) *Window {
	if before < 0 && after < 0 {
		return nil
	}
	w := &Window{From: math.MinInt64, To: math.MaxInt64}
	if before >= 0 {
		w.From = now - before
	}
	if after >= 0 && after < math.MaxInt64-now {
		w.To = now + after
	}
	return w
}

// TimestampError refuses a batch with records outside of a Window.
type TimestampError struct {
	Records []int32 // the numbers of the first ones
	first   int64   // the timestamp of Records[0]
	window  Window
}

func (e *TimestampError) Error() string {
	if e.first > e.window.To {
		return fmt.Sprintf("record %d has the timestamp %d; the topic's message.timestamp.after.max.ms allows at most %d", e.Records[0], e.first, e.window.To)
	}
	return fmt.Sprintf("record %d has the timestamp %d; the topic's message.timestamp.before.max.ms wants at least %d", e.Records[0], e.first, e.window.From)
}

// check reads the records again only if the batch's largest timestamp does not settle it.
func (w *Window) check(b fragment.Batch) error {
	if largest, _ := b.RecordTimeMax(); w == nil || w.From == math.MinInt64 && largest <= w.To {
		return nil
	}
	e := &TimestampError{window: *w}
	err := Range{Batch: b, To: b.To()}.Times(func(n fragment.LSN, millis int64) bool {
		if millis != noTimestamp && (millis < w.From || millis > w.To) {
			e.Records = append(e.Records, int32(n))
			if len(e.Records) == 1 {
				e.first = millis
			}
		}
		return len(e.Records) < blamedMax
	})
	if err != nil || e.Records == nil {
		return err
	}
	return e
}

package fsm

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/fsmpb"
)

// Bounds of a log's spans. Beyond them, spans are closed early or joined, which refuses no value.
const (
	openSpansMax   = 256
	closedSpansMax = 128
)

// UnknownValues is the Value of an open span that stands for no value. It says that the entries from its First on may
// end values whose spans are lost. No trim takes effect until a node has searched them, and has closed this span.
const UnknownValues uint64 = 1<<64 - 2

// ValueSpan is a range of LSNs with a large value in it, which a trim must keep whole or drop. A span is open
// while its value is being appended. It stays afterwards only if other entries lie between the value's parts,
// because the entries at a trim point then do not tell of it.
type ValueSpan struct {
	First fragment.LSN // of the first chunk, or lower
	Last  fragment.LSN // of the final entry, or higher; 0: the span is open

	// These are 0 unless the span is open.
	Value   uint64 // identifies the value
	Renewed fragment.Micros
}

// Open reports whether the span's value may still be appended.
func (x ValueSpan) Open() bool { return x.Last == 0 }

// TrimPoint returns where a trim must end that is to keep the spans' values from an LSN on. An earlier value
// that overlaps with those is not kept: values that always overlap would prevent every trim.
func (l *Log) TrimPoint(before fragment.LSN) fragment.LSN {
	point := before
	for _, x := range l.ValueSpans {
		unfinished := x.Open() && x.Value != UnknownValues
		if unfinished || before <= x.Last {
			point = min(point, max(x.First, l.Start()))
		}
	}
	return point
}

// allowedTrimPoint is TrimPoint for a command. An unknown value may begin at any LSN.
func (l *Log) allowedTrimPoint(before fragment.LSN) fragment.LSN {
	if l.UnknownValuesFrom() != 0 {
		return min(before, l.Start())
	}
	return l.TrimPoint(before)
}

// UnknownValuesFrom returns the First of the span of UnknownValues; 0 if the log has none.
func (l *Log) UnknownValuesFrom() fragment.LSN {
	for _, x := range l.ValueSpans {
		if x.Value == UnknownValues {
			return x.First
		}
	}
	return 0
}

// NewOpenValueSpan opens or renews the span of a value. Refused with *NotFoundError, *InvalidError.
func NewOpenValueSpan(log fragment.LogID, value uint64, first fragment.LSN, now fragment.Micros) *fsmpb.Command {
	return newSetValueSpan(&fsmpb.SetValueSpan{Log: uint64(log), Value: value, First: uint64(first), Open: true, TimeMicros: int64(now)})
}

// NewCloseValueSpan removes the open span of a value, if there is one. Unless last is 0, it adds the span
// [first, last]; the proposer vouches that the log has reached last. Refused as NewOpenValueSpan is.
func NewCloseValueSpan(log fragment.LogID, value uint64, first, last fragment.LSN) *fsmpb.Command {
	return newSetValueSpan(&fsmpb.SetValueSpan{Log: uint64(log), Value: value, First: uint64(first), Last: uint64(last)})
}

func newSetValueSpan(c *fsmpb.SetValueSpan) *fsmpb.Command {
	return &fsmpb.Command{Command: &fsmpb.Command_SetValueSpan{SetValueSpan: c}}
}

func (s *State) setValueSpan(c *fsmpb.SetValueSpan) (Result, error) {
	old, err := s.log(fragment.LogID(c.GetLog()))
	if err != nil {
		return Result{}, err
	}
	added := ValueSpan{First: fragment.LSN(c.GetFirst()), Last: fragment.LSN(c.GetLast())}
	if c.GetOpen() {
		added.Value = c.GetValue()
		added.Renewed = fragment.Micros(c.GetTimeMicros())
	}
	adds := c.GetOpen() || added.Last != 0
	if adds && !added.valid() {
		return Result{}, &InvalidError{Field: "span of a large value", Reason: fmt.Sprintf(
			"it has the value %d and the LSNs %d to %d; want LSNs in order from 1, and for an open span a value and no end", c.GetValue(), added.First, added.Last)}
	}
	spans := slices.DeleteFunc(slices.Clone(old.ValueSpans), func(x ValueSpan) bool { return x.Open() && x.Value == c.GetValue() })
	if adds {
		spans = append(spans, added)
	}
	next := *old
	next.ValueSpans = spansFrom(boundSpans(spans), old.Start())
	s.putLog(&next)
	return Result{Log: &next}, nil
}

func (x ValueSpan) valid() bool {
	if x.First == 0 || x.First > lsnMax || x.Last > lsnMax {
		return false
	}
	if x.Open() {
		return x.Value != 0
	}
	return x.First <= x.Last && x.Value == 0 && x.Renewed == 0
}

// boundSpans returns the closed spans by LSN, that of UnknownValues, and then the open ones in the order of their renewal.
func boundSpans(spans []ValueSpan) []ValueSpan {
	var open, closed, unknown []ValueSpan
	for _, x := range spans {
		switch {
		case x.Value == UnknownValues:
			unknown = append(unknown, x)
		case x.Open():
			open = append(open, x)
		default:
			closed = append(closed, x)
		}
	}
	for len(open) > openSpansMax { // the next one covers its LSNs from now on
		open[1].First = min(open[0].First, open[1].First)
		open = open[1:]
	}
	slices.SortFunc(closed, func(a, b ValueSpan) int { return cmp.Or(cmp.Compare(a.First, b.First), cmp.Compare(a.Last, b.Last)) })
	closed = slices.Compact(closed)
	for len(closed) > closedSpansMax {
		closed = joinShortest(closed)
	}
	return slices.Concat(closed, unknown, open)
}

// joinShortest joins the two neighbours that make the shortest span. So the spans stay of similar length, and
// a trim keeps only a small part of the log that it need not keep.
func joinShortest(closed []ValueSpan) []ValueSpan {
	joined := func(i int) ValueSpan {
		return ValueSpan{First: closed[i].First, Last: max(closed[i].Last, closed[i+1].Last)}
	}
	best := 0
	for i := range len(closed) - 1 {
		if x, shortest := joined(i), joined(best); x.Last-x.First < shortest.Last-shortest.First {
			best = i
		}
	}
	return slices.Replace(closed, best, best+2, joined(best))
}

// spansFrom returns the spans that still matter in a log that begins at start.
func spansFrom(spans []ValueSpan, start fragment.LSN) (left []ValueSpan) {
	for _, x := range spans {
		if x.Open() || start < x.Last {
			left = append(left, x)
		}
	}
	return left
}

// SpansBefore returns the spans for a fork or a copy that ends before an LSN. No value goes on there, so only
// the span of UnknownValues stays open.
func (l *Log) SpansBefore(at fragment.LSN) []ValueSpan {
	var spans []ValueSpan
	for _, x := range l.ValueSpans {
		switch {
		case x.First >= at:
		case x.Value == UnknownValues:
			spans = append(spans, x)
		default:
			spans = append(spans, ValueSpan{First: x.First, Last: min(cmp.Or(x.Last, at), at-1)})
		}
	}
	return spansFrom(boundSpans(spans), l.Start())
}

func (l *Log) checkValueSpans() error {
	if n := len(l.ValueSpans); n > openSpansMax+closedSpansMax+1 {
		return fmt.Errorf("it has %d spans of large values", n)
	}
	for _, x := range l.ValueSpans {
		if !x.valid() {
			return fmt.Errorf("its span of a large value %+v is invalid", x)
		}
	}
	return nil
}

func (x ValueSpan) proto() *fsmpb.ValueSpan {
	return &fsmpb.ValueSpan{First: uint64(x.First), Last: uint64(x.Last), Value: x.Value, RenewedMicros: int64(x.Renewed)}
}

func (l *loader) valueSpan(p *fsmpb.ValueSpan) error {
	if l.log == nil {
		return errOrder
	}
	l.log.ValueSpans = append(l.log.ValueSpans, ValueSpan{
		First: fragment.LSN(p.GetFirst()), Last: fragment.LSN(p.GetLast()), Value: p.GetValue(), Renewed: fragment.Micros(p.GetRenewedMicros()),
	})
	return nil
}

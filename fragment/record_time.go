package fragment

import (
	"math"
	"slices"
	"strconv"
)

// A record's timestamp is the time that a Kafka consumer gets for an entry: that in its header
// "kafka.time", or else the append time. Unlike append times, timestamps come in any order.

// TimeBound is an upper bound of the timestamps of some records. The zero value bounds nothing,
// so a search must read such records.
type TimeBound uint64

// BoundAt returns the bound of timestamps up to millis, in milliseconds since 1970.
func BoundAt(millis int64) TimeBound { return TimeBound(math.MaxInt64 - millis) }

// Millis is the largest timestamp within the bound.
func (b TimeBound) Millis() int64 { return math.MaxInt64 - int64(b) }

// Join returns the bound of the records of both.
func (b TimeBound) Join(c TimeBound) TimeBound { return min(b, c) }

func (b TimeBound) String() string {
	if b == 0 {
		return "none"
	}
	return strconv.FormatInt(b.Millis(), 10)
}

// HeaderTimeMax returns the largest time in the header "kafka.time" of any entry, or math.MinInt64.
// untimed says that some entry has none. The batch must not have CodecKafka. Errors: those of Entries.
func (b Batch) HeaderTimeMax() (millis int64, untimed bool, _ error) {
	entries, err := b.Entries()
	if err != nil {
		return 0, false, err
	}
	for millis = math.MinInt64; ; {
		_, block, _, ok := entries.take()
		if !ok {
			return millis, untimed, entries.Err()
		}
		if t, ok := headerTime(block); ok {
			millis = max(millis, t)
		} else {
			untimed = true
		}
	}
}

// headerTime returns the first valid time in a block of headers that was checked.
func headerTime(block []byte) (millis int64, ok bool) {
	for len(block) > 0 {
		var key, value []byte
		key, block, _ = cutBytes(block)
		value, block, _ = cutBytes(block)
		if string(key) != kafkaTimeHeader {
			continue
		}
		if t, err := strconv.ParseInt(string(value), 10, 64); err == nil {
			return t, true
		}
	}
	return 0, false
}

// TimeStep says that Bound holds for the records from the step before, or from LSN 1, up to End.
type TimeStep struct {
	End   LSN
	Bound TimeBound
}

// TimeSteps bounds the timestamps of a log. Ends ascend and times descend, so a step also bounds
// all later ones. With a single maximum, one timestamp in the future would hide all others for
// ever, even after it was trimmed. TimeSteps are not changed once they are shared.
type TimeSteps []TimeStep

// timeStepsMax is small, because every index has the steps of every log.
const timeStepsMax = 4

// End is the LSN from which on the steps say nothing.
func (s TimeSteps) End() LSN {
	if len(s) == 0 {
		return 1
	}
	return s[len(s)-1].End
}

// Merge returns the steps that reach further, and s if both end alike.
func (s TimeSteps) Merge(t TimeSteps) TimeSteps {
	if t.End() > s.End() {
		return t
	}
	return s
}

// EncodedMax is the most bytes that the steps take in a directory.
func (s TimeSteps) EncodedMax() int { return 24 * len(s) }

// Bound returns a bound of the records [from, to).
func (s TimeSteps) Bound(from, to LSN) TimeBound {
	i := slices.IndexFunc(s, func(x TimeStep) bool { return x.End > from })
	if i < 0 || to > s.End() {
		return 0
	}
	return s[i].Bound
}

// Add returns the steps that also cover rows, which must ascend. LSNs that they skip get no bound.
func (s TimeSteps) Add(rows []Row) TimeSteps {
	var buffer [timeStepsMax + 1]TimeStep
	steps := append(TimeSteps(buffer[:0]), s...)
	for _, r := range rows {
		if r.First > steps.End() {
			steps = steps.push(TimeStep{End: r.First})
		}
		if r.End() > steps.End() {
			steps = steps.push(TimeStep{r.End(), r.RecordTime})
		}
	}
	if len(steps) == 0 || steps[len(steps)-1].Bound == 0 {
		return nil
	}
	return slices.Clone(steps)
}

// push appends a step in place of those that it bounds. If there are too many then, it joins the
// two whose times are closest.
func (s TimeSteps) push(next TimeStep) TimeSteps {
	for len(s) > 0 && s[len(s)-1].Bound >= next.Bound {
		s = s[:len(s)-1]
	}
	if s = append(s, next); len(s) <= timeStepsMax {
		return s
	}
	closest := 0
	for i := range timeStepsMax {
		if s[i+1].Bound-s[i].Bound < s[closest+1].Bound-s[closest].Bound {
			closest = i
		}
	}
	s[closest].End = s[closest+1].End
	return slices.Delete(s, closest+1, closest+2)
}

// The section of record times adds to the sections before it, as the streams section does.

const (
	boundMin    = 2
	boundsMin   = 4
	timeStepMin = 2
)

func sliceHasBound(s Slice) bool   { return s.RecordTime != 0 }
func rowHasBound(r Row) bool       { return r.RecordTime != 0 }
func logHasBounds(l IndexLog) bool { return slices.ContainsFunc(l.Rows, rowHasBound) }
func hasTimeSteps(s LogState) bool { return len(s.RecordTimes) > 0 }

func (d *Directory) indexLogs() []IndexLog {
	if d.Index == nil {
		return nil
	}
	return d.Index.Logs
}

// HasRecordTimes reports whether the directory bounds any timestamps.
func (d *Directory) HasRecordTimes() bool {
	return slices.ContainsFunc(d.Slices, sliceHasBound) || slices.ContainsFunc(d.indexLogs(), logHasBounds) ||
		slices.ContainsFunc(d.States, hasTimeSteps) || slices.ContainsFunc(d.indexStates(), hasTimeSteps)
}

func (d *Directory) appendRecordTimes(dst []byte) []byte {
	dst = appendSparse(dst, d.Slices, sliceHasBound, func(dst []byte, s Slice) []byte { return appendBound(dst, s.RecordTime, s.TimeMax) })
	dst = appendSparse(dst, d.indexLogs(), logHasBounds, func(dst []byte, l IndexLog) []byte {
		return appendSparse(dst, l.Rows, rowHasBound, func(dst []byte, r Row) []byte { return appendBound(dst, r.RecordTime, r.TimeMax) })
	})
	dst = appendSparse(dst, d.States, hasTimeSteps, appendTimeSteps)
	return appendSparse(dst, d.indexStates(), hasTimeSteps, appendTimeSteps)
}

func appendTimeSteps(dst []byte, of LogState) []byte {
	dst = appendUvarint(dst, uint64(len(of.RecordTimes)))
	for i, x := range of.RecordTimes {
		dst = appendBound(appendUvarint(dst, uint64(x.End-of.RecordTimes[:i].End())), x.Bound, of.Time)
	}
	return dst
}

// appendBound encodes a bound as its difference from an append time, which is usually near.
func appendBound(dst []byte, b TimeBound, appended Micros) []byte {
	return appendUvarint(dst, zigzag(b.Millis()-int64(appended/1000)))
}

func (c *cursor) bound(appended Micros) TimeBound {
	return BoundAt(int64(appended/1000) + unzigzag(c.uvarint()))
}

func (d *Directory) decodeRecordTimes(c *cursor) {
	known := func(appended Micros) TimeBound {
		b := c.bound(appended)
		if b == 0 {
			c.fail("record times: a bound that excludes nothing")
		}
		return b
	}
	decodeSparse(c, d.Slices, boundMin, func(s *Slice) { s.RecordTime = known(s.TimeMax) })
	decodeSparse(c, d.indexLogs(), boundsMin, func(l *IndexLog) {
		decodeSparse(c, l.Rows, boundMin, func(r *Row) { r.RecordTime = known(r.TimeMax) })
		if !logHasBounds(*l) {
			c.fail("record times: log %d has no row with a bound", l.Log)
		}
	})
	decodeSparse(c, d.States, boundsMin, c.timeSteps)
	decodeSparse(c, d.indexStates(), boundsMin, c.timeSteps)
	if !d.HasRecordTimes() {
		c.fail("an empty section")
	}
}

func (c *cursor) timeSteps(of *LogState) {
	n := c.items(timeStepMin)
	if n > timeStepsMax {
		c.fail("record times: %d steps of log %d, at most %d", n, of.Log, timeStepsMax)
		return
	}
	steps := TimeSteps(sliceFor[TimeStep](n))
	for i := range n {
		x := TimeStep{End: steps.End() + LSN(c.uvarint()), Bound: c.bound(of.Time)}
		if x.End <= steps.End() || i > 0 && x.Bound <= steps[i-1].Bound {
			c.fail("record times: the steps of log %d are out of order", of.Log)
			return
		}
		steps = append(steps, x)
	}
	of.RecordTimes = steps
}

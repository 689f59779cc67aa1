package keycompact

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"strconv"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/base"
	"github.com/wpd-io/wpd/wal/retention"
	"github.com/wpd-io/wpd/wal/visibility"
)

const (
	// graceMax is how long the background spares new entries, so that a reader near the tail gets every one.
	graceMax = time.Minute
	// Less than smallBytes waits for smallIntervals, because a run costs some requests whatever its size.
	smallBytes     = 1 << 20
	smallIntervals = 6
	// restMax bounds how long the background leaves expired tombstones and trimmed entries in a base.
	restMax = 24 * time.Hour

	// lossChecksPerSec bounds the visits that only look for an accepted loss.
	lossChecksPerSec = 20

	rowsAtOnce = 1024
	noCutoff   = fragment.Micros(math.MaxInt64)
)

var errBackoff = errors.New("the last run failed too recently")

// known is what earlier passes have learned about a log. With it, an idle log costs no request.
type known struct {
	first            fragment.LSN    // of the uncleaned part that the next three describe
	oldest           fragment.Micros // when its first entry was appended; 0: not known
	dirty, cleanable meter
	baseBytes        uint64
	blank            fragment.LSN // the uncleaned part has no committed entry before it
	noGain           fragment.LSN // cleaning up to it frees too little to use the reserve

	dueSince, failed time.Time
	err              error
	lacked           int64 // if err is a lack of space: the bytes that the run needed, at least
}

// meter adds up a log's stored bytes before an LSN.
type meter struct {
	to    fragment.LSN
	bytes uint64
	next  fragment.Micros // the time of the slice at to, if that was too new
}

// visit is one pass's work on one log.
type visit struct {
	*Cleaner
	id    fragment.LogID
	pass  Pass
	eager bool // it waits for nothing to accumulate
	known
	log   *fsm.Log // as the current run began
	now   fragment.Micros
	stats Stats

	losses losses
	old    *base.Directory // of log.Base
	start  fragment.LSN    // the uncleaned part has no entry before it, so those LSNs take no memory

	// The background waits until there are so many bytes to clean, or they are so old.
	enoughBytes uint64
	enoughAge   fragment.Micros
}

func micros(d time.Duration) fragment.Micros { return fragment.Micros(d.Microseconds()) }

func (v *visit) publish() {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.logs[v.id] = v.known
}

// clean does the runs that are due.
func (v *visit) clean(ctx context.Context) error {
	v.cfg.Meta.View(func(m *fsm.State) { v.log, _ = m.Log(v.id) })
	if v.log == nil || !v.log.Config.Compaction.Enabled {
		return nil
	}
	neverWritten := len(v.log.Extents) == 0 && v.log.Fork == nil
	if neverWritten {
		return nil
	}
	v.now = fragment.Micros(time.Now().UnixMicro())
	v.loadLosses()
	tail, err := v.tail(ctx)
	if err == nil {
		err = v.measure(ctx, tail)
	}
	if err != nil {
		return err
	}
	if v.backsOff() {
		return errBackoff
	}
	end, err := v.due(ctx, tail)
	if err != nil || end == 0 {
		return err
	}
	v.dueSince = cmp.Or(v.dueSince, time.Now())
	v.publish()
	if err := v.unchanged(); err != nil {
		return err
	}
	if err := v.checkDisk(end); err != nil {
		return err
	}
	if skew, ok := v.cfg.Meta.ClockSkew(); !ok {
		return fmt.Errorf("this node cleans nothing while its clock is %v off the leader's", skew.Abs())
	}
	for more := true; more; more = v.log.First < end {
		if err := v.run(ctx, end); err != nil {
			return err
		}
	}
	return v.measure(ctx, tail)
}

// backsOff reports whether the background leaves a log alone after a failure. One that has lacked space is
// tried again as soon as there is enough.
func (v *visit) backsOff() bool {
	if v.pass.Eager || v.err == nil || time.Since(v.failed) >= v.cfg.Interval {
		return false
	}
	return v.lacked == 0 || v.lacked > v.room()
}

// tail returns the end of the entries that are in the bucket. Those in journals may still be lost,
// and must not replace any, like those of open transactions. An eager pass has them uploaded, unless
// the disk is full.
func (v *visit) tail(ctx context.Context) (fragment.LSN, error) {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	level := api.Level{Uploaded: true, Stable: true}
	if v.pass.Eager && !v.pass.OnReserve {
		tail, _, err := v.cfg.Router.Tail(ctx, v.id, api.Level{Linearizable: true})
		if err != nil {
			return 0, err
		}
		if tail > v.log.OwnFirst() {
			level.AtLeast = tail - 1
		}
	}
	tail, _, err := v.cfg.Logs.Tail(ctx, v.id, level)
	if loss, isLoss := errors.AsType[*api.DataLossError](err); isLoss && visibility.LossesCover(v.losses.accepted, max(loss.From, v.log.First), loss.To) {
		level.AtLeast = 0 // the log ends with an accepted loss, and all before that is uploaded
		tail, _, err = v.cfg.Logs.Tail(ctx, v.id, level)
	}
	return max(tail, v.log.First), err
}

// measure brings the size of the uncleaned part up to date.
func (v *visit) measure(ctx context.Context, tail fragment.LSN) error {
	if first := v.log.First; v.first != first {
		v.first = first
		v.oldest = 0
		v.dirty = meter{to: first}
		v.cleanable = meter{to: first}
		v.noGain = 0
	}
	v.baseBytes = v.base().Bytes
	return v.advance(ctx, &v.dirty, tail, noCutoff)
}

// base returns the log's base, or zeros.
func (v *visit) base() *fragment.Base { return cmp.Or(v.log.Base, &fragment.Base{}) }

// advance moves a meter up to an LSN, but not into a slice that ends at cutoff or later.
func (v *visit) advance(ctx context.Context, m *meter, to fragment.LSN, cutoff fragment.Micros) error {
	for m.to < to && m.next < cutoff {
		rows, err := v.cfg.Logs.Rows(ctx, v.id, m.to, rowsAtOnce)
		if err != nil {
			return err
		}
		if len(rows) == 0 {
			return fmt.Errorf("%w: this node does not find LSN %d, which is durable", api.ErrUnavailable, m.to)
		}
		for _, row := range rows {
			if row.First == v.first && !row.Lost {
				v.oldest = row.TimeMin
			}
			if !row.Lost && row.TimeMax >= cutoff {
				m.next = row.TimeMax
				return nil
			}
			// A part of a slice counts by its share of the slice's entries.
			end := min(row.End(), to)
			from := min(max(row.First, m.to), end)
			m.bytes += uint64(row.Length) * uint64(end-from) / row.Count
			m.to = end
			if end == to {
				return nil
			}
		}
	}
	return nil
}

// due returns the LSN that the log is to be cleaned up to now, or 0.
func (v *visit) due(ctx context.Context, tail fragment.LSN) (end fragment.LSN, err error) {
	end = tail
	if h, held := v.log.TrimLimit(); held {
		end = min(end, h.From)
	}
	if end < v.first {
		return 0, nil
	}
	if end <= v.blank {
		end = v.first
	}
	if end > v.first && v.oldest == 0 {
		oldest, err := v.timeAt(ctx, v.first)
		if err != nil {
			return 0, err
		}
		v.oldest = oldest
	}
	if err := v.loadThresholds(); err != nil {
		return 0, err
	}
	cutoff := v.cutoff()
	if v.oldest >= cutoff {
		end = v.first
	}
	// Whole slices tell the background enough. The exact end takes a read.
	if !v.eager {
		if due, err := v.dueUpTo(ctx, end, cutoff); err != nil || !due {
			return 0, err
		}
	}
	if cutoff != noCutoff && end > v.first {
		stream, err := v.cfg.Logs.Read(ctx, api.ReadRequest{Log: v.id, From: api.FromTime, Time: cutoff})
		if err != nil {
			return 0, err
		}
		defer stream.Close()
		end = max(v.first, min(end, stream.Position()))
	}
	if due, err := v.dueUpTo(ctx, end, noCutoff); err != nil || !due {
		return 0, err
	}
	if end, err = v.entriesEnd(ctx, end); err != nil {
		return 0, err
	}
	if end == v.first && !v.baseOutdated() {
		return 0, nil
	}
	return end, nil
}

// loadThresholds sets how little the background cleans. Kafka cleans only closed segments, so its users
// ask for early cleaning with small ones.
func (v *visit) loadThresholds() error {
	settings, err := v.cfg.TopicSettings(v.id)
	atMost := func(name string, most int64) int64 {
		if n, unset := strconv.ParseInt(settings[name], 10, 64); unset == nil {
			return min(n, most)
		}
		return most
	}
	v.enoughBytes = uint64(atMost("segment.bytes", smallBytes))
	v.enoughAge = 1000 * fragment.Micros(atMost("segment.ms", smallIntervals*v.cfg.Interval.Milliseconds()))
	return err
}

func (v *visit) timeAt(ctx context.Context, lsn fragment.LSN) (fragment.Micros, error) {
	stream, err := v.read(ctx, lsn, lsn+1)
	if err != nil {
		return 0, err
	}
	defer stream.Close()
	chunk, err := stream.Next(ctx)
	if err != nil {
		return 1, v.passLoss(ctx, err) // a lost entry counts as old
	}
	return chunk.Batches[0].Time(), nil
}

// cutoff returns the append time from which on entries are too new to be cleaned.
func (v *visit) cutoff() fragment.Micros {
	c := v.log.Config.Compaction
	lag := c.MinLag
	if !v.eager && !retention.TimeAhead(v.oldest, v.now) {
		grace := min(micros(graceMax), micros(v.cfg.Interval), v.enoughAge, cmp.Or(c.MaxLag, noCutoff))
		lag = max(lag, grace)
	}
	if lag == 0 {
		return noCutoff
	}
	return v.now - lag + 1
}

// dueUpTo reports whether the settings ask for a run, if it could clean the entries before end and cutoff.
func (v *visit) dueUpTo(ctx context.Context, end fragment.LSN, cutoff fragment.Micros) (bool, error) {
	if v.baseOutdated() {
		return true, nil
	}
	if end == v.first {
		return false, nil
	}
	c := v.log.Config.Compaction
	age := v.now - v.oldest
	overdue := c.MaxLag != 0 && age >= c.MaxLag
	// Reads fail at an accepted loss until a cleaning drops it.
	dropsLoss := len(v.losses.ofBase) > 0 || v.losses.accepted.Count(v.first, end) > 0
	if v.pass.OnReserve || overdue || dropsLoss {
		return true, nil
	}
	if v.cleanable.to > end { // a hold or a longer lag was set since
		v.cleanable = meter{to: v.first}
	}
	err := v.advance(ctx, &v.cleanable, end, cutoff)
	bytes := max(v.cleanable.bytes, 1)
	enough := v.eager || bytes >= v.enoughBytes || age >= v.enoughAge
	return enough && v.reachesRatio(bytes), err
}

// reachesRatio reports whether so many uncleaned bytes are a large enough share of the log.
func (v *visit) reachesRatio(bytes uint64) bool {
	return float64(bytes) >= cmp.Or(v.log.Config.Compaction.DirtyRatio, api.DirtyRatioDefault)*float64(bytes+v.baseBytes)
}

// nextDue returns a time before which the background finds no work in the log, while its record and its tail stay
// the same. The node cleans so many logs.
func (v *visit) nextDue(logs int) fragment.Micros {
	c, b := v.log.Config.Compaction, v.base()
	due := retention.Never
	atMost := func(from, wait fragment.Micros) {
		if wait < due-from {
			due = from + wait
		}
	}
	if b.Start > b.From {
		return retention.Always
	}
	if b.Tombstones != 0 {
		atMost(b.Tombstones, v.tombstoneAge())
	}
	hold, held := v.log.TrimLimit()
	if v.dirty.to <= v.first || held && hold.From <= v.first {
		return due
	}
	if len(v.losses.accepted)+len(v.losses.ofBase) > 0 {
		return retention.Always
	}
	// The acceptance of a loss changes only the record of a chain.
	atMost(v.now, micros(time.Duration(logs)*time.Second/lossChecksPerSec))
	if c.MaxLag != 0 {
		atMost(v.oldest, c.MaxLag)
	}
	switch bytes := max(v.dirty.bytes, v.cleanable.bytes, 1); {
	case !v.reachesRatio(bytes):
	case bytes < v.enoughBytes:
		atMost(v.oldest, max(v.enoughAge, c.MinLag))
	default:
		atMost(v.oldest, c.MinLag)
	}
	return due
}

// baseOutdated reports whether the base is to be written again for its expired tombstones or trimmed entries.
// No appends pay for that, so the background waits one interval for each MiB.
func (v *visit) baseOutdated() bool {
	b := v.base()
	hasTrimmed := b.Start > b.From
	hasExpired := b.Tombstones != 0 && v.expired(b.Tombstones)
	if !hasTrimmed && !hasExpired {
		return false
	}
	if len(v.losses.ofBase) > 0 { // its last entry may be lost, and the next base must end with one
		return false
	}
	rest := micros(min(v.cfg.Interval, restMax)) * fragment.Micros(1+b.Bytes/smallBytes)
	rest = min(rest, micros(restMax), cmp.Or(v.log.Config.Compaction.MaxLag, noCutoff))
	return v.eager || v.now-b.Time >= rest
}

// expired reports whether a tombstone may go that entered a base at the given time.
func (v *visit) expired(entered fragment.Micros) bool {
	return v.now-entered >= v.tombstoneAge()
}

func (v *visit) tombstoneAge() fragment.Micros {
	return cmp.Or(v.log.Config.Compaction.TombstoneAge, micros(api.TombstoneAgeDefault))
}

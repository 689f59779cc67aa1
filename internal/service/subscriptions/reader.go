package subscriptions

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/wal/api"
)

// Tests lower these before they start a node.
var (
	// PendingMax bounds what a subscription has read and not done: logs with the order by log, and otherwise entries.
	PendingMax = 100_000
	// shardPendingMax bounds the same for all subscriptions of a shard. Each may still have pendingMin.
	shardPendingMax = 1_000_000
)

const (
	pendingMin = 1000
	// readerPatience is how long a read that has nothing to do keeps what it has fetched ahead.
	readerPatience = 5 * time.Second
)

// readPause is the delay after a read has failed.
var readPause = retry.Backoff{Min: 50 * time.Millisecond, Max: 10 * time.Second}

// reading is the state of the read of a subscription's source.
//
// Only a new read can tell that it has all that was acknowledged at some time. So reads are numbered, and a caller that
// needs to know asks for a check: it waits until a read that began after its call has caught up.
type reading struct {
	reader  *reader // nil: none runs
	opened  uint64  // the number of the last read
	wanted  uint64  // that of the latest check
	checked uint64  // that of the last read that has caught up
	checks  []check
	watched bool // the metrics need to know when an entry arrives
	closed  bool // the log is closed, and read to its end
	readErr error

	openTransaction openTransaction // as of the last description
	hadEntries      bool            // the last page that moved the position
}

type reader struct {
	number   uint64
	cancel   context.CancelFunc
	resume   chan struct{} // keeps one signal that entries are wanted
	caughtUp bool
}

// check is a caller that waits until the subscription has an entry, or is known to have none.
type check struct {
	number uint64
	done   chan struct{}
}

// addCheck asks for a read that begins after the call.
func (s *subscription) addCheck() check {
	s.wanted = s.opened + 1
	if last := len(s.checks) - 1; last >= 0 && s.checks[last].number == s.wanted {
		return s.checks[last]
	}
	c := check{number: s.wanted, done: make(chan struct{})}
	s.checks = append(s.checks, c)
	return c
}

// notePartition lets the read go on in a topic that has grown, once a worker names the log as a partition.
func (s *subscription) notePartition(log string) {
	if namesPartition(log) && !namesPartition(s.source) {
		s.source = log
		s.readErr = nil
		s.stopReading()
		s.touch()
	}
}

func namesPartition(log string) bool { return strings.Contains(log, "~") }

func (s *subscription) isFull() bool {
	return s.pending >= PendingMax || s.c.pending >= shardPendingMax && s.pending >= pendingMin
}

// isHeldUp reports whether reading on could give no worker an entry.
func (s *subscription) isHeldUp() bool {
	if s.closed || s.isFull() {
		return true
	}
	only := s.units[rowID{log: s.log, kind: kindLog}]
	if only == nil || len(only.spans) == 0 {
		return false
	}
	return !only.isWhollyCached() || only.failure != failure{} || only.cachedBytes >= cacheBytesMax/4
}

func (s *subscription) wantsEntries(t fragment.Micros) bool {
	switch {
	case s.isHeldUp():
		return false
	case s.pending == 0 && (s.watched || len(s.checks) > 0):
		return true
	}
	loadsOlder := isUntried(s.cold.first) || isUntried(s.loading.first)
	return s.hasWorkers(t) && s.ready.len < 2*s.appetite && s.mayFetch() && !loadsOlder
}

// isUntried reports whether u is an entry without an order that has had no attempt. Newer ones should not overtake it.
func isUntried(u *unit) bool { return u != nil && u.id.kind == kindEntry && u.failure == failure{} }

func (s *subscription) steerReader(t fragment.Micros) {
	wants := s.wantsEntries(t)
	isTooOld := s.reader != nil && s.reader.caughtUp && s.wanted > s.checked
	if isTooOld && wants || !wants && !s.hasWorkers(t) {
		s.stopReading()
	}
	if !wants {
		return
	}
	if s.reader == nil {
		s.startReading()
	}
	select {
	case s.reader.resume <- struct{}{}:
	default:
	}
}

func (s *subscription) startReading() {
	ctx, cancel := context.WithCancel(s.ctx)
	s.opened++
	r := &reader{number: s.opened, cancel: cancel, resume: make(chan struct{}, 1)}
	s.reader = r
	s.c.shards.Go(func() { s.read(ctx, r) })
}

func (s *subscription) stopReading() {
	if s.reader != nil {
		s.reader.cancel()
		s.reader = nil
	}
}

// endChecks lets those callers go on whose question is answered.
func (s *subscription) endChecks() {
	s.checks = slices.DeleteFunc(s.checks, func(c check) bool {
		answered := s.pending > 0 || s.checked >= c.number || s.closed || s.readErr != nil
		if answered {
			close(c.done)
		}
		return answered
	})
}

// asReader is locked for the read r. It does nothing if that was stopped.
func (s *subscription) asReader(r *reader, f func()) (ran bool) {
	s.locked(func() {
		if ran = s.reader == r; ran {
			f()
		}
	})
	return ran
}

// read runs until the read is stopped.
func (s *subscription) read(ctx context.Context, r *reader) {
	for failures := 1; ; failures++ {
		var h header
		if !s.asReader(r, func() { h = s.header }) {
			return
		}
		pages, err := s.readSource(ctx, r, h)
		if err == nil || ctx.Err() != nil {
			return
		}
		if pages > 0 {
			failures = 1
		}
		s.asReader(r, func() { s.readFailed(err, failures) })
		if retry.Sleep(ctx, readPause.Jittered(failures-1)) != nil {
			return
		}
	}
}

// failuresHidden is how many failures in a row a take-over of a source's log explains.
const failuresHidden = 4

func (s *subscription) readFailed(err error, failures int) {
	if errors.Is(err, api.ErrDeleted) && s.log != 0 {
		s.dropLog(s.log)
	}
	if failures > failuresHidden || errors.Is(err, api.ErrInvalid) {
		s.readErr = fmt.Errorf("%v cannot read on: %w", s.ref(), err)
	}
}

func (s *subscription) readSource(ctx context.Context, r *reader, h header) (pages int, _ error) {
	from, err := s.c.openSource(ctx, h)
	if err != nil {
		return 0, err
	}
	defer from.close()
	for ; s.awaitDemand(ctx, r); pages++ {
		p, err := from.next(ctx)
		if err != nil {
			return pages, err
		}
		s.asReader(r, func() {
			s.ingest(&p)
			select { // steer decides anew
			case <-r.resume:
			default:
			}
		})
	}
	return pages, nil
}

// awaitDemand returns false if the read is stopped.
func (s *subscription) awaitDemand(ctx context.Context, r *reader) bool {
	select {
	case <-r.resume:
		return true
	default:
	}
	select {
	case <-r.resume:
		return true
	case <-ctx.Done():
	case <-time.After(readerPatience):
		s.asReader(r, s.stopReading)
	}
	return false
}

package devcluster

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/wpd-io/wpd"
)

// SignalDelay is how long a signal may take to have its effect. The node may still acknowledge in that time.
const SignalDelay = 10 * time.Millisecond

// Steady appends numbered entries at a steady rate, whatever happens, and
// remembers which were acknowledged and when.
type Steady struct {
	w         *wpd.Writer
	cancel    context.CancelFunc
	appending sync.WaitGroup // begins appends
	waiting   sync.WaitGroup // for what becomes of them

	mu     sync.Mutex // guards what follows
	acked  map[uint64]acknowledgement
	newest time.Time     // when the youngest append that is acknowledged was begun
	worst  time.Duration // the longest append since the last call of Worst
	moved  chan struct{} // closed and replaced with each answer
	err    error         // the first append that failed
}

type acknowledgement struct {
	lsn   wpd.LSN
	begun time.Time
	took  time.Duration
}

// StartSteady starts to append rate entries per second. The caller must call Stop.
func StartSteady(ctx context.Context, log *wpd.Log, rate float64) (*Steady, error) {
	w, err := log.Writer(ctx)
	if err != nil {
		return nil, err
	}
	s := &Steady{w: w, acked: make(map[uint64]acknowledgement), moved: make(chan struct{})}
	ctx, s.cancel = context.WithCancel(ctx)
	s.appending.Go(func() { s.run(ctx, time.Duration(float64(time.Second)/rate)) })
	return s, nil
}

func (s *Steady) run(ctx context.Context, every time.Duration) {
	tick := time.NewTicker(every)
	defer tick.Stop()
	for n := uint64(1); ; n++ {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		begun := time.Now()
		pending := s.w.AppendAsync(ctx, wpd.Entry{Data: binary.BigEndian.AppendUint64(make([]byte, 0, 100), n)[:100]})
		s.waiting.Go(func() {
			lsn, err := pending.Wait(context.Background())
			s.mu.Lock()
			defer s.mu.Unlock()
			switch {
			case err == nil:
				took := time.Since(begun)
				s.acked[n] = acknowledgement{lsn: lsn, begun: begun, took: took}
				s.worst = max(s.worst, took)
				if begun.After(s.newest) {
					s.newest = begun
				}
			case s.err == nil && ctx.Err() == nil:
				s.err = err
			}
			close(s.moved)
			s.moved = make(chan struct{})
		})
	}
}

// After waits until an append that was begun after a moment is acknowledged, and
// returns when.
func (s *Steady) After(ctx context.Context, moment time.Time) (time.Time, error) {
	for {
		s.mu.Lock()
		newest, moved, err := s.newest, s.moved, s.err
		s.mu.Unlock()
		switch {
		case err != nil:
			return time.Time{}, err
		case newest.After(moment):
			return time.Now(), nil
		}
		select {
		case <-moved:
		case <-time.After(StartWait):
			return time.Time{}, fmt.Errorf("no append was acknowledged within %v", StartWait)
		case <-ctx.Done():
			return time.Time{}, ctx.Err()
		}
	}
}

// Worst returns the longest time that an append took since the last call.
func (s *Steady) Worst() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	worst := s.worst
	s.worst = 0
	return worst
}

// TimesSince returns how long each acknowledged append took that was begun after a moment.
func (s *Steady) TimesSince(moment time.Time) (times []time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, a := range s.acked {
		if a.begun.After(moment) {
			times = append(times, a.took)
		}
	}
	return times
}

// Flows waits until appends are acknowledged.
func (s *Steady) Flows(ctx context.Context) error {
	_, err := s.After(ctx, time.Now())
	return err
}

func (s *Steady) Count() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.acked)
}

// Stop ends the appends, and waits for those under way.
func (s *Steady) Stop() error {
	s.cancel()
	s.appending.Wait() // or Close would refuse the last one, and say so
	ctx, cancel := context.WithTimeout(context.Background(), StartWait)
	defer cancel()
	err := s.w.Flush(ctx)
	err = errors.Join(err, s.w.Close())
	s.waiting.Wait()
	s.mu.Lock()
	defer s.mu.Unlock()
	return errors.Join(err, s.err)
}

// MismatchError means that a log is not as it was acknowledged.
type MismatchError struct{ what string }

func (e *MismatchError) Error() string { return e.what }

func mismatchf(format string, args ...any) error { return &MismatchError{fmt.Sprintf(format, args...)} }

// Verify reads the log, and finds every acknowledged entry where it was
// acknowledged, and each number once and in order.
func (s *Steady) Verify(ctx context.Context, log *wpd.Log) error {
	found, last := 0, uint64(0)
	for e, err := range log.Read(ctx, wpd.Earliest, wpd.Linearizable()) {
		if err != nil {
			return err
		}
		if len(e.Data) != 100 {
			return mismatchf("LSN %d has %d bytes, of which 100 were appended", e.LSN, len(e.Data))
		}
		n := binary.BigEndian.Uint64(e.Data)
		if n <= last {
			return mismatchf("LSN %d has entry %d, after entry %d", e.LSN, n, last)
		}
		last = n
		if a, ok := s.acked[n]; ok {
			if a.lsn != e.LSN {
				return mismatchf("entry %d was acknowledged at LSN %d, and is at %d", n, a.lsn, e.LSN)
			}
			found++
		}
	}
	if found != len(s.acked) {
		return mismatchf("%d of %d acknowledged entries are missing", len(s.acked)-found, len(s.acked))
	}
	return nil
}

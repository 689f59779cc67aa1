package save

import (
	"context"
	"time"

	"golang.org/x/time/rate"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
)

// Each checkpoint has all metadata, however little has changed. So large ones are paced by their size.
const (
	// jobBytesPerSec is what Job writes while urgent changes keep coming. That takes about 2 % of a core.
	jobBytesPerSec = 512 << 10
	// jobBurst lets a few changes in a row, such as an operator's, reach the bucket without that wait.
	jobBurst = 3
	// bytesPerCommand is what each applied command entitles Job to write sooner. That bounds the commands which the
	// start of a stateless node replays, to one for about eight logs.
	bytesPerCommand = 640
	// waitedBytesPerSec is the pace of the checkpoints that a call waits for.
	waitedBytesPerSec = 4 * jobBytesPerSec
	// pauseMax bounds the time for which a recovery can lose an urgent change.
	pauseMax = 5 * time.Minute
)

// written describes the last checkpoint of a Saver. It is zero before the first.
type written struct {
	index uint64
	bytes uint64
}

// pace returns the rate of checkpoints of that size.
func (w written) pace(bytesPerSec uint64) rate.Limit {
	pause := time.Duration(w.bytes/bytesPerSec) * time.Second
	return rate.Every(min(max(pause, lookEvery), pauseMax))
}

func (s *Saver) lastWritten() written {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.last
}

// interimDue reports whether Job may write an interim checkpoint now, and counts that against its pace.
func (s *Saver) interimDue() bool {
	last := s.lastWritten()
	var applied uint64
	s.Meta.View(func(m *fsm.State) { applied = m.AppliedIndex() })
	limiter := s.limits().job
	limiter.SetLimit(last.pace(jobBytesPerSec))
	return limiter.Allow() || applied >= last.index+last.bytes/bytesPerCommand
}

// countedStore counts the bytes that one goroutine stores.
type countedStore struct {
	checkpoint.Store
	bytes uint64
}

func (s *countedStore) Create(ctx context.Context, key string, parts ...[]byte) error {
	for _, p := range parts {
		s.bytes += uint64(len(p))
	}
	return s.Store.Create(ctx, key, parts...)
}

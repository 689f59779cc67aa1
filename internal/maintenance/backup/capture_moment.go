package backup

import (
	"bytes"
	"context"
	"sync"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/txn"
)

// captureMoment is capture with a pause of commits that does not grow with the metadata. A node fixes
// the metadata and the ends of the chains before it sends the snapshot's first byte, so that byte ends
// the pause. If the node turns out to have found no ends, the state is nil: they cannot be sought afterwards.
func (c *Config) captureMoment(ctx context.Context) (*fsm.State, error) {
	saving, cancel := context.WithCancel(ctx)
	defer cancel()
	begun := make(chan struct{})
	snapshot := &announcingBuffer{announce: sync.OnceFunc(func() { close(begun) })}
	var saved sync.WaitGroup
	var saveErr error
	err := txn.BetweenCommits(ctx, c.Pause, func() error {
		saved.Go(func() {
			defer snapshot.announce()
			c.moment, saveErr = c.Moment(saving, snapshot)
		})
		<-begun
		return nil
	})
	if err != nil {
		cancel()
	}
	saved.Wait()
	switch {
	case err != nil:
		return nil, err
	case saveErr != nil:
		return nil, saveErr
	case !c.oneMoment():
		return nil, nil
	}
	s, err := fsm.Restore(&snapshot.received, c.current)
	if err != nil {
		return nil, err
	}
	return s, c.findReaches(ctx, s)
}

// announcingBuffer calls announce when it gets bytes.
type announcingBuffer struct {
	received bytes.Buffer
	announce func()
}

func (b *announcingBuffer) Write(p []byte) (int, error) {
	if len(p) > 0 {
		b.announce()
	}
	return b.received.Write(p)
}

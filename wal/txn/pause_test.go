package txn

import (
	"context"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/wal/api"
)

// pauser is a cluster with one coordinator.
type pauser struct {
	paused              map[uint64]bool
	commits             uint64
	pauseErr, resumeErr error
}

func (p *pauser) pause(ctx context.Context, id uint64, resume bool) ([]uint64, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if resume {
		delete(p.paused, id)
		return []uint64{p.commits}, p.resumeErr
	}
	p.paused[id] = true
	return []uint64{p.commits}, p.pauseErr
}

func TestPauseEndsWhateverHappens(t *testing.T) {
	failed := errors.New("the test fails it")
	for name, c := range map[string]struct {
		pauser
		commits       uint64 // during the pause
		cancel        bool
		err           error // of the function
		want          error
		skipsFunction bool
	}{
		"nothing":              {},
		"a commit passes":      {commits: 1, want: api.ErrUnavailable},
		"the function fails":   {err: failed, commits: 1, want: failed},
		"the caller leaves":    {cancel: true},
		"the beginning fails":  {pauser: pauser{pauseErr: failed}, want: failed, skipsFunction: true},
		"the end is uncertain": {pauser: pauser{resumeErr: failed}, want: failed},
	} {
		t.Run(name, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			p := c.pauser
			p.paused = map[uint64]bool{}
			called := false
			err := BetweenCommits(ctx, p.pause, func() error {
				called = true
				require.Len(t, p.paused, 1)
				p.commits += c.commits
				if c.cancel {
					cancel()
				}
				return c.err
			})
			require.ErrorIs(t, err, c.want)
			require.Equal(t, !c.skipsFunction, called)
			require.Empty(t, p.paused)
		})
	}
}

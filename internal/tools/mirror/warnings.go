package mirror

import (
	"context"
	"fmt"
	"slices"

	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/importing"
)

// A copy stores the warnings that it may be wrong, for the promotion to repeat. Once the copy has gone past the offsets
// that gave the cause, no run finds that again.

// warnAndStore gives a warning, and stores its word. After an error the partition must not go on, so that the next
// attempt finds the cause again.
func (p *partition) warnAndStore(ctx context.Context, word, text string) error {
	p.t.warnOnce("%s", text)
	_, err, _ := p.a.storing.Do(word, func() (any, error) {
		if _, done := p.a.warned.Load(word); done {
			return nil, nil
		}
		if err := p.storeWarning(ctx, word); err != nil {
			return nil, err
		}
		p.a.warned.Store(word, true)
		return nil, nil
	})
	return err
}

func (p *partition) storeWarning(ctx context.Context, word string) error {
	if p.t.m.cfg.DryRun {
		return nil
	}
	err := p.storeFinding(ctx, func(s *importing.MirrorState) { s.Warnings = withWarning(s.Warnings, word) })
	switch {
	case refusesState(err):
		p.t.warnOnce("wpd has not stored that the copy may be wrong, so wpd mirror promote will not repeat the warning: %v", err)
	case err != nil:
		return fmt.Errorf("store a warning in the copy: %w", err)
	}
	return nil
}

func withWarning(words []string, word string) []string {
	if slices.Contains(words, word) {
		return words
	}
	return append(slices.Clip(words), word)
}

// storedWarnings returns the words of a copy's warnings. A stop that a run may accept counts as one, because the
// source may no longer show its cause to that run.
func storedWarnings(copied *logv1.Topic) []string {
	state := copied.GetMirror()
	if state.GetStopCause() == causeDeletions {
		return withWarning(state.GetWarnings(), importing.WarningDeletions)
	}
	return state.GetWarnings()
}

// repeatWarnings gives the stored warnings that the promotion has not found itself. It describes the copy anew, because
// a follower may have stored one since the promotion began.
func (p *promotion) repeatWarnings(ctx context.Context, t *topic) error {
	a := t.attachment()
	copied, err := t.describeCopy(ctx, a, nil)
	if err != nil {
		return err
	}
	for _, word := range storedWarnings(copied) {
		if _, given := a.warned.Load(word); !given {
			t.warnOnce("%s", importing.ExplainWarning(word))
		}
	}
	return nil
}

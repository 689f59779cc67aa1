package gc

import (
	"context"
	"fmt"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/internal/checkpoint"
	"github.com/wpd-io/wpd/internal/survey"
)

// Forecast returns what a survey needs: a private copy of the metadata, after the steps of a
// whole cycle that change only them. It proposes nothing. Errors: *fsm.LevelError.
func (s *Service) Forecast(ctx context.Context) (survey.Source, error) {
	if err := s.Confirm(ctx); err != nil {
		return survey.Source{}, err
	}
	state, err := s.state(ctx)
	if err != nil {
		return survey.Source{}, err
	}
	src := survey.Source{Store: s.cfg.Store, State: state, Copied: checkpoint.Of(state)}
	// Even with nothing to retire, the index advances. That makes every checkpoint an old one,
	// as the cycle would.
	return src, apply(state, fsm.NewRetireChains(state.Retirable()))
}

func apply(private *fsm.State, c *fsmpb.Command) error {
	r, err := private.Apply(private.AppliedIndex()+1, c)
	if err == nil {
		err = r.Err
	}
	if err != nil {
		return fmt.Errorf("change a copy of the metadata: %w", err)
	}
	return nil
}

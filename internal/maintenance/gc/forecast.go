package gc

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/wal/logservice"
)

// Forecast returns what a survey needs: a private copy of the metadata, after the steps of a
// whole cycle that change only them. plan returns the trims of retention; they count even if it
// fails for some logs. Unless purge is nil, the copy loses the items of the trash that EmptyTrash and that cycle
// would remove. Forecast proposes nothing.
func (s *Service) Forecast(ctx context.Context, plan func(context.Context) ([]fsm.Expiry, error), purge *logservice.Cycle) (SurveySource, error) {
	if err := s.cfg.Meta.Confirm(ctx); err != nil {
		return SurveySource{}, err
	}
	trims, unplanned := plan(ctx)
	state, err := s.state(ctx)
	if err != nil {
		return SurveySource{}, err
	}
	s.uncut.Prune(state)
	src := SurveySource{Store: s.cfg.Store, Uncut: &s.uncut, State: state, Copied: checkpoint.Of(state)}
	if unplanned != nil {
		src.Skipped = []string{unplanned.Error()}
	}
	if purge != nil {
		if err := s.forecastPurge(state, *purge); err != nil {
			return SurveySource{}, err
		}
	}
	for some := range slices.Chunk(trims, fsm.ExpiriesMax) {
		if err := apply(state, fsm.NewExpire(fragment.Micros(time.Now().UnixMicro()), some)); err != nil {
			return SurveySource{}, err
		}
	}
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

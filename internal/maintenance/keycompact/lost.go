package keycompact

import (
	"context"
	"errors"
	"io"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/entries/lost"
	"github.com/wpd-io/wpd/internal/entries/visibility"
	"github.com/wpd-io/wpd/internal/maintenance/keycompact/base"
	"github.com/wpd-io/wpd/wal/api"
)

// A base turns lost entries into removed ones. So a cleaning goes past a loss only after an operator has accepted it,
// and the new base's log records where that was.

// losses is what a visit knows about the lost entries of its log.
type losses struct {
	accepted fsm.Ranges  // of the uncleaned part
	ofBase   fsm.Ranges  // accepted too, in LSNs of the base's log
	passed   []fsm.Range // by the current run or an earlier cleaning
	baseRead bool        // the base has no losses but ofBase
}

func (v *visit) loadLosses() {
	v.cfg.Meta.View(func(m *fsm.State) {
		v.losses = losses{accepted: lost.Accepted(m, v.id), ofBase: lost.Accepted(m, v.log.Base.ID()), passed: lost.Cleaned(m, v.log)}
	})
}

// baseAttributes returns those of the new base's log.
func (v *visit) baseAttributes() string {
	attributes := lost.BaseAttributes(v.losses.passed)
	v.cfg.Meta.View(func(m *fsm.State) {
		if m.Require(fsm.LevelAcceptedLoss) == nil {
			attributes = lost.WithEarlierBase(attributes, v.log.Base)
		}
	})
	return attributes
}

// readDirectory returns that of the log's base. One whose loss is accepted may be readable, and still wrong.
func (v *visit) readDirectory(ctx context.Context) (*base.Directory, error) {
	b := base.OnNode(*v.log.Base, v.cfg.Logs.Read)
	if v.losses.ofBase.Count(b.Directory, b.Tail) > 0 {
		return b.RebuildDirectory(ctx)
	}
	return b.ReadDirectory(ctx)
}

// passLoss returns nil for an error of a read that is an accepted loss. The stream goes on after that.
func (v *visit) passLoss(ctx context.Context, err error) error {
	loss, isLoss := errors.AsType[*api.DataLossError](err)
	if !isLoss {
		return err
	}
	var accepted bool
	switch {
	case loss.From < v.log.First:
		var failed error
		if accepted, failed = v.baseLossAccepted(ctx); failed != nil {
			return failed
		}
	case lost.Covers(v.losses.accepted, loss.From, loss.To):
		accepted = true
	case errors.Is(err, visibility.ErrMarkerLost): // the entries are intact, but no reader knows whether they count
		accepted = v.losses.accepted.Count(loss.To, fsm.NoEnd) > 0
	}
	if !accepted {
		return err
	}
	if r := (fsm.Range{From: loss.From, To: loss.To}); !slices.Contains(v.losses.passed, r) {
		v.losses.passed = append(v.losses.passed, r)
	}
	return nil
}

// baseLossAccepted reports whether all that the base's log has lost is accepted. A lost block does not tell its pieces.
func (v *visit) baseLossAccepted(ctx context.Context) (bool, error) {
	if len(v.losses.ofBase) == 0 || v.losses.baseRead {
		return v.losses.baseRead, nil
	}
	pieces, err := base.OnNode(*v.log.Base, v.cfg.Logs.Read).Open(ctx, fragment.LSN(1), v.log.Base.Directory)
	if err != nil {
		return false, err
	}
	defer pieces.Close()
	for {
		_, _, err := pieces.Next(ctx)
		loss, isLoss := errors.AsType[*api.DataLossError](err)
		switch {
		case isLoss && !lost.Covers(v.losses.ofBase, loss.From, loss.To):
			return false, nil
		case err == io.EOF:
			v.losses.baseRead = true
			return true, nil
		case err != nil && !isLoss:
			return false, err
		}
	}
}

package keycompact

import (
	"context"
	"errors"
	"io"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/base"
	"github.com/wpd-io/wpd/wal/visibility"
)

// A base turns lost entries into removed ones. So a cleaning goes past a loss only after an operator has accepted it,
// and the new base's log records where that was.

// losses is what a visit knows about the lost entries of its log.
type losses struct {
	accepted fsm.Ranges  // of the uncleaned part
	ofBase   fsm.Ranges  // accepted too, in LSNs of the base's log
	passed   []fsm.Range // by the current run or an earlier cleaning
	baseRead bool        // the base has no losses but ofBase

	// From checkedFrom on, the log has only accepted losses, in the objects of checked. 0: that is not known.
	checkedFrom fragment.LSN
	checked     map[string]bool
}

func (v *visit) loadLosses() {
	v.cfg.Meta.View(func(m *fsm.State) {
		v.losses = losses{accepted: visibility.AcceptedLosses(m, v.id), ofBase: visibility.AcceptedLosses(m, v.log.Base.ID()), passed: visibility.CleanedLosses(m, v.log)}
	})
}

// baseAttributes returns those of the new base's log.
func (v *visit) baseAttributes() string {
	attributes := visibility.WithEarlierBase(visibility.LossAttributes(v.losses.passed), v.log.Base)
	v.cfg.Meta.View(func(m *fsm.State) {
		if earlier, ok := m.Log(v.log.Base.ID()); ok {
			attributes = visibility.WithEarlierEnds(attributes, earlier.Config.Attributes)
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
	case visibility.LossesCover(v.losses.accepted, loss.From, loss.To):
		accepted = true
	case errors.Is(err, visibility.ErrMarkerLost): // the entries are intact, but no reader knows whether they count
		var failed error
		if accepted, failed = v.markerLossAccepted(ctx, loss); failed != nil {
			return failed
		}
	}
	if !accepted {
		return err
	}
	if r := (fsm.Range{From: loss.From, To: loss.To}); !slices.Contains(v.losses.passed, r) {
		v.losses.passed = append(v.losses.passed, r)
	}
	return nil
}

// markerLossAccepted reports whether every loss that may have the marker of some entries is accepted.
// The reader names only the first of those.
func (v *visit) markerLossAccepted(ctx context.Context, entries *api.DataLossError) (bool, error) {
	if v.losses.accepted.Count(entries.To, fsm.NoEnd) == 0 {
		return false, nil
	}
	if from := v.losses.checkedFrom; from == 0 || entries.To < from {
		if err := v.checkLosses(ctx, entries.To); err != nil {
			return false, err
		}
	}
	// The reader's object may have been put back since. If it names none, the log's state is lost.
	return v.losses.checked[entries.Object] || entries.Object == fragment.ChainsPrefix(), nil
}

// checkLosses reads the log from an LSN to its end, and returns the first loss that is not accepted.
func (v *visit) checkLosses(ctx context.Context, from fragment.LSN) error {
	request := v.request(from, 0)
	request.Uncommitted = true
	stream, err := v.cfg.Logs.Read(ctx, request)
	if err != nil {
		return err
	}
	defer stream.Close()
	objects := make(map[string]bool)
	for {
		chunk, err := stream.Next(ctx)
		switch loss, isLoss := errors.AsType[*api.DataLossError](err); {
		case err == io.EOF:
			v.losses.checkedFrom = from
			v.losses.checked = objects
			return nil
		case isLoss && visibility.LossesCover(v.losses.accepted, loss.From, loss.To):
			objects[loss.Object] = true
		case err != nil:
			return err
		}
		for _, b := range chunk.Batches {
			if err := v.pace(ctx, b.Len()); err != nil {
				return err
			}
		}
	}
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
		case isLoss && !visibility.LossesCover(v.losses.ofBase, loss.From, loss.To):
			return false, nil
		case err == io.EOF:
			v.losses.baseRead = true
			return true, nil
		case err != nil && !isLoss:
			return false, err
		}
	}
}

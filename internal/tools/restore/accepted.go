package restore

import (
	"errors"
	"fmt"
	"slices"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/visibility"
)

// ErrLossAccepted means that a run lacks entries because the cluster had given them up. Nothing can mend that run.
var ErrLossAccepted = errors.New("the cluster had accepted that loss before the backup")

// markAccepted adds ErrLossAccepted to a data loss that the run's metadata record. It returns other errors as they are.
func markAccepted(meta *fsm.State, err error) error {
	loss, isLoss := errors.AsType[*api.DataLossError](err)
	if !isLoss {
		return err
	}
	covers := func(r api.LostRange) bool { return r.From <= loss.From && loss.To <= r.To }
	if slices.ContainsFunc(visibility.DescribeLosses(meta, loss.Log), covers) {
		return fmt.Errorf("%w; %w", err, ErrLossAccepted)
	}
	return err
}

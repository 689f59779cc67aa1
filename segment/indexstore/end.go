package indexstore

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/segment/checked"
)

// ErrEndLost marks the damage of a chain's last index if the chain cannot rebuild it, because the compacted
// index before it is damaged too. The CLI recognizes the text in a node's answer.
var ErrEndLost = errors.New("the last indexes of a chain are lost, and only a copy of them or wpd cluster recover brings its logs back")

// EndLost adds ErrEndLost to an error of reading a chain's last index, if that is damage.
func EndLost(err error) error {
	if !errs.Damaged(err) {
		return err
	}
	return fmt.Errorf("%w: %w", ErrEndLost, err)
}

// CheckEnd takes the indexes of a chain in order, and returns an ErrEndLost if the last one can be neither
// read nor rebuilt. A rebuild starts from any intact index, but cannot cross a compacted cut. Other errors: those of Open.
func CheckEnd(ctx context.Context, store checked.Store, indexes []fragment.IndexRef) error {
	if !slices.ContainsFunc(indexes, fragment.IndexRef.Compacted) {
		return nil
	}
	var err error
	for _, ref := range slices.Backward(indexes) {
		var x Index
		if x, err = Open(ctx, store, ref); err == nil {
			_, err = x.Read(ctx, store)
		}
		if !errs.Damaged(err) || ref.Compacted() {
			break
		}
	}
	return EndLost(err)
}

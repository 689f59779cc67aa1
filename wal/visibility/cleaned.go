package visibility

import (
	"cmp"
	"context"
	"errors"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

// Blocks reads the cleaned part of a log in order. The Reader of package base implements it.
type Blocks interface {
	// Block returns the block that covers lsn, or an *api.DataLossError from lsn up to the next intact block.
	Block(ctx context.Context, lsn fragment.LSN) (fragment.Batch, error)
}

// Cleaned returns the part of a base from an LSN to the end of its block, or of the loss that it lies in.
func Cleaned(ctx context.Context, blocks Blocks, lsn fragment.LSN) (Part, error) {
	b, err := blocks.Block(ctx, lsn)
	if loss, isLoss := errors.AsType[*api.DataLossError](err); isLoss {
		return Part{From: lsn, To: loss.To, Lost: loss}, nil
	}
	if err != nil {
		return Part{}, err
	}
	return Part{From: lsn, To: b.To(), Batch: b}, nil
}

// EndAfterCleaning returns where a read ends that was to end at the tail that it saw first, and has entered a base
// that reaches to cleanedTo. A key's value as of that tail may be gone, so the reader needs the next one. askedTo is
// the end that the caller has asked for, or 0.
func EndAfterCleaning(tail, cleanedTo, askedTo fragment.LSN) fragment.LSN {
	return max(tail, min(cleanedTo, cmp.Or(askedTo, cleanedTo)))
}

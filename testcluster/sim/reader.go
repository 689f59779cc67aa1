package sim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/errs"
)

const (
	readerPause = 10 * time.Second // at most, between two reads
	readerSpan  = 3 * faultSpan    // at most, of one read
)

// catchUp reads whole logs through random nodes, until ctx ends. It uses a node's own client,
// so it also reaches nodes that are cut off and whose metadata are stale.
func (w *world) catchUp(ctx context.Context, rnd *rand.Rand) {
	for sleepUpTo(ctx, rnd, readerPause) {
		n, name := w.pickReader(rnd), logs[rnd.IntN(len(logs))]
		up := n.Node()
		if up == nil {
			continue
		}
		limited, cancel := context.WithTimeout(ctx, readerSpan)
		err := w.readAll(limited, rnd, up.Client(), name)
		cancel()
		switch {
		case err == nil:
			w.did(wholeReads, 1)
		case errs.Has[*wpd.TrimmedError](err), excused(err), errors.Is(err, wpd.ErrClosed), errors.Is(err, context.Canceled):
		case errors.Is(err, wpd.ErrNotFound) && !errors.Is(err, errMidway): // a new node may not know the log yet
		default:
			w.Errorf("read %s through %s: %v", name, n.Name, err)
		}
	}
}

var errMidway = errors.New("after it was found")

// readAll reads a log from its start. Now and then it waits, so that compaction and collection
// overtake it.
func (w *world) readAll(ctx context.Context, rnd *rand.Rand, client *wpd.Client, name string) error {
	log, err := client.Log(ctx, name)
	if err != nil {
		return err
	}
	var next wpd.LSN
	for e, err := range log.Read(ctx, wpd.Earliest, wpd.AllowIncomplete()) {
		if err != nil {
			return fmt.Errorf("%w: %w", errMidway, err)
		}
		if next != 0 && e.LSN != next {
			return fmt.Errorf("LSN %d comes where %d should", e.LSN, next)
		}
		if err := w.ledger.Saw(name, e); err != nil {
			return err
		}
		if name == expiring {
			w.retention.saw(e)
		}
		if next == 0 && rnd.IntN(3) == 0 {
			sleepUpTo(ctx, rnd, faultSpan)
		}
		next = e.LSN + 1
	}
	return nil
}

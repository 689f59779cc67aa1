package readcmd

import (
	"context"
	"errors"
	"fmt"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/notice"
	"github.com/wpd-io/wpd/internal/tools/topicio"
)

var (
	errCutShort        = errors.New("an open transaction has ended the read early")
	errUnconfirmedTail = errors.New("this read may lack acknowledged records")
	errMissedDeletions = errors.New("this read may have missed deletions")
)

// refuseIncomplete returns the error of a strict read that lacks entries.
func refuseIncomplete(why error) error {
	return exit.Advise(exit.WithCode(exit.Conflict, why), "--strict=false accepts an incomplete read")
}

// failIfStrict is for an early end that the command finds out by itself. A strict wpd.Reader fails at once.
func (o *readOutput) failIfStrict(err error) {
	if o.options.StrictEnd {
		o.incomplete = refuseIncomplete(err)
	}
}

// reportIncomplete makes a strict read fail at its end, and warns in any other.
func (o *readOutput) reportIncomplete(why error) {
	if o.options.Strict {
		o.incomplete = refuseIncomplete(why)
		return
	}
	o.progress.Clear()
	fmt.Fprintln(o.streams.Err, "warning:", why)
}

// catchUp makes the node confirm the tails of logs before a read with WarnsIfStale, and warns if it cannot.
// The default level would do the same, but also wait for open transactions.
func (s *RunOptions) catchUp(ctx context.Context, logs ...*wpd.Log) {
	if !s.WarnsIfStale {
		return
	}
	err := topicio.Each(ctx, len(logs), func(ctx context.Context, i int) error {
		ctx, cancel := context.WithTimeout(ctx, cmdline.StallNoticeAfter)
		defer cancel()
		_, err := logs[i].Tail(ctx)
		return err
	})
	// The read meets any other error itself.
	if unconfirmed := errors.Is(err, wpd.ErrUnavailable) || errors.Is(err, context.DeadlineExceeded); unconfirmed && ctx.Err() == nil {
		fmt.Fprintln(s.Streams.Err, "warning: this read may lack acknowledged entries: the writer node or the leader does not answer; wpd status says why")
	}
}

// readerWarns is for wpd.OnWarning.
func (o *readOutput) readerWarns(warning error) {
	if missed, ok := errors.AsType[*wpd.MissedDeletionsError](warning); ok {
		o.missedDeletions(missed.Tombstone)
	}
	replaced := o.options.Backward && errs.Has[*wpd.ReplacedValuesError](warning)
	if replaced || errs.Has[*wpd.UnconfirmedTailError](warning) {
		o.progress.Clear()
		fmt.Fprintln(o.streams.Err, "warning:", warning)
	}
	o.held = errs.Has[*wpd.OpenTransactionError](warning)
}

// noteTransaction names the transaction that has ended a read. It may be over by now.
func (o *readOutput) noteTransaction(ctx context.Context, log *wpd.Log, next wpd.LSN) {
	ctx, cancel := context.WithTimeout(ctx, cmdline.WriterPatience)
	defer cancel()
	if tail, err := log.Tail(ctx, wpd.AllowStale()); err == nil && tail > next {
		notice.OpenTransaction(o.streams.Err, log.Name(), next, tail)
	} else {
		fmt.Fprintln(o.streams.Err, "note:", &wpd.OpenTransactionError{LSN: next})
	}
}

func (o *readOutput) missedDeletions(tombstone wpd.LSN) {
	o.reportIncomplete(fmt.Errorf("%w: tombstones up to LSN %d have expired; to build a table, read from the earliest entry within the log's --tombstone-age",
		errMissedDeletions, tombstone))
}

// warnOfUnconfirmedTails warns if the read has ended at the last uploaded record of a partition.
func (t *nodeTopic) warnOfUnconfirmedTails() {
	var partitions []int
	for _, p := range t.reader.Progress() {
		if p.TailUnconfirmed && p.Next >= p.End {
			partitions = append(partitions, p.Partition)
		}
	}
	if len(partitions) == 0 {
		return
	}
	which := fmt.Sprint("partition ", partitions[0])
	if len(partitions) > 1 {
		which += fmt.Sprintf(" and %d more", len(partitions)-1)
	}
	fmt.Fprintf(t.out.streams.Err, "warning: %v that are only in journals: no writer answers for %s; wpd status says why\n", errUnconfirmedTail, which)
	if !t.out.options.Follow { // a follower gets them later
		t.out.failIfStrict(errUnconfirmedTail)
	}
}

// missedInPartition reports expired tombstones in a topic. An error ends the read.
func (o *readOutput) missedInPartition(partition int, tombstone wpd.LSN) error {
	err := fmt.Errorf("%w: %v", errMissedDeletions, topicio.InPartition(partition, expiredInPartition(tombstone)))
	if o.options.Strict {
		return refuseIncomplete(err)
	}
	o.reportIncomplete(err)
	return nil
}

func expiredInPartition(tombstone wpd.LSN) error {
	return fmt.Errorf("tombstones up to offset %d have expired; to build a table, read from the earliest record within the topic's --tombstone-age", tombstone-1)
}

package readcmd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/notice"
	"github.com/wpd-io/wpd/internal/tools/topicio"
)

// readFromTopic writes the records that q selects from a topic. q must agree with s.
func readFromTopic(ctx context.Context, topic *topicio.Topic, q topicio.Query, s *RunOptions) (err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	t := &nodeTopic{out: newTopicOutput(s), outage: notice.Outage{Streams: s.Streams}, topic: topic, began: time.Now()}
	t.waitsForTransactions = q.Linearizable
	q.MissedDeletions = t.out.missedInPartition
	s.catchUp(ctx, topic.Partitions...)
	if t.reader, err = topicio.NewReader(ctx, topic, q, t); err != nil {
		return adviseOnOffsets(topic, err)
	}
	defer watchReaderOf(s.Streams.Out, cancel)()
	return t.out.run(ctx, t)
}

// nodeTopic is the source of a topic at a node. It is the topicio.Output of its reader.
type nodeTopic struct {
	out    *readOutput
	outage notice.Outage
	topic  *topicio.Topic
	reader *topicio.Reader
	take   func(page) error // set by read

	began time.Time // a later cleaning has overtaken the read

	waitsForTransactions bool
}

// Encode implements topicio.Output.
func (t *nodeTopic) Encode(dst *bytes.Buffer, partition int, e wpd.Entry) error {
	return t.out.encodeRecord(dst, partition, e)
}

// Records implements topicio.Output.
func (t *nodeTopic) Records(b []byte, n int) error {
	if n == 0 {
		t.out.counts = t.reader.Counts()
	}
	return t.take(page{encoded: b, records: n})
}

// Lost implements topicio.Output.
func (t *nodeTopic) Lost(err error) error { return t.take(page{loss: err}) }

// Unavailable implements topicio.Output.
func (t *nodeTopic) Unavailable(err error) { t.outage.Unavailable(err) }

func (t *nodeTopic) read(ctx context.Context, take func(page) error) error {
	t.take = take
	err := t.merge(ctx)
	if err == nil && t.out.options.Follow {
		err = t.follow(ctx)
	}
	t.out.counts, t.out.warnings = t.reader.Counts(), t.reader.Warnings()
	return causeIfDone(ctx, err)
}

// merge reads the records that the topic had at the start, and says what they may lack.
func (t *nodeTopic) merge(ctx context.Context) error {
	if t.out.options.Linearizable { // that wait has no limit
		t.noteTransactions()
	}
	if err := t.reader.Merge(ctx); err != nil {
		return err
	}
	if err := t.out.w.Flush(); err != nil {
		return err
	}
	t.out.progress.Clear()
	if !t.waitsForTransactions {
		t.noteTransactions()
	}
	t.warnOfUnconfirmedTails()
	return nil
}

// follow reads records as they arrive.
func (t *nodeTopic) follow(ctx context.Context) error {
	err := t.reader.Follow(ctx, func() error {
		t.out.warnings = t.reader.Warnings()
		return t.take(page{caughtUp: true, mayWait: true})
	})
	if errors.Is(err, wpd.ErrLogClosed) {
		return t.out.closed()
	}
	return err
}

// noteTransactions names the partitions in which the read has got to, or will wait for, an open transaction.
func (t *nodeTopic) noteTransactions() {
	var held []string
	for _, p := range t.reader.Progress() {
		if at := max(p.Stable, p.Start); at < p.Tail && (p.Next >= at || t.out.options.Linearizable) {
			held = append(held, heldAt(p.Partition, at, p.Tail))
		}
	}
	t.out.noteHeld(held)
}

func (t *nodeTopic) checkEnd(context.Context) error {
	inside, overtaken := false, false
	for _, p := range t.reader.Progress() {
		if p.Cleaning.To > p.Next {
			inside = true
			overtaken = overtaken || p.Cleaning.Time.After(t.began)
		}
	}
	if !inside || !t.out.bounded() {
		return nil
	}
	return t.out.endedInCleanedPart(overtaken)
}

func (t *nodeTopic) stopped(err error) error {
	said := t.out.done()
	if large, ok := errors.AsType[*wpd.LargeValueError](err); ok {
		fmt.Fprintln(t.out.streams.Err, said)
		return t.adviseOnValue(large.LSN, err)
	}
	// Offsets can't replace a start that has not come yet, and stand for other records after a restore.
	offsetsHold := !errors.Is(err, wpd.ErrNotFound) && !t.out.options.From.Time.After(time.Now()) && !errs.Has[*wpd.BeyondTailError](err)
	if offsetsHold && !errors.Is(err, errMissedDeletions) {
		said += "; to go on: " + resumeOffsets(t.reader.Progress())
	}
	fmt.Fprintln(t.out.streams.Err, said)
	return t.out.partial(adviseOnOffsets(t.topic, err))
}

// adviseOnValue says how to get the large value that has ended the read, and how to go on after it.
func (t *nodeTopic) adviseOnValue(lsn wpd.LSN, err error) error {
	in, ok := errors.AsType[*topicio.PartitionError](err)
	if !ok {
		return err
	}
	name, _ := fsm.SplitPartition(t.topic.Info.Name)
	all := t.reader.Progress()
	for i := range all {
		if all[i].Partition == in.Partition {
			all[i].Next = lsn + 1
		}
	}
	return exit.Advise(err, fmt.Sprintf("wpd read %s --from %d --limit 1 --format raw writes the value; to go on after it: %s",
		fsm.PartitionName(name, in.Partition), lsn, resumeOffsets(all)))
}

// adviseOnOffsets replaces the advice that is about a log and its LSNs.
func adviseOnOffsets(t *topicio.Topic, err error) error {
	beyond, isBeyond := errors.AsType[*wpd.BeyondTailError](err)
	if isBeyond && beyond.Restored {
		return exit.Advise(exit.WithCode(exit.DataLoss, err), "any partition may give its offsets out again; read on with --from and a time before the restore")
	}
	switch {
	case isBeyond, errs.Has[*wpd.TrimmedError](err):
		return exit.Advise(err, "wpd topic show "+t.Name+" lists the offsets that --from can have in each partition")
	case errors.Is(err, wpd.ErrNotFound):
		return exit.Advise(err, "wpd topic list shows what is there; a new topic of the same name starts at offset 0")
	}
	return err
}

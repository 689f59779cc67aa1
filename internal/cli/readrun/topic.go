package readrun

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/notice"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/frontend/jsonlines"
	"github.com/wpd-io/wpd/internal/tools/topicio"
)

// FromTopic writes the records that q selects from a topic. q must agree with s.
func FromTopic(ctx context.Context, t *topicio.Topic, q topicio.Query, s *Options) (err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	out := &topicOutput{readOutput: newReadOutput(s), outage: notice.Outage{Streams: s.Streams}, topic: t}
	out.noun = output.Records
	q.MissedDeletions = out.missedInPartition
	began := time.Now()
	if out.reader, err = topicio.NewReader(ctx, t, q, out); err != nil {
		return adviseOnOffsets(t, err)
	}
	defer watchReaderOf(s.Streams.Out, cancel)()
	resumes := s.From.Kind == cmdline.PlaceLSN || q.FromEach != nil
	err = causeIfDone(ctx, out.copy(ctx, resumes))
	if err == nil {
		err = out.checkBounds(began)
	}
	return out.conclude("topic "+s.Name, err, out.stopped)
}

// topicOutput is the readOutput of a topic. It implements topicio.Output.
type topicOutput struct {
	*readOutput
	outage notice.Outage
	topic  *topicio.Topic
	reader *topicio.Reader
}

// Encode implements topicio.Output.
func (o *topicOutput) Encode(dst *bytes.Buffer, partition int, e wpd.Entry) error {
	switch s := o.options; s.Format {
	case "lines":
		if s.Separator != "" {
			dst.Write(s.Separator.AppendKey(dst.AvailableBuffer(), e))
		}
		dst.Write(e.Data)
		return dst.WriteByte('\n')
	case "json":
		return jsonlines.NewEncoder(dst).Encode(jsonlines.RecordOf(topicio.RecordOf(partition, e), e.Time))
	case "yaml":
		return output.YAML(dst, jsonlines.RecordOf(topicio.RecordOf(partition, e), e.Time))
	case "length":
		dst.Write(binary.BigEndian.AppendUint32(dst.AvailableBuffer(), uint32(len(e.Data))))
	}
	dst.Write(e.Data)
	return nil
}

// Records implements topicio.Output.
func (o *topicOutput) Records(b []byte, n int) error {
	if _, err := o.w.Write(b); err != nil {
		return err
	}
	o.count += uint64(n)
	o.bytes += int64(len(b))
	if n == 0 {
		o.counts = o.reader.Counts()
		o.sayProgress()
	}
	return nil
}

// Unavailable implements topicio.Output.
func (o *topicOutput) Unavailable(err error) { o.outage.Unavailable(err) }

// Lost implements topicio.Output.
func (o *topicOutput) Lost(err error) error { return o.lost(err) }

// copy writes all that the reader gives. resumes says that the user may have the earlier records.
func (o *topicOutput) copy(ctx context.Context, resumes bool) error {
	r, began := o.reader, time.Now()
	defer func() { o.counts, o.warnings = r.Counts(), r.Warnings() }()
	if o.options.Linearizable { // Merge will wait
		o.noteTransactions()
	}
	if err := r.Merge(ctx); err != nil {
		return err
	}
	if err := o.w.Flush(); err != nil {
		return err
	}
	o.progress.Clear()
	if !o.options.Linearizable {
		o.noteTransactions()
	}
	o.warnOfUnconfirmedTails()
	o.noteDeletions(ctx, began, resumes)
	if !o.options.Follow {
		return nil
	}
	err := r.Follow(ctx, func() error {
		o.warnings = r.Warnings()
		o.warn()
		return o.w.Flush()
	})
	if errors.Is(err, wpd.ErrLogClosed) {
		return o.closed()
	}
	return err
}

// noteTransactions names the partitions in which the read has got to, or will wait for, an open transaction.
func (o *topicOutput) noteTransactions() {
	var held []string
	for _, p := range o.reader.Progress() {
		if at := max(p.Stable, p.Start); at < p.Tail && (p.Next >= at || o.options.Linearizable) {
			held = append(held, fmt.Sprintf("partition %d at offset %d of %d", p.Partition, at-1, p.Tail-1))
		}
	}
	o.noteHeld(held)
}

// noteHeld is noteTransactions, given the places.
func (o *topicOutput) noteHeld(held []string) {
	if len(held) > 8 {
		held = append(held[:7], fmt.Sprintf("and %d more", len(held)-7))
	}
	if held != nil {
		fmt.Fprintf(o.streams.Err, "note: an open transaction holds back the read of %s; see wpd transaction list --open\n", strings.Join(held, ", "))
		if !o.options.Linearizable && !o.options.Follow && !o.limited() {
			o.failIfStrict(errCutShort)
		}
	}
}

// noteDeletions is checkDeletions for all partitions.
func (o *topicOutput) noteDeletions(ctx context.Context, began time.Time, resumes bool) {
	if info := o.topic.Info; !info.Config.Compaction.Enabled && info.Cleaning.Time.IsZero() {
		return
	}
	all := o.reader.Progress()
	err := topicio.Each(ctx, len(all), func(ctx context.Context, i int) error {
		p := all[i]
		if p.Next == p.Start || p.Deletions.Described {
			return nil
		}
		info, err := o.topic.Partitions[p.Partition].Info(ctx)
		if err == nil && (deletionCheck{from: p.Start, began: began, resumes: resumes}).missed(info) {
			err = expiredInPartition(info.Cleaning.DroppedTombstone)
		}
		return topicio.InPartition(p.Partition, err)
	})
	if err != nil {
		fmt.Fprintf(o.streams.Err, "warning: this read may have missed deletions: %v\n", err)
		o.failIfStrict(errMissedDeletions)
	}
}

// stopped tells how far a read got that err ended.
func (o *topicOutput) stopped(err error) error {
	var offsets []string
	for _, p := range o.reader.Progress() {
		offsets = append(offsets, fmt.Sprintf("%d=%d", p.Partition, p.Next-1))
	}
	said := o.done()
	// Offsets can't replace a start that has not come yet, and stand for other records after a restore.
	if !errors.Is(err, wpd.ErrNotFound) && !o.options.From.Time.After(time.Now()) && !errs.Has[*wpd.BeyondTailError](err) {
		said += "; to go on: --from " + strings.Join(offsets, ",")
	}
	fmt.Fprintln(o.streams.Err, said)
	return o.partial(adviseOnOffsets(o.topic, err))
}

// partial is readOutput.partly for a topic.
func (o *topicOutput) partial(err error) error {
	if code, _ := exit.Classify(err); code == exit.Unavailable && o.count > 0 {
		return exit.Advise(exit.WithCode(exit.Unknown, &partialReadError{o.noun(o.count), err}), "the --from above goes on behind them")
	}
	return err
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

package appendcmd

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/tools/topicio"
)

// topicAckJSON tells of acknowledged records with consecutive offsets.
type topicAckJSON struct {
	Partition   int   `json:"partition"`
	FirstOffset int64 `json:"first_offset"`
	Count       int64 `json:"count"`
}

// collect waits for the outcomes. Once ctx has ended, those that have not come count as unknown.
func (a *topicAppending) collect(ctx context.Context) {
	defer a.endItem(false) // the rest of its records were not sent
	prints := a.Streams.WantsObjects()
	for sent := range a.sent {
		var acks []*topicAckJSON
		newest := make(map[int]*topicAckJSON)
		for _, r := range sent {
			offset, ok := a.await(ctx, r)
			if !ok || !prints {
				continue
			}
			if k := newest[r.partition]; k == nil || k.FirstOffset < 0 || k.FirstOffset+k.Count != offset {
				newest[r.partition] = &topicAckJSON{Partition: r.partition, FirstOffset: offset}
				acks = append(acks, newest[r.partition])
			}
			newest[r.partition].Count++
		}
		for _, k := range acks {
			if err := a.Streams.Object(k); err != nil {
				a.tally.fail(err)
				a.stop(err)
			}
		}
	}
}

// await notes the outcome of a record.
func (a *topicAppending) await(ctx context.Context, r sentRecord) (offset int64, stored bool) {
	lsn, err := r.pending.Wait(ctx)
	if err == nil || errors.Is(err, wpd.ErrStored) {
		err = nil
		a.used[r.partition] = true
	} else {
		err = topicio.InPartition(r.partition, err)
		a.stop(err)
	}
	a.item.number = r.number
	a.item.failed = a.item.failed || err != nil
	a.item.effect = a.item.effect || err == nil || errors.Is(err, wpd.ErrUncertain)
	if !r.more {
		a.endItem(!a.item.failed)
	}
	a.tally.settle(1, int64(r.bytes), 0, err)
	return int64(lsn) - 1, err == nil
}

// endItem lists the current item of the input. One that is stored in part counts as unknown.
func (a *topicAppending) endItem(stored bool) {
	if stored {
		a.stored.add(a.previous, a.item.number)
	} else if a.item.effect {
		a.unknown.add(a.previous, a.item.number)
	}
	a.previous = a.item.number
	a.item = itemOutcome{}
}

// tell sums up on stderr. Partitions fail apart, so after an error the stored part of the input may have gaps.
func (a *topicAppending) tell(err error) {
	c := a.tally.snapshot()
	w := a.Streams.Err
	said := "appended " + output.Records(c.stored)
	if c.stored > 0 {
		said += fmt.Sprintf(" to %s, %s in %s", output.Plural(len(a.used), "partition"), output.Size(c.bytes), output.Duration(time.Since(a.start)))
	}
	if err != nil || !a.Streams.WantsObjects() {
		fmt.Fprintln(w, said)
	}
	if err == nil || c.stored+c.unknown == 0 {
		return
	}
	noun := inputNoun(a.Format)
	state := "stored"
	if errs.Has[*wpd.DataLossError](err) || errors.Is(err, wpd.ErrDeleted) {
		state = "acknowledged, but no longer all there"
	}
	if len(a.stored) > 0 {
		fmt.Fprintf(w, "%s: %s %v\n", state, noun, a.stored)
	}
	if len(a.unknown) > 0 {
		fmt.Fprintf(w, "may or may not be stored: %s %v\n", noun, a.unknown)
	}
	fmt.Fprintln(w, "the rest of the input is not stored")
}

// numberRanges are ascending ranges of numbers in the input, each with its first and last.
type numberRanges [][2]uint64

// add adds the number of a record. previous is that of the record before it, as blank lines may lie between.
func (r *numberRanges) add(previous, n uint64) {
	if last := len(*r) - 1; last >= 0 && (*r)[last][1] == previous {
		(*r)[last][1] = n
	} else {
		*r = append(*r, [2]uint64{n, n})
	}
}

func (r numberRanges) String() string {
	texts := make([]string, len(r))
	for i, x := range r {
		texts[i] = fmt.Sprint(x[0])
		if x[1] > x[0] {
			texts[i] += fmt.Sprint("-", x[1])
		}
	}
	return strings.Join(texts, ",")
}

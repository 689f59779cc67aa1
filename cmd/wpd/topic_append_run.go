package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/errs"
	"github.com/wpd-io/wpd/internal/topics"
	"github.com/wpd-io/wpd/internal/topics/topicio"
)

// chunksInFlight bounds the input whose outcome is open, and so the list of lines after a failure.
const chunksInFlight = 128

// topicAppending is an appending with an anonymous writer for each partition. Those fence no other producer.
type topicAppending struct {
	*appending
	outageNotice
	flags *topicAppendCommand
	opts  []wpd.WriterOption
	sent  chan []sentRecord // in the order of the input

	mu     sync.Mutex
	warned []string

	// Owned by handOver.
	topic       *topicio.Topic
	refreshed   time.Time
	partitioner topicio.Partitioner
	writers     [topics.PartitionsMax]*wpd.Writer // each is opened for its first record
	producer    *topicio.Producer
	search      keySearch
	order       keyOrder
	unpublished []sentRecord // not yet in sent

	// Owned by collect.
	stored, unknown numberRanges
	previous        uint64 // the number of the last record with an outcome
	item            itemOutcome
	used            map[int]bool // the partitions that have stored something
}

type sentRecord struct {
	pending interface {
		Wait(context.Context) (wpd.LSN, error)
	}
	number           uint64
	partition, bytes int
	more             bool // the same item of the input goes to a further partition
}

// itemOutcome joins the outcomes of the records that one item of the input has become.
type itemOutcome struct {
	number uint64
	failed bool // a record is not known to be stored
	effect bool // a record is stored, or may be
}

func newTopicAppending(cmd *cobra.Command, c *topicAppendCommand, opts []wpd.WriterOption) *topicAppending {
	a := &topicAppending{
		appending: newAppending(cmd, &c.appendCommand, nil), outageNotice: outageNotice{to: cmd}, flags: c, opts: opts,
		sent: make(chan []sentRecord, chunksInFlight), used: make(map[int]bool),
		refreshed: time.Now(), partitioner: topicio.Partitioner{Hash: c.hash, Sticky: rand.IntN(1 << 30)},
		search: keySearch{deleting: make(map[string]bool)}, order: newKeyOrder(),
	}
	a.ofTopic = true
	return a
}

func (a *topicAppending) warnOnce(text string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !slices.Contains(a.warned, text) {
		a.warned = append(a.warned, text)
		fmt.Fprintln(a.cmd.ErrOrStderr(), "warning:", text)
	}
}

func (a *topicAppending) run(ctx context.Context, f *feeder) error {
	err := a.drive(ctx, func(feeding, waiting context.Context) error {
		defer close(a.sent)
		return a.handOver(feeding, waiting, f)
	}, a.collect)
	a.tell(err)
	return a.partly(err)
}

func (a *topicAppending) handOver(ctx, waiting context.Context, f *feeder) error {
	for ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case c, ok := <-f.chunks:
			if !ok {
				return a.inputEnded(f)
			}
			a.refresh(ctx)
			if err := a.searchKeys(ctx, c); err != nil {
				return err
			}
			wrong := a.route(c)
			if err := a.openWriters(ctx, c.partitions); err != nil {
				return err
			} else if err := cmp.Or(a.send(ctx, waiting, c), wrong); err != nil {
				return err
			}
			f.done(c)
		}
	}
	return context.Cause(ctx)
}

// refresh notices added partitions, so that a long append sends a key where Kafka's producers do.
func (a *topicAppending) refresh(ctx context.Context) {
	if time.Since(a.refreshed) < topicio.RefreshEvery {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, topicio.RefreshEvery)
	defer cancel()
	// After an error the known partitions stay in use. Their writers report an outage or a deletion.
	_ = a.countPartitions(ctx)
}

func (a *topicAppending) countPartitions(ctx context.Context) error {
	known := len(a.topic.Partitions)
	err := a.topic.Refresh(ctx)
	a.refreshed = time.Now()
	if len(a.topic.Partitions) > known {
		a.search.index = nil
		a.search.updated = time.Time{}
		a.warnOnce(fmt.Sprintf("the topic now has %d partitions, so a key may go to another partition than before", len(a.topic.Partitions)))
	}
	return err
}

// route replaces the partitions that the input names by those that the records go to. After an error,
// c.partitions ends before the wrong record.
func (a *topicAppending) route(c *chunk) error {
	for i, e := range c.entries {
		switch named := c.partitions[i]; {
		case a.flags.partition >= 0:
			c.partitions[i] = a.flags.partition
		case a.flags.keepPartitions:
			if err := checkPartitions(a.topic, named); err != nil {
				c.partitions = c.partitions[:i]
				return a.at(c.numbers[i], err)
			}
		default:
			key, _ := e.Key()
			if c.partitions[i] = a.partitioner.Choose(key, len(e.Data), len(a.topic.Partitions)); named >= 0 && named != c.partitions[i] {
				a.warnOnce(`some records go to another partition than their "partition" says; --keep-partitions would follow that field`)
			}
		}
	}
	return nil
}

func (a *topicAppending) openWriters(ctx context.Context, partitions []int) error {
	missing := slices.DeleteFunc(slices.Clone(partitions), func(p int) bool { return a.writers[p] != nil })
	slices.Sort(missing)
	missing = slices.Compact(missing)
	return topicio.Each(ctx, len(missing), func(ctx context.Context, i int) (err error) {
		p := missing[i]
		log := a.topic.Partitions[p]
		a.writers[p], err = topicio.Await(ctx, a.patience, a.Unavailable, func() (*wpd.Writer, error) { return log.Writer(ctx, a.opts...) })
		if errs.Has[*wpd.FencedError](err) {
			err = exit.Advise(err, "wpd log release "+log.Name()+" --exclusive lets all writers in")
		}
		return topicio.InPartition(p, err)
	})
}

// send appends the routed records of a chunk, without waiting for their outcomes.
func (a *topicAppending) send(ctx, waiting context.Context, c *chunk) error {
	a.unpublished = make([]sentRecord, 0, len(c.partitions))
	defer a.publish()
	for i, own := range c.partitions {
		if err := a.keepKeyOrder(ctx, c.entries[i], own); err != nil {
			return err
		}
		others, err := a.otherPartitions(ctx, c.entries[i])
		if err != nil {
			return err
		}
		for _, p := range others {
			if err := a.sendTo(ctx, waiting, c, i, p); err != nil {
				return err
			}
		}
		if err := a.sendTo(ctx, waiting, c, i, own); err != nil {
			return err
		}
	}
	return nil
}

// sendTo appends record i of a chunk to a partition. Its own partition must come last.
func (a *topicAppending) sendTo(ctx, waiting context.Context, c *chunk, i, partition int) error {
	r := sentRecord{number: c.numbers[i], partition: partition, bytes: len(c.entries[i].Data), more: partition != c.partitions[i]}
	if c.batches[i] != nil {
		return a.sendBatch(ctx, waiting, r, c.batches[i])
	}
	pending, err := a.submit(ctx, a.writers[partition], c, i)
	if pending != nil {
		r.pending = pending
		a.unpublished = append(a.unpublished, r)
	}
	if len(a.unpublished) == fragment.BatchEntriesMax {
		a.publish()
	}
	return err
}

// publish passes the sent records on to collect. From then on, --patience bounds the wait for them.
func (a *topicAppending) publish() {
	if len(a.unpublished) > 0 {
		a.tally.launchBatch(len(a.unpublished))
		a.sent <- a.unpublished
		a.unpublished = nil
	}
}

// flush waits until all sent records are stored.
func (a *topicAppending) flush(ctx context.Context) error {
	a.publish()
	for p, w := range a.writers[:len(a.topic.Partitions)] {
		if w == nil {
			continue
		}
		if err := w.Flush(ctx); err != nil {
			return cmp.Or(context.Cause(ctx), topicio.InPartition(p, err))
		}
	}
	return context.Cause(ctx)
}

// topicAckJSON tells of acknowledged records with consecutive offsets.
type topicAckJSON struct {
	Partition   int   `json:"partition"`
	FirstOffset int64 `json:"first_offset"`
	Count       int64 `json:"count"`
}

// collect waits for the outcomes. Once ctx has ended, those that have not come count as unknown.
func (a *topicAppending) collect(ctx context.Context) {
	defer a.endItem(false) // the rest of its records were not sent
	prints := output.WantsObjects(a.cmd)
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
			if err := output.Object(a.cmd, k); err != nil {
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
		err, a.used[r.partition] = nil, true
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
	c, w := a.tally.snapshot(), a.cmd.ErrOrStderr()
	said := "appended " + recordsText(c.stored)
	if c.stored > 0 {
		said += fmt.Sprintf(" to %s, %s in %s", output.Plural(len(a.used), "partition"), output.Size(c.bytes), output.Duration(time.Since(a.start)))
	}
	if err != nil || !output.WantsObjects(a.cmd) {
		fmt.Fprintln(w, said)
	}
	if err == nil || c.stored+c.unknown == 0 {
		return
	}
	noun, state := inputNoun(a.format), "stored"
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
		if texts[i] = fmt.Sprint(x[0]); x[1] > x[0] {
			texts[i] += fmt.Sprint("-", x[1])
		}
	}
	return strings.Join(texts, ",")
}

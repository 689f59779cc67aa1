package appendcmd

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/lookup"
	"github.com/wpd-io/wpd/internal/cli/notice"
	"github.com/wpd-io/wpd/internal/tools/topicio"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/wal/topics"
)

// chunksInFlight bounds the input whose outcome is open, and so the list of lines after a failure.
const chunksInFlight = 128

var errNoAnswer = fmt.Errorf("%w: no answer within --patience", wpd.ErrUnavailable)

// topicAppending is an appending with an anonymous writer for each partition. Those fence no other producer.
type topicAppending struct {
	*appending
	outage  notice.Outage
	options *topicOptions
	sent    chan []sentRecord // in the order of the input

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

// topicOptions are the runOptions for a topic.
type topicOptions struct {
	runOptions
	Config         topics.Config // the topic's
	Partition      int           // for all records; -1: any
	KeepPartitions bool          // each record names its partition
	Hash           topicio.Hash  // otherwise, this chooses the partition of a key
	SearchKeys     bool          // a tombstone also goes to the other partitions that hold its key
	FormatGiven    bool          // the user has chosen the format, so it is not questioned
	Compress       string        // none, s2 or zstd: the same as in the writer's options
}

// appendToTopic is appendToLog for the records of a topic. Those that are too large for an entry go through admin.
func appendToTopic(ctx context.Context, topic *topicio.Topic, admin *client.Admin, in io.Reader, disconnect func() error, o topicOptions) (err error) {
	a := &topicAppending{
		appending:   newAppending(o.runOptions),
		outage:      notice.Outage{Streams: o.Streams},
		options:     &o,
		sent:        make(chan []sentRecord, chunksInFlight),
		topic:       topic,
		refreshed:   time.Now(),
		partitioner: topicio.Partitioner{Hash: o.Hash, Sticky: rand.IntN(1 << 30)},
		producer:    topicio.NewProducer(admin, topic),
		search:      keySearch{deleting: make(map[string]bool)},
		order:       newKeyOrder(),
		used:        make(map[int]bool),
	}
	a.ofTopic = true
	defer func() { err = a.disconnect(disconnect, err) }()
	// The decoder adds the headers and keys itself, because it checks the size of the whole record.
	f := startFeeder(in, nil, keySource{}, func(r io.Reader) decoder { return newRecordDecoder(r, &o, a.warnOnce) })
	defer f.close()
	return a.run(ctx, f)
}

func (a *topicAppending) warnOnce(text string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !slices.Contains(a.warned, text) {
		a.warned = append(a.warned, text)
		fmt.Fprintln(a.Streams.Err, "warning:", text)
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
			}
			if err := cmp.Or(a.send(ctx, waiting, c), wrong); err != nil {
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
		case a.options.Partition >= 0:
			c.partitions[i] = a.options.Partition
		case a.options.KeepPartitions:
			if err := lookup.CheckPartitions(a.topic, named); err != nil {
				c.partitions = c.partitions[:i]
				return a.at(c.numbers[i], err)
			}
		default:
			key, _ := e.Key()
			chosen := a.partitioner.Choose(key, len(e.Data), len(a.topic.Partitions))
			c.partitions[i] = chosen
			if named >= 0 && named != chosen {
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
		a.writers[p], err = topicio.Await(ctx, a.Patience, a.outage.Unavailable, func() (*wpd.Writer, error) { return a.awaitWriter(ctx, log) })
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

package topicio

import (
	"bytes"
	"cmp"
	"container/heap"
	"context"
	"math"
	"sort"
	"sync"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/readopts"
)

// Query says what to read.
type Query struct {
	Partitions []int                // nil: all, also those that are added while the reader follows
	From       wpd.Position         // in each partition
	FromEach   map[int]wpd.Position // replaces From for some partitions
	Since      time.Time            // unless zero, it replaces From
	To         wpd.LSN              // in each partition; 0: no end
	Until      time.Time
	Limit      uint64 // of all partitions together; 0: none
	Where      string

	CountOnly, Follow, Linearizable bool

	// MissedDeletions, unless nil, is told that tombstones up to an LSN have expired before the
	// reader got to them. An error ends the read.
	MissedDeletions func(partition int, tombstone wpd.LSN) error

	// BufferBytes is the memory for records that are read ahead; 0: 128 MiB.
	BufferBytes int
}

// Output takes what a Reader reads. Encode and Unavailable are called concurrently.
type Output interface {
	// Encode adds a record to dst. Records wait for their turn in this form, which keeps no batch in memory.
	Encode(dst *bytes.Buffer, partition int, e wpd.Entry) error
	// Records takes the next n encoded records, and must not keep b. n is 0 if only a filter has advanced.
	Records(b []byte, n int) error
	// Lost reports records that the reader skips because they are damaged.
	Lost(err error) error
	// Unavailable reports that the reader waits for the cluster.
	Unavailable(err error)
}

// Progress says how far a partition was read.
type Progress struct {
	Partition   int
	Start, Next wpd.LSN
	// End is where Merge ends. Stable is below Tail if a transaction was open there.
	End, Stable, Tail wpd.LSN
	// Cleaning is as of the moment when the read got to its end; zero if no record can be missing.
	Cleaning wpd.CleaningInfo
	// Deletions is as of the last page that was written.
	Deletions readopts.Deletions
}

// Reader reads the partitions of a topic as one sequence. Not safe for concurrent use.
//
// An open stream may buffer several MiB, which is too much for 1,024 partitions. So with many partitions,
// each stream asks only for as many records as fit into its partition's share of the buffer.
type Reader struct {
	topic      *Topic
	q          Query
	out        Output
	partitions []*partition
	left       uint64 // until the limit
	stats      filterStats
	tasks      sync.WaitGroup
}

type partition struct {
	Progress
	log         *wpd.Log
	incarnation uint64             // of the cluster that its positions belong to
	fetched     uint64             // records, also those that do not match
	tracked     readopts.Deletions // by its readers, which are ahead of Progress

	stream *wpd.Reader // unless nil, it gives all further pages
	page   *page       // being written
	spare  *page       // written, and kept for its memory
	ahead  chan *page  // gets the next page; nil: that is not asked for yet
	time   int64       // no record that is left was appended earlier
}

func (p *partition) reader(ctx context.Context, from wpd.Position, opts ...wpd.ReadOption) (*wpd.Reader, error) {
	opts = append(opts, readopts.WithDeletions(&p.tracked), readopts.WithIncarnation(&p.incarnation))
	opts = append(opts, wpd.OnWarning(func(error) {})) // Progress has both kinds
	return p.log.Reader(ctx, from, opts...)
}

func (p *partition) release() {
	if p.stream != nil {
		_ = p.stream.Close() // it only frees
	}
	p.stream = nil
	p.page = nil
	p.spare = nil
	p.ahead = nil
}

// NewReader finds where each partition starts and ends. q.Partitions must exist.
func NewReader(ctx context.Context, t *Topic, q Query, out Output) (*Reader, error) {
	r := &Reader{topic: t, q: q, out: out, left: cmp.Or(q.Limit, math.MaxUint64)}
	if !q.Since.IsZero() {
		r.q.From = wpd.At(q.Since)
	}
	for _, n := range q.Partitions {
		r.add(n)
	}
	for q.Partitions == nil && len(r.partitions) < len(t.Partitions) {
		r.add(len(r.partitions))
	}
	return r, Each(ctx, len(r.partitions), func(ctx context.Context, i int) error {
		return InPartition(r.partitions[i].Partition, r.locate(ctx, r.partitions[i]))
	})
}

func (r *Reader) add(n int) *partition {
	p := &partition{Progress: Progress{Partition: n, Start: 1, Next: 1}, log: r.topic.Partitions[n], page: &page{}}
	r.partitions = append(r.partitions, p)
	return p
}

func (r *Reader) level() []wpd.ReadOption {
	if r.q.Linearizable {
		return []wpd.ReadOption{wpd.Linearizable()}
	}
	return nil
}

func (r *Reader) locate(ctx context.Context, p *partition) error {
	from, ok := r.q.FromEach[p.Partition]
	if !ok {
		from = r.q.From
	}
	empty, err := p.reader(ctx, from, append(r.level(), wpd.To(1))...)
	if err != nil {
		return err
	}
	defer empty.Close() //nolint:errcheck // it only frees
	p.Start, p.Next = empty.Position(), empty.Position()
	return r.findEnd(ctx, p)
}

func (r *Reader) findEnd(ctx context.Context, p *partition) (err error) {
	if p.Tail, err = p.log.Tail(ctx, r.level()...); err != nil {
		return err
	}
	p.Tail = min(p.Tail, cmp.Or(r.q.To, p.Tail))
	p.Stable, err = p.log.Stable(ctx)
	p.End = p.Tail
	if !r.q.Linearizable { // only a linearizable read waits for open transactions
		p.End = min(p.Stable, p.Tail)
	}
	return err
}

// Progress has an element for each partition that is read.
func (r *Reader) Progress() []Progress {
	all := make([]Progress, len(r.partitions))
	for i, p := range r.partitions {
		all[i] = p.Progress
	}
	return all
}

// Merge writes the records that the topic had when the reader was made, and later ones in a partition
// where a cleaning overtakes it. Their order is by append time, then partition, then offset.
// Errors: *PartitionError, and those of the Output.
func (r *Reader) Merge(ctx context.Context) error {
	defer func() {
		r.tasks.Wait()
		for _, p := range r.partitions {
			p.release()
		}
	}()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	m := &merge{Reader: r, streams: make(chan struct{}, streamsMax)}
	for _, p := range r.partitions {
		p.page.next = p.Next
		if p.Next < p.End {
			heap.Push(&m.queue, p)
		}
	}
	for _, p := range m.queue {
		m.ask(ctx, p)
	}
	for len(m.queue) > 0 && r.left > 0 {
		if err := cmp.Or(ctx.Err(), m.step(ctx)); err != nil {
			return err
		}
	}
	return nil
}

// merge is one call of Merge.
type merge struct {
	*Reader
	queue   queue
	streams chan struct{} // a semaphore
}

// step advances the partition that is first in the order.
func (m *merge) step(ctx context.Context) error {
	p := m.queue[0]
	g := p.page
	if g.written < len(g.marks) {
		rest := g.marks[g.written:]
		due := sort.Search(len(rest), func(i int) bool { return rest[i].time > p.time })
		if err := m.write(p, g, due); err != nil {
			return err
		}
		m.requeue(p)
		return nil
	}
	if err := m.finish(p, g); err != nil {
		return err
	}
	switch {
	case !g.last:
		m.turnPage(ctx, p)
		m.requeue(p)
	case m.overtaken(p):
		return m.extend(ctx, p)
	default:
		p.release()
		heap.Pop(&m.queue)
	}
	return nil
}

// requeue moves the first partition to the place of its next record, if its page has one.
func (m *merge) requeue(p *partition) {
	if g := p.page; g.written < len(g.marks) {
		p.time = g.marks[g.written].time
		heap.Fix(&m.queue, 0)
	}
}

// turnPage waits for the next page of a partition, and asks for the one after it.
func (m *merge) turnPage(ctx context.Context, p *partition) {
	if p.ahead == nil {
		m.ask(ctx, p)
	}
	if p.page.data.Cap() <= 2*m.share(len(m.queue)) {
		p.spare = p.page
	}
	p.page = <-p.ahead
	p.ahead = nil
	m.count(p, p.page)
	if g := p.page; !g.last && !g.inBatch && uint64(len(g.marks)) < m.left {
		m.ask(ctx, p)
	}
}

// ask starts to fetch the page after the current one.
func (m *merge) ask(ctx context.Context, p *partition) {
	x := span{from: p.page.next, bytes: m.share(len(m.queue)), recordBytes: p.page.recordBytes, left: m.left}
	fetch := m.fetch
	worthAStream := x.bytes >= streamBytes && m.left > smallLimit
	if worthAStream || p.stream != nil {
		fetch = m.fetchOn
	} else if p.page.inBatch {
		// Small pages would fetch a large batch many times. It is this partition's turn, so all the
		// records of that append time are written at once.
		x.bytes = batchPageBytes
		x.until = time.UnixMicro(p.time + 1)
	}
	g := p.spare.reuse()
	p.spare = nil
	ahead := make(chan *page, 1)
	p.ahead = ahead
	m.tasks.Go(func() {
		m.streams <- struct{}{}
		fetch(ctx, p, x, g)
		m.askCleaning(ctx, p, g)
		<-m.streams
		ahead <- g
	})
}

// write writes the next n records of a page, as far as the limit allows.
func (r *Reader) write(p *partition, g *page, n int) error {
	if err := r.checkDeletions(p, g); err != nil {
		return err
	}
	n = int(min(uint64(n), r.left))
	if n == 0 {
		return nil
	}
	start := 0
	if g.written > 0 {
		start = g.marks[g.written-1].end
	}
	last := g.marks[g.written+n-1]
	if err := r.out.Records(g.data.Bytes()[start:last.end], n); err != nil {
		return err
	}
	g.written += n
	r.left -= uint64(n)
	p.Next = last.lsn + 1
	return nil
}

// checkDeletions reports the tombstones that have expired ahead of a page.
func (r *Reader) checkDeletions(p *partition, g *page) error {
	if !g.deletions.Described {
		return nil
	}
	risen := g.deletions.Missed > p.Deletions.Missed
	p.Deletions = g.deletions
	if !risen || r.q.MissedDeletions == nil {
		return nil
	}
	return r.q.MissedDeletions(p.Partition, g.deletions.Missed)
}

// finish handles what comes after the records of a page.
func (r *Reader) finish(p *partition, g *page) error {
	if err := r.checkDeletions(p, g); err != nil {
		return err
	}
	p.Cleaning = g.cleaning
	p.Next = max(p.Next, g.next)
	switch {
	case g.err == nil:
		return r.out.Records(nil, 0)
	case g.last:
		return InPartition(p.Partition, g.err)
	}
	return r.out.Lost(InPartition(p.Partition, g.err))
}

// queue is a heap of the partitions that have records left.
type queue []*partition

func (q queue) Len() int      { return len(q) }
func (q queue) Swap(i, j int) { q[i], q[j] = q[j], q[i] }
func (q *queue) Push(p any)   { *q = append(*q, p.(*partition)) }

func (q queue) Less(i, j int) bool {
	return q[i].time < q[j].time || q[i].time == q[j].time && q[i].Partition < q[j].Partition
}

func (q *queue) Pop() any {
	last := (*q)[len(*q)-1]
	*q = (*q)[:len(*q)-1]
	return last
}

package topicio

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"sort"
	"sync"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/wal/api"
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
	// ByDefault weakens Linearizable to the default of package wpd.
	ByDefault bool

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
	// Records takes the next n encoded records, and must not keep b. It is also called with n = 0 at the
	// end of each page, so that the Output can report progress even while a filter matches nothing.
	Records(b []byte, n int) error
	// Lost reports records that the reader skips because they are damaged.
	Lost(err error) error
	// Unavailable reports that the reader waits for the cluster.
	Unavailable(err error)
}

// Progress says how far a partition was read.
type Progress struct {
	Partition int
	Start     wpd.LSN // where the read began
	Next      wpd.LSN // where the read goes on
	// End is where Merge stops: at Tail if the read is linearizable, and otherwise at Stable if that is lower.
	End wpd.LSN
	// Stable is where the first open transaction began when End was set. Without one it is at least Tail.
	Stable wpd.LSN
	// Tail is the log's tail when End was set, or Query.To if that is lower.
	Tail wpd.LSN
	// TailUnconfirmed says that End is only the bucket's, as wpd.UnconfirmedTailError describes.
	TailUnconfirmed bool
	// Cleaning is as of the moment when the read got to its end; zero if no record can be missing.
	Cleaning wpd.CleaningInfo
	// Deletions is as of the last page that was written.
	Deletions api.Deletions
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
	incarnation uint64 // of the cluster that its positions belong to
	history     api.HistoryMark
	fetched     uint64 // records, also those that do not match
	// fetchedDeletions is updated by the partition's streams as they fetch. Progress.Deletions follows it
	// later, when the fetched page is written.
	fetchedDeletions api.Deletions

	stream *wpd.Reader // unless nil, it gives all further pages
	page   *page       // being written
	spare  *page       // written, and kept for its memory
	ahead  chan *page  // gets the next page; nil: that is not asked for yet

	// nextTime is the append time of the partition's next record, in microseconds. While that record is
	// not fetched yet, it is a lower bound: the time of the previous record, or 0.
	nextTime int64
}

func (p *partition) reader(ctx context.Context, from wpd.Position, opts ...wpd.ReadOption) (*wpd.Reader, error) {
	opts = append(opts, api.WithDeletions(&p.fetchedDeletions), api.WithIncarnation(&p.incarnation), api.WithHistory(&p.history))
	// Keep the client from logging its warnings. The caller learns the same from Progress: of an open
	// transaction, of missed deletions, and of a cleaning that has overtaken the read.
	opts = append(opts, wpd.AllowIncomplete(), wpd.OnWarning(func(error) {}))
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
	if q.Partitions == nil {
		for n := range t.Partitions {
			r.add(n)
		}
	} else {
		for _, n := range q.Partitions {
			r.add(n)
		}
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
	switch {
	case !r.q.Linearizable:
		return []wpd.ReadOption{wpd.AllowStale()}
	case r.q.ByDefault:
		return nil
	}
	return []wpd.ReadOption{wpd.Linearizable()}
}

// locate finds the LSNs at which the read of a partition starts and ends.
func (r *Reader) locate(ctx context.Context, p *partition) error {
	from, ok := r.q.FromEach[p.Partition]
	if !ok {
		from = r.q.From
	}
	// Opening a stream resolves from, which may be a time or relative to the tail, to an LSN. This stream
	// ends before the first LSN, so it fetches no records.
	resolver, err := p.reader(ctx, from, append(r.level(), wpd.To(1))...)
	if r.q.Follow && r.lacksTail(err) {
		resolver, err = p.reader(ctx, from, anyLag, wpd.To(1))
	}
	if err != nil {
		return err
	}
	defer resolver.Close() //nolint:errcheck // it only frees
	p.Start, p.Next = resolver.Position(), resolver.Position()
	p.Deletions = p.fetchedDeletions
	return r.findEnd(ctx, p)
}

// anyLag accepts the tail that a node knows of a log whose true one is in the journals of an unsealed chain.
var anyLag = wpd.MaxLag(math.MaxInt64)

// lacksTail reports whether a call that has failed may succeed with anyLag.
func (r *Reader) lacksTail(err error) bool {
	return errors.Is(err, wpd.ErrUnavailable) && !r.q.Linearizable
}

// endsBelowKnownTail reports whether the read of a partition needs no confirmation at the default level.
func (r *Reader) endsBelowKnownTail(ctx context.Context, p *partition) bool {
	if !r.q.ByDefault || r.q.To == 0 {
		return false
	}
	known, err := p.log.Tail(ctx, anyLag)
	return err == nil && known >= r.q.To
}

func (r *Reader) findEnd(ctx context.Context, p *partition) (err error) {
	level := []wpd.ReadOption{wpd.AllowStale()} // for the stable tail
	if r.endsBelowKnownTail(ctx, p) {
		p.Tail = r.q.To
		level = append(level, anyLag)
	} else {
		p.Tail, err = p.log.Tail(ctx, r.level()...)
	}
	if (r.q.Follow || r.q.To != 0) && r.lacksTail(err) {
		if known, failed := p.log.Tail(ctx, anyLag); failed == nil && (r.q.Follow || known >= r.q.To) {
			p.Tail, err = known, nil
			level = append(level, anyLag)
		}
	}
	if err != nil {
		return err
	}
	p.Tail = min(p.Tail, cmp.Or(r.q.To, p.Tail))
	endsAtKnownTail := !r.q.Linearizable && !r.q.Follow && p.Tail != r.q.To
	if endsAtKnownTail && r.topic.Info.Config.Durability == wpd.DurabilityJournal {
		return r.findJournalEnd(ctx, p)
	}
	p.Stable, err = p.log.Stable(ctx, level...)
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

// Merge writes the records that the topic had when the reader was made. Their order is by append time, then
// partition, then offset.
//
// Compaction by key may meanwhile remove a record because a newer one with its key lies past the read's end.
// Merge then moves that partition's end and writes the newer records too, so that no live key is missing.
//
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
	unread := slices.DeleteFunc(slices.Clone(r.partitions), func(p *partition) bool { return p.Next >= p.End })
	slices.SortFunc(unread, func(a, b *partition) int { return a.Partition - b.Partition })
	m.active = len(unread)
	sources := make([]Source, len(unread))
	for i, p := range unread {
		p.page.next = p.Next
		m.startFetch(ctx, p)
		sources[i] = mergedPartition{m, p}
	}
	return MergeByTime(ctx, sources, func() bool { return r.left == 0 })
}

// merge is one call of Merge.
type merge struct {
	*Reader
	active  int           // partitions that have not ended
	streams chan struct{} // a semaphore
}

// mergedPartition is the Source of a partition at a node.
type mergedPartition struct {
	merge     *merge
	partition *partition
}

// NextTime implements Source.
func (s mergedPartition) NextTime() int64 { return s.partition.nextTime }

// Step implements Source.
func (s mergedPartition) Step(ctx context.Context) (ended bool, err error) {
	m, p := s.merge, s.partition
	pg := p.page
	if pg.written < len(pg.marks) {
		rest := pg.marks[pg.written:]
		// Write only the records at the partition's place in the order. Another partition may come before its later ones.
		sameTime := sort.Search(len(rest), func(i int) bool { return rest[i].time > p.nextTime })
		err := m.write(p, pg, sameTime)
		p.updateNextTime()
		return false, err
	}
	if err := m.finish(p, pg); err != nil {
		return false, err
	}
	switch {
	case !pg.last:
		m.turnPage(ctx, p)
		p.updateNextTime()
		return false, nil
	case m.overtaken(p):
		return false, m.extend(ctx, p)
	}
	p.release()
	m.active--
	return true, nil
}

// updateNextTime takes the time of the partition's next record, if its page has one.
func (p *partition) updateNextTime() {
	if pg := p.page; pg.written < len(pg.marks) {
		p.nextTime = pg.marks[pg.written].time
	}
}

// turnPage waits for the next page of a partition, and asks for the one after it.
func (m *merge) turnPage(ctx context.Context, p *partition) {
	if p.ahead == nil {
		m.startFetch(ctx, p)
	}
	// Reuse the written page's memory, unless a large batch has grown it far beyond the partition's share.
	oversized := p.page.data.Cap() > 2*m.share(m.active)
	if !oversized {
		p.spare = p.page
	}
	p.page = <-p.ahead
	p.ahead = nil
	m.count(p, p.page)
	pg := p.page
	needsMore := !pg.last && uint64(len(pg.marks)) < m.left
	// The rest of a large batch needs a large page, so it is fetched only when it is the partition's turn.
	if needsMore && !pg.inLargeBatch {
		m.startFetch(ctx, p)
	}
}

// startFetch fetches the page after the current one in the background. The page arrives on p.ahead.
func (m *merge) startFetch(ctx context.Context, p *partition) {
	want := span{from: p.page.next, bytes: m.share(m.active), recordBytes: p.page.recordBytes, left: m.left}
	fetch := m.fetchFromNewStream
	worthAStream := want.bytes >= streamBytes && m.left > smallLimit
	if worthAStream || p.stream != nil {
		fetch = m.fetchFromKeptStream
	} else if p.page.inLargeBatch {
		// Small pages would fetch a large batch many times. It is this partition's turn, so all the
		// records of that append time are written at once.
		want.bytes = batchPageBytes
		want.until = time.UnixMicro(p.nextTime + 1)
	}
	pg := p.spare.reuse()
	p.spare = nil
	ahead := make(chan *page, 1)
	p.ahead = ahead
	m.tasks.Go(func() {
		m.streams <- struct{}{}
		fetch(ctx, p, want, pg)
		m.askCleaning(ctx, p, pg)
		<-m.streams
		ahead <- pg
	})
}

// write writes the next n records of a page, as far as the limit allows.
func (r *Reader) write(p *partition, pg *page, n int) error {
	if err := r.checkDeletions(p, pg); err != nil {
		return err
	}
	n = int(min(uint64(n), r.left))
	if n == 0 {
		return nil
	}
	start := 0
	if pg.written > 0 {
		start = pg.marks[pg.written-1].end
	}
	last := pg.marks[pg.written+n-1]
	if err := r.out.Records(pg.data.Bytes()[start:last.end], n); err != nil {
		return err
	}
	pg.written += n
	r.left -= uint64(n)
	p.Next = last.lsn + 1
	return nil
}

// checkDeletions reports the tombstones that have expired ahead of a page.
func (r *Reader) checkDeletions(p *partition, pg *page) error {
	if !pg.fetched {
		return nil
	}
	risen := pg.deletions.Missed > p.Deletions.Missed
	p.Deletions = pg.deletions
	if !risen || r.q.MissedDeletions == nil {
		return nil
	}
	return r.q.MissedDeletions(p.Partition, pg.deletions.Missed)
}

// finish handles what comes after the records of a page.
func (r *Reader) finish(p *partition, pg *page) error {
	if err := r.checkDeletions(p, pg); err != nil {
		return err
	}
	p.Cleaning = pg.cleaning
	p.Next = max(p.Next, pg.next)
	if pg.err == nil {
		return r.out.Records(nil, 0)
	}
	err := InPartition(p.Partition, pg.err)
	if fatal := pg.last; fatal { // see page.fail
		return err
	}
	return r.out.Lost(err)
}

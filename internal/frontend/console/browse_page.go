package console

import (
	"slices"
	"strings"
	"sync"
	"unicode/utf8"

	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/filter"
	"github.com/wpd-io/wpd/wal/largevalue"
)

// The limits of a page. Its first record may have more bytes.
const (
	browseRecordsMax = 100
	browseBytesMax   = 4 << 20
	headerOverhead   = 64
)

// BrowsePage is the result of one call.
type BrowsePage struct {
	Records []*BrowseRecord `json:"records"` // in the direction of the query
	// Cutoff is the nearest match that did not fit. Nothing beyond it was sought.
	Cutoff *BrowsePosition `json:"cutoff,omitempty"`
	// Rest was not scanned, and may hold records that belong to the page.
	Rest []BrowseRange `json:"rest,omitempty"`
	Gaps []BrowseGap   `json:"gaps,omitempty"`

	// A call that continues a search sets none of these.
	Ends      []BrowseEnd `json:"ends,omitempty"` // by partition
	Undecided uint64      `json:"undecided"`      // LSNs in or behind open transactions
	// Unconfirmed says that a partition may have acknowledged records beyond its end.
	Unconfirmed bool `json:"unconfirmed,omitempty"`

	Counts   BrowseCounts `json:"counts"`
	Warnings []string     `json:"warnings,omitempty"` // about the filter

	mu       sync.Mutex
	backward bool
	bytes    int
	sample   uint64 // records that Warnings rest on
}

// BrowseGap is a range that the query covers, and that was trimmed or is lost.
type BrowseGap struct {
	BrowseRange
	Lost bool `json:"lost"`
}

// BrowseCounts are those of api.FilterCounts.
type BrowseCounts struct {
	Scanned      uint64 `json:"scanned"`
	Matched      uint64 `json:"matched"`
	MissingField uint64 `json:"missingField"`
	NotJSON      uint64 `json:"notJson"`
	Failed       uint64 `json:"failed"`
}

// BrowseRecord has the JSON form of wpd.log.v1.Entry, and a partition.
type BrowseRecord struct {
	BrowsePosition
	Headers []BrowseHeader `json:"headers"`
	Data    []byte         `json:"data"`
	// ValueBytes is the size of the large value that the record stands for; 0: it is none.
	ValueBytes int64 `json:"valueBytes,string,omitzero"`

	bytes int
}

// BrowseHeader has BinaryKey in place of a key that is not UTF-8.
type BrowseHeader struct {
	Key       string `json:"key"`
	BinaryKey []byte `json:"binaryKey,omitempty"`
	Value     []byte `json:"value"`
}

func newBrowsePage(q BrowseQuery) *BrowsePage {
	return &BrowsePage{Records: []*BrowseRecord{}, Cutoff: q.Cutoff, backward: q.Backward}
}

// Bytes estimates the memory of the records.
func (p *BrowsePage) Bytes() int { return p.bytes }

func (p *BrowsePage) cutoff() *BrowsePosition {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.Cutoff
}

func (p *BrowsePage) order(a, b BrowsePosition) int {
	if p.backward {
		return b.compare(a)
	}
	return a.compare(b)
}

// offer adds a match, and drops the furthest ones that exceed the limits. So the page always has
// every offered record that is nearer than Cutoff.
func (p *BrowsePage) offer(partition int, e api.Match) {
	at := BrowsePosition{e.Time, partition, e.LSN}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.Cutoff != nil && p.order(at, *p.Cutoff) >= 0 {
		return
	}
	i, _ := slices.BinarySearchFunc(p.Records, at, func(r *BrowseRecord, at BrowsePosition) int { return p.order(r.BrowsePosition, at) })
	p.Records = slices.Insert(p.Records, i, copyOf(at, e))
	p.bytes += p.Records[i].bytes
	for n := len(p.Records); n > browseRecordsMax || n > 1 && p.bytes > browseBytesMax; n-- {
		last := p.Records[n-1]
		p.Cutoff, p.bytes = new(last.BrowsePosition), p.bytes-last.bytes
		p.Records = slices.Delete(p.Records, n-1, n)
	}
}

// copyOf copies the entry's bytes, which would keep their whole fragment in memory.
func copyOf(at BrowsePosition, e api.Match) *BrowseRecord {
	value, large := largevalue.Of(e.Headers)
	if large {
		e.Headers = largevalue.OwnHeaders(e.Headers)
	}
	r := &BrowseRecord{BrowsePosition: at, Headers: make([]BrowseHeader, len(e.Headers)), Data: append([]byte{}, e.Data...), ValueBytes: value.Bytes, bytes: len(e.Data)}
	for i, h := range e.Headers {
		r.Headers[i].Value = append([]byte{}, h.Value...)
		if utf8.ValidString(h.Key) {
			r.Headers[i].Key = strings.Clone(h.Key)
		} else {
			r.Headers[i].BinaryKey = []byte(h.Key)
		}
		r.bytes += headerOverhead + len(h.Key) + len(h.Value)
	}
	return r
}

func (p *BrowsePage) addGap(g BrowseGap) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for i, old := range slices.Backward(p.Gaps) {
		adjacent := old.To == g.From || g.To == old.From
		if old.Partition == g.Partition && old.Lost == g.Lost && adjacent {
			p.Gaps[i].From, p.Gaps[i].To = min(old.From, g.From), max(old.To, g.To)
			return
		}
	}
	p.Gaps = append(p.Gaps, g)
}

// count adds what a worker has scanned. The warnings are those of the largest sample.
func (p *BrowsePage) count(scanned uint64, f *filter.Filter) {
	p.mu.Lock()
	defer p.mu.Unlock()
	sum, c := p.Counts, f.Counts()
	p.Counts = BrowseCounts{sum.Scanned + scanned, sum.Matched + c.Matched, sum.MissingField + c.MissingField, sum.NotJSON + c.NotJSON, sum.Failed + c.Failed}
	if c.Scanned > p.sample {
		p.sample, p.Warnings = c.Scanned, f.Warnings()
	}
}

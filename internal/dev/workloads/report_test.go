package workloads

import (
	"fmt"
	"maps"
	"math"
	"runtime"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/wpd-io/wpd/blobstore/requestbudget"
)

// figures are the results of a run, by name.
type figures map[string]float64

// A report collects and prints what a run measures.
type report struct {
	out      *testing.T
	meter    meter
	stores   []*memory    // the main bucket is the first
	appended atomic.Int64 // bytes of acknowledged entries
	figures  figures

	began    time.Time
	backedUp time.Duration // the age at which the last backup began
	marks    []mark        // the beginning, and the end of each period

	mu    sync.Mutex
	waits map[string]durations // of the current period, by what the program waited for
}

// A mark is the state at the end of a period.
type mark struct {
	age      time.Duration
	tally    tally // since the world was made
	appended int64
	waits    map[string]durations // of the period
	objects  int
	stored   int64
	heap     int64 // of nodes and clients
}

func newReport(t *testing.T) *report {
	return &report{out: t, figures: make(figures), began: time.Now()}
}

func (r *report) printf(format string, args ...any) {
	_, err := fmt.Fprintf(r.out.Output(), format, args...)
	assert.NoError(r.out, err)
}

// notef prints a line with the deployment's age.
func (r *report) notef(format string, args ...any) {
	r.printf("%8v  %s\n", time.Since(r.began).Round(time.Second), fmt.Sprintf(format, args...))
}

// figure records and prints a result.
func (r *report) figure(name string, value float64) {
	r.figures[name] = value
	r.printf("= %-58s %10s\n", name, number(value))
}

// waited records how long the program has waited for something. It is safe for concurrent use.
func (r *report) waited(what string, since time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.waits[what] = append(r.waits[what], time.Since(since))
}

// begin sets the deployment's age to zero.
func (r *report) begin() {
	r.began = time.Now()
	r.endPeriod()
}

func (r *report) endPeriod() {
	m := mark{age: time.Since(r.began), tally: r.meter.total(), appended: r.appended.Load()}
	m.objects, m.stored, _ = r.stores[0].size()
	r.mu.Lock()
	m.waits = r.waits
	r.waits = make(map[string]durations)
	r.mu.Unlock()
	r.marks = append(r.marks, m)
	r.marks[len(r.marks)-1].heap = r.liveHeap()
	if m.age > 0 {
		r.notef("the bucket has %d objects", m.objects)
	}
}

// liveHeap leaves out what the stores and the recorded waits occupy.
func (r *report) liveHeap() int64 {
	runtime.GC()
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	live := int64(stats.HeapAlloc)
	for _, store := range r.stores {
		_, _, heap := store.size()
		live -= heap
	}
	for _, m := range r.marks {
		for _, waits := range m.waits {
			live -= int64(cap(waits)) * 8
		}
	}
	return live
}

func (r *report) lastMark() mark { return r.marks[len(r.marks)-1] }

// A period is the time between two marks. Its tally and its appended bytes are those of that time alone.
type period struct {
	mark
	length time.Duration
}

func between(from, to mark) period {
	p := period{mark: to, length: to.age - from.age}
	p.tally = to.tally.minus(from.tally)
	p.appended -= from.appended
	return p
}

// whole returns the period from the first mark to the last.
func (r *report) whole() period { return between(r.marks[0], r.lastMark()) }

// printPeriods prints a table with a column for each period. It leaves out the rows that have only zeros.
func (r *report) printPeriods() {
	var periods []period
	waits := make(map[string]bool)
	header := fmt.Sprintf("%-46s", "period that ends at")
	for i, m := range r.marks[1:] {
		periods = append(periods, between(r.marks[i], m))
		header += fmt.Sprintf("%10v", m.age.Round(time.Second))
		for what := range m.waits {
			waits[what] = true
		}
	}
	r.printf("%s\n", header)

	row := func(name string, value func(period) float64) {
		line := ""
		allZero := true
		for _, p := range periods {
			v := value(p)
			allZero = allZero && v == 0
			line += fmt.Sprintf("%10s", number(v))
		}
		if !allZero {
			r.printf("%-46s%s\n", name, line)
		}
	}
	for _, what := range slices.Sorted(maps.Keys(waits)) {
		row(what+": calls", func(p period) float64 { return float64(len(p.waits[what])) })
		for _, percent := range []int{50, 99, 100} {
			row(fmt.Sprintf("%s: p%d, s", what, percent), func(p period) float64 { return p.waits[what].seconds(percent) })
		}
	}
	row("appended, MB", func(p period) float64 { return megabytes(p.appended) })
	row("in the bucket, objects", func(p period) float64 { return float64(p.objects) })
	row("in the bucket, MB", func(p period) float64 { return megabytes(p.stored) })
	row("live heap without the stores, MB", func(p period) float64 { return megabytes(p.heap) })
	for c := range cells {
		name := fmt.Sprintf("%s: %s %s", accountNames[c.account], methodNames[c.method], kindNames[c.kind])
		row(name, func(p period) float64 { return float64(p.tally.at(c).requests) })
		if c.kind != otherKind && c.method <= get && c.account <= byReplay {
			row(name+", MB", func(p period) float64 { return megabytes(p.tally.at(c).bytes) })
		}
	}
	for _, purpose := range purposes {
		row("$ a month: "+purpose, func(p period) float64 { return perMonth(p.tally.dollars(purpose), p.length) })
	}
}

// The purposes by which the bill is split. A request does not show which part of a node has sent it, so the split goes
// by method and by kind of object.
const (
	forAppends    = "appends"              // PUTs of fragments, and all requests to journal buckets
	forHeaders    = "collector's headers"  // its GET before each delete of a fragment
	forCompaction = "compaction and reads" // all else on fragments, indexes and packs; also cuts, the scrub and untimed reads
	forMetadata   = "metadata"             // records, checkpoints, and the checks of ownership
	forTimedReads = "timed reads"          // GETs during a replay
	forBackups    = "backups"              // at the source and at the target
)

var purposes = []string{forAppends, forHeaders, forCompaction, forMetadata, forTimedReads, forBackups}

func (c cell) purpose() string {
	switch {
	case c.account == backupSource, c.account == backupTarget:
		return forBackups
	case c.account == byReplay:
		return forTimedReads
	case c.account == toJournals, c.kind == chains && c.method == put:
		return forAppends
	case c.method == getHeader:
		return forHeaders
	case c.kind.hasLogData():
		return forCompaction
	}
	return forMetadata
}

// dollars returns the price of the requests of one purpose.
func (t *tally) dollars(purpose string) (sum float64) {
	standard, _ := requestbudget.PricesOrS3("")
	express, _ := requestbudget.PricesOrExpress("")
	for c := range cells {
		if c.purpose() != purpose {
			continue
		}
		prices := standard
		if c.account == toJournals {
			prices = express
		}
		perThousand := [methods]float64{put: prices.Create, get: prices.Read, getHeader: prices.Read, list: prices.List, remove: prices.Delete}
		sum += perThousand[c.method] * float64(t.at(c).requests) / 1000
		if c.method == put {
			sum += prices.Written(float64(t.at(c).bytes))
		}
	}
	return sum
}

func perMonth(dollars float64, spentIn time.Duration) float64 {
	if spentIn == 0 {
		return 0
	}
	return dollars / spentIn.Hours() * requestbudget.HoursPerMonth
}

// trickleFigures records what the requests of the whole life would cost in a month, and how much compaction copied.
func (r *report) trickleFigures() {
	life := r.whole()
	monthly := make(map[string]float64)
	nodes := 0.0
	for _, purpose := range purposes {
		monthly[purpose] = perMonth(life.tally.dollars(purpose), life.length)
		if purpose == forBackups { // they have not copied what came after the last one
			monthly[purpose] = perMonth(life.tally.dollars(purpose), r.backedUp)
		} else {
			nodes += monthly[purpose]
		}
		r.figure("$ a month: "+purpose, monthly[purpose])
	}
	r.figure("$ a month: all but backups", nodes)
	r.figure("$ a month: compaction, reads, metadata and backups", monthly[forCompaction]+monthly[forMetadata]+monthly[forBackups])
	r.figure("bytes of packs written ÷ appended", float64(life.tally[byNodes][packs][put].bytes)/float64(life.appended))
}

// waitFigures records the waits of the last period.
func (r *report) waitFigures(what string) {
	waits := r.lastMark().waits[what]
	r.figure(what+", last period: p50, s", waits.seconds(50))
	r.figure(what+", last period: p99, s", waits.seconds(99))
}

// traceFigures records one timed read.
func (r *report) traceFigures(what string, took time.Duration, t trace) {
	r.notef("%s: %v", what, t)
	r.figure(what+": s", took.Seconds())
	r.figure(what+": GETs", float64(t.gets))
}

func (t trace) String() string {
	return fmt.Sprintf("%d GETs (%d of chains, %d of packs, %d of indexes; %d repeat a range) of %d objects, %.1f MB, %d round trips",
		t.gets, t.byKind[chains], t.byKind[packs], t.byKind[indexes]+t.byKind[packIndexes], t.repeats,
		len(t.objects), megabytes(t.bytes), t.roundTrips)
}

type durations []time.Duration

// seconds returns a percentile.
func (d durations) seconds(percent int) float64 { return percentile(d, percent).Seconds() }

// percentile sorts the values. It returns 0 if there are none.
func percentile[T ~int | ~int64](values []T, percent int) T {
	if len(values) == 0 {
		return 0
	}
	slices.Sort(values)
	return values[(len(values)-1)*percent/100]
}

func megabytes(bytes int64) float64 { return float64(bytes) / 1e6 }

// number shows at least three significant digits, but nothing below a thousandth.
func number(v float64) string {
	decimals := 3
	switch {
	case v == math.Trunc(v), v >= 100:
		decimals = 0
	case v >= 10:
		decimals = 1
	case v >= 1:
		decimals = 2
	}
	return strconv.FormatFloat(v, 'f', decimals, 64)
}

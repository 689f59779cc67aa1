package requestbudget

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"
)

const (
	// uploadsPerSecond is the rate of a journal chain's fragments at the default upload_interval.
	uploadsPerSecond = 1
	// stopReadsPerSecond is how often a busy writer asks each journal bucket whether a sealer has begun.
	stopReadsPerSecond = 4
	// forecastCreates and forecastAppends are the length of the simulation of journal buckets.
	forecastCreates = 2000
	forecastAppends = 10_007

	secondsPerMonth = HoursPerMonth * 3600
)

// JournalBucket is what a forecast needs to know of a journal bucket.
type JournalBucket struct {
	URL     string
	Creates []time.Duration // the times of small creates, one at a time and without hedging
	Prices  *Prices         // may be nil
}

// JournalChoices is Choices for the logs with durability journal, of which quorum buckets must store an append. The
// creates of a Choice are those in all journal buckets, and its cost includes the uploads to the main bucket.
// With a budget that would suspend the journals, the Choice is that of the main bucket, whose small creates took
// mainCreates. There is no forecast unless all were measured.
func JournalChoices(bucket string, mainCreates []time.Duration, prices *Prices, journals []JournalBucket, quorum int) []Choice {
	fallbacks := Choices(bucket, mainCreates, prices)
	if len(fallbacks) == 0 || len(journals) == 0 || slices.ContainsFunc(journals, func(j JournalBucket) bool { return len(j.Creates) == 0 }) {
		return nil
	}
	var choices []Choice
	for i, budget := range budgets {
		every, affordable := journalEvery(budget, bucket, journals)
		if !affordable {
			fallbacks[i].FallsBack = true
			choices = append(choices, fallbacks[i])
			continue
		}
		var timelines []timeline
		var creates, dollars float64 // a second
		priced := prices != nil
		if priced {
			dollars = uploadsPerSecond * prices.Requests(1+hedgedShare, readsPerCreate, 0, 0)
		}
		for _, j := range journals {
			t := timelineOf(j, every)
			timelines = append(timelines, t)
			rate := forecastCreates / t.lastStart().Seconds()
			creates += rate
			if j.Prices != nil {
				priced = true
				dollars += j.Prices.Requests(rate*(1+hedgedShare), min(rate, stopReadsPerSecond), 0, rate)
			}
		}
		acks := quorumAcknowledgements(timelines, quorum)
		c := Choice{
			Setting:          fmt.Sprintf("request_budget: %d", budget),
			Budget:           budget,
			P50:              micros(acks[len(acks)/2]),
			P99:              micros(acks[len(acks)*99/100]),
			CreatesPerSecond: math.Round(10*creates) / 10,
		}
		if priced {
			c.Dollars = new(math.Round(dollars * secondsPerMonth))
		}
		choices = append(choices, c)
	}
	return choices
}

// journalEvery returns the time between two commits that ChargeJournal settles at; 0 without a budget. The journals
// get what the uploads leave of the budget. They are affordable if that pays for as many commits as a bucket chain
// would make fragments.
func journalEvery(budget int, bucket string, journals []JournalBucket) (_ time.Duration, affordable bool) {
	if budget == 0 {
		return 0, true
	}
	var commit float64
	for _, j := range journals {
		p, _ := PricesOrExpress(j.URL) // as a node does
		commit += p.Requests(1+hedgedShare, 0, 0, 0)
	}
	main, _ := PricesOrS3(bucket)
	perSecond := float64(budget) / secondsPerMonth
	left := perSecond - uploadsPerSecond*main.Requests(1+hedgedShare, readsPerCreate, 0, 0)
	if left <= 0 {
		return 0, false
	}
	every := time.Duration(commit / left * float64(time.Second))
	return every, every <= tokenEvery(budget, main)
}

// timeline has the times at which the creates in one journal bucket start and end.
type timeline struct{ starts, ends []time.Duration }

func (t timeline) lastStart() time.Duration { return t.starts[len(t.starts)-1] }

// timelineOf simulates a writer that always has records. It has one create in flight, and all writers wait for the
// same multiples of every.
func timelineOf(j JournalBucket, every time.Duration) (t timeline) {
	creates := j.Creates
	if !strings.HasPrefix(j.URL, "file:") {
		creates = hedged(creates)
	}
	var start time.Duration
	for i := range forecastCreates + 1 {
		end := start + max(creates[i%len(creates)], time.Microsecond)
		t.starts = append(t.starts, start)
		t.ends = append(t.ends, end)
		start = max(end, start.Truncate(every)+every)
	}
	return t
}

// quorumAcknowledgements returns the sorted latencies of appends that arrive evenly. In each bucket, an append
// waits for the next create to start and to end.
func quorumAcknowledgements(timelines []timeline, quorum int) []time.Duration {
	span := timelines[0].lastStart()
	for _, t := range timelines {
		span = min(span, t.lastStart())
	}
	acks := make([]time.Duration, forecastAppends)
	stored := make([]time.Duration, len(timelines))
	for i := range acks {
		arrival := span * time.Duration(i) / forecastAppends
		for k, t := range timelines {
			next, _ := slices.BinarySearch(t.starts, arrival)
			stored[k] = t.ends[next] - arrival
		}
		slices.Sort(stored)
		acks[i] = stored[quorum-1]
	}
	slices.Sort(acks)
	return acks
}

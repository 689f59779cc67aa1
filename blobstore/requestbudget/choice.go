package requestbudget

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"
)

const (
	// hedgedShare is how many creates a node sends a second time, at most, as a share of all.
	hedgedShare = 0.07
	// hedgedPercentile is the percentile of the times from which a node sends a create again.
	hedgedPercentile = 95
	// fillMin is the least time that a node lets a fragment fill while a create is in flight.
	fillMin = 2 * time.Millisecond
	// arrivals is how many appends the forecast spreads over the time in which one fragment fills.
	arrivals = 10
)

// budgets are the ready settings of request_budget, from the lowest latency to the lowest cost.
var budgets = []int{0, 200, 50}

// Choice is the forecast for one node with one setting, under a steady trickle of small appends to bucket logs. That
// load costs the most requests for its bytes.
type Choice struct {
	Setting          string  `json:"setting"`        // as in a configuration file
	Budget           int     `json:"request_budget"` // 0: none, the default
	P50              float64 `json:"p50_us"`         // of an acknowledgement
	P99              float64 `json:"p99_us"`
	CreatesPerSecond float64 `json:"creates_per_s"` // of fragments, without the hedged requests
	// Dollars is the cost of the requests for a month; nil if the bucket has no prices.
	Dollars *float64 `json:"usd_per_month,omitempty"`
	// FallsBack says that journal logs would use the main bucket, because the budget pays for more appends there.
	FallsBack bool `json:"falls_back,omitempty"`
}

// Choices forecasts the ready settings on a bucket. creates are the times that small creates took there without
// hedging, in the order in which they were measured; without any there is no forecast.
// prices may be nil.
func Choices(bucket string, creates []time.Duration, prices *Prices) []Choice {
	if len(creates) == 0 {
		return nil
	}
	if isDirectory := strings.HasPrefix(bucket, "file:"); !isDirectory {
		creates = hedged(creates)
	}
	budgetPrices, _ := PricesOrS3(bucket) // as a node does
	var choices []Choice
	for _, budget := range budgets {
		every := flushEvery(creates)
		if budget > 0 {
			every = max(every, tokenEvery(budget, budgetPrices))
		}
		acks := acknowledgements(creates, every)
		c := Choice{
			Setting:          fmt.Sprintf("request_budget: %d", budget),
			Budget:           budget,
			P50:              micros(acks[len(acks)/2]),
			P99:              micros(acks[len(acks)*99/100]),
			CreatesPerSecond: math.Round(10/every.Seconds()) / 10,
		}
		if prices != nil {
			fragments := float64(HoursPerMonth*time.Hour) / float64(every)
			c.Dollars = new(math.Round(fragments * prices.Requests(1+hedgedShare, readsPerCreate, 0, 0)))
		}
		choices = append(choices, c)
	}
	return choices
}

// hedged returns the times that the creates would take if the slow ones were sent again. The second request takes as
// long as another of the sample.
func hedged(creates []time.Duration) []time.Duration {
	n := len(creates)
	slow := slices.Sorted(slices.Values(creates))[n*hedgedPercentile/100]
	times := make([]time.Duration, n)
	for i, took := range creates {
		times[i] = min(took, slow+creates[(i+n/2)%n])
	}
	return times
}

// flushEvery returns how often a node without a budget sends a fragment: after half the usual time of a create, or
// sooner if no create is in flight. segment.Writer has that rule.
func flushEvery(creates []time.Duration) time.Duration {
	var sum time.Duration
	for _, took := range creates {
		sum += took
	}
	mean := max(sum/time.Duration(len(creates)), time.Microsecond)
	return min(mean, max(mean/2, fillMin))
}

// acknowledgements returns the sorted latencies of appends if the creates begin at a fixed interval. An append waits
// for its fragment to be sent, for that create, and for all earlier ones.
func acknowledgements(creates []time.Duration, every time.Duration) []time.Duration {
	var acks []time.Duration
	var durable time.Duration // from the start of a create until it and all before it have ended
	for _, took := range creates {
		durable = max(took, durable-every)
		for i := range time.Duration(arrivals) {
			filling := every * (2*i + 1) / (2 * arrivals)
			acks = append(acks, filling+durable)
		}
	}
	slices.Sort(acks)
	return acks
}

func micros(d time.Duration) float64 { return float64(d.Microseconds()) }

package console

import (
	"context"

	"github.com/wpd-io/wpd/blobstore/requestbudget"
	"github.com/wpd-io/wpd/internal/telemetry/nodestats"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
	"github.com/wpd-io/wpd/wal/api"
)

// prices are the list prices that a cost is based on.
type prices struct {
	list    *requestbudget.Prices
	Source  string `json:"prices"`
	Assumed bool   `json:"assumed"` // the bucket has no list prices, so these are S3's
}

func pricesOf(bucket string) prices {
	p, assumed := requestbudget.PricesOrS3(bucket)
	return prices{p, p.Source, assumed}
}

func (p prices) perMonth(r api.RequestRates) float64 {
	return requestbudget.RoundDollars(p.list.Requests(r.Create, r.Read, r.List, r.Delete) * requestbudget.HoursPerMonth)
}

// requestCost is what the requests of the last hour would cost in a month.
type requestCost struct {
	PerHour float64 `json:"requestsPerHour"`
	Dollars float64 `json:"requestDollarsPerMonth"`
	prices
}

func costOf(s Survey) (c requestCost, problems []problem) {
	c.prices = pricesOf(s.Bucket)
	for _, m := range s.Members {
		r := m.GC.Requests
		c.PerHour += r.Create + r.Read + r.List + r.Delete
		c.Dollars += c.perMonth(r)
		var billed float64 // without assumed prices
		if !c.Assumed {
			billed = c.perMonth(r)
		}
		buckets := journalBucketsOf(m, c.Assumed)
		for _, b := range buckets {
			c.PerHour += b.PerHour
			c.Dollars += b.Dollars
			if !b.assumed {
				billed += b.Dollars
			}
		}
		mode := requestbudget.ModeOf(nodestats.Stateless(m.Status), m.Status.GetReadOnly() != nil, len(buckets) > 0)
		if text := requestbudget.Warning(billed, int(m.Status.GetRequestBudgetDollars()), mode); text != "" && m.Err == nil {
			name := m.Node.GetNodeId()
			problems = append(problems, problem{Severity: warning, Node: name, Text: "Node " + name + "'s " + text + "."})
		}
	}
	return c, problems
}

// journalBucket is a journal bucket as one node sees it.
type journalBucket struct {
	Node    string  `json:"node"`
	URL     string  `json:"url"`
	Problem string  `json:"problem"`
	PerHour float64 `json:"requestsPerHour"`
	Dollars float64 `json:"requestDollarsPerMonth"`
	assumed bool    // it has no list prices
}

// journalBucketsOf returns a node's journal buckets. One without list prices is free, unless the
// whole cost is only for comparison.
func journalBucketsOf(m Member, comparison bool) (all []journalBucket) {
	for _, x := range m.Status.GetJournals().GetBuckets() {
		b := journalBucket{Node: m.Node.GetNodeId(), URL: x.GetUrl(), Problem: x.GetProblem(), PerHour: x.GetRequestsPerHour()}
		_, b.assumed = requestbudget.PricesOrExpress(b.URL)
		if comparison || !b.assumed {
			b.Dollars = x.GetDollarsPerMonth()
		}
		all = append(all, b)
	}
	return all
}

// usage is the total of wpd du.
type usage struct {
	Bytes            uint64   `json:"bytes"`
	LiveBytes        uint64   `json:"liveBytes"`
	ReclaimableBytes uint64   `json:"reclaimableBytes"`
	TrashBytes       uint64   `json:"trashBytes"`
	Objects          uint64   `json:"objects"`
	StorageDollars   float64  `json:"storageDollarsPerMonth"`
	RequestDollars   float64  `json:"requestDollarsPerMonth"`
	Skipped          []string `json:"skipped"`
	prices
}

func (c *console) usage(ctx context.Context, who caller, _ struct{}) (*usage, error) {
	const noLog = "/" // no name begins with it
	answer, err := invoke[*adminv1.GetUsageResponse](ctx, c.Node, who, getUsage, &adminv1.GetUsageRequest{Prefix: noLog})
	if err != nil {
		return nil, err
	}
	total := answer.GetTotal()
	p := pricesOf(total.GetBucket())
	s, r := total.GetSpace(), total.GetRequests()
	return &usage{
		Bytes: s.GetBytes(), LiveBytes: s.GetLiveBytes(), ReclaimableBytes: s.GetReclaimableBytes(), Objects: s.GetObjects(),
		TrashBytes:     total.GetTrashBytes(),
		StorageDollars: requestbudget.RoundDollars(p.list.StoragePerMonth(s.GetBytes())),
		RequestDollars: p.perMonth(api.RequestRates{Create: r.GetCreate(), Read: r.GetRead(), List: r.GetList(), Delete: r.GetDelete()}),
		Skipped:        append([]string{}, total.GetSkipped()...), prices: p,
	}, nil
}

package console

import (
	"context"

	"github.com/wpd-io/wpd/internal/admission/requestbudget"
	"github.com/wpd-io/wpd/internal/telemetry/nodestats"
	"github.com/wpd-io/wpd/internal/telemetry/price"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
	"github.com/wpd-io/wpd/wal/api"
)

// prices are the list prices that a cost is based on.
type prices struct {
	list    *price.List
	Source  string `json:"prices"`
	Assumed bool   `json:"assumed"` // the bucket has no list prices, so these are S3's
}

func pricesOf(bucket string) prices {
	p, assumed := price.OrS3(bucket)
	return prices{p, p.Source, assumed}
}

func (p prices) perMonth(r api.RequestRates) float64 {
	return price.Round(p.list.Requests(r.Create, r.Read, r.List, r.Delete) * price.HoursPerMonth)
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
		mode := requestbudget.ModeOf(nodestats.Stateless(m.Status), m.Status.GetReadOnly() != nil)
		if text := requestbudget.Warning(c.perMonth(r), int(m.Status.GetRequestBudgetDollars()), mode); text != "" && !c.Assumed && m.Err == nil {
			name := m.Node.GetNodeId()
			problems = append(problems, problem{Severity: warning, Node: name, Text: "Node " + name + "'s " + text + "."})
		}
	}
	return c, problems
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
		StorageDollars: price.Round(p.list.StoragePerMonth(s.GetBytes())),
		RequestDollars: p.perMonth(api.RequestRates{Create: r.GetCreate(), Read: r.GetRead(), List: r.GetList(), Delete: r.GetDelete()}),
		Skipped:        append([]string{}, total.GetSkipped()...), prices: p,
	}, nil
}

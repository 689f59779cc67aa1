package statuscmd

import (
	"cmp"
	"fmt"

	"github.com/wpd-io/wpd/blobstore/requestbudget"
	"github.com/wpd-io/wpd/internal/cli/notice"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
)

// requestCost is what a node's requests would cost if their rate stayed as it is.
type requestCost struct {
	Requests notice.RequestRates `json:"requests_per_hour"` // to the bucket alone
	Prices   string              `json:"prices,omitempty"`
	Dollars  *float64            `json:"request_dollars_per_month,omitempty"` // with the journal buckets; nil: no price is known
	Budget   int                 `json:"request_budget,omitempty"`
	Warning  string              `json:"warning,omitempty"`
	Seconds  float64             `json:"over_s,omitempty"` // the time of an average

	JournalBuckets []journalCost `json:"journal_buckets,omitempty"`
}

// journalCost is one journal bucket's part of a requestCost.
type journalCost struct {
	URL          string              `json:"url"`
	Requests     notice.RequestRates `json:"requests_per_hour"`
	BytesPerHour float64             `json:"created_bytes_per_hour"`
	Prices       string              `json:"prices,omitempty"`
	Dollars      *float64            `json:"request_dollars_per_month,omitempty"` // with the bytes; nil: no price is known
}

// addCosts prices the requests between two looks at a node, and those of its last minutes. A budget can
// space creates by seconds, so only the average is steady. overrides are those of --prices.
func (n *nodeStatus) addCosts(s *adminv1.GetStatusResponse, first, last *adminv1.Stats, overrides []string) error {
	p, err := requestbudget.PricesOf(s.GetBucket(), overrides)
	if err != nil {
		return err
	}
	since := func(from *adminv1.Stats) (*requestCost, error) {
		journals, err := journalCostsOf(from, last, overrides)
		mode := requestbudget.ModeOf(n.Stateless, n.ReadOnly != nil, len(journals) > 0)
		return costOf(from, last, p, int(s.GetRequestBudgetDollars()), mode, journals...), err
	}
	if n.Cost, err = since(first); err != nil {
		return err
	}
	earlier := s.GetEarlierRequests()
	if n.Cost == nil || earlier == nil || earlier.GetNowMicros() > first.GetNowMicros() {
		return nil
	}
	if n.AverageCost, err = since(earlier); err != nil {
		return err
	}
	n.AverageCost.Seconds = output.Round(hoursBetween(earlier, last) * 3600)
	return nil
}

func hoursBetween(from, to *adminv1.Stats) float64 {
	return max(float64(to.GetNowMicros()-from.GetNowMicros()), 1) / 3600e6
}

func ratesOf(from, to *adminv1.RequestCounts, hours float64) notice.RequestRates {
	return notice.RequestRates{
		Create: float64(to.GetCreate()-from.GetCreate()) / hours,
		Read:   float64(to.GetRead()-from.GetRead()) / hours,
		List:   float64(to.GetList()-from.GetList()) / hours,
		Delete: float64(to.GetDelete()-from.GetDelete()) / hours,
	}
}

// journalCostsOf compares two looks at a node. overrides are those of --prices.
func journalCostsOf(from, to *adminv1.Stats, overrides []string) (costs []journalCost, _ error) {
	hours := hoursBetween(from, to)
	earlier := from.GetJournalBuckets()
	later := to.GetJournalBuckets()
	for i := range min(len(earlier), len(later)) {
		a, b := earlier[i], later[i]
		p, err := requestbudget.JournalPricesOf(b.GetUrl(), overrides)
		if err != nil {
			return nil, err
		}
		r := ratesOf(a.GetRequests(), b.GetRequests(), hours)
		bytes := float64(b.GetCreatedBytes()-a.GetCreatedBytes()) / hours
		c := journalCost{URL: b.GetUrl(), Requests: r.Rounded(), BytesPerHour: output.Round(bytes)}
		if p != nil {
			c.Prices = p.Source
			c.Dollars = new(requestbudget.RoundDollars(r.DollarsPerMonth(p) + p.Written(bytes)*requestbudget.HoursPerMonth))
		}
		costs = append(costs, c)
	}
	return costs, nil
}

// costOf compares two looks at a node. It is nil if the node does not count its requests.
func costOf(from, to *adminv1.Stats, p *requestbudget.Prices, budget int, mode requestbudget.Mode, journals ...journalCost) *requestCost {
	if to.GetRequests() == nil {
		return nil
	}
	r := ratesOf(from.GetRequests(), to.GetRequests(), hoursBetween(from, to))
	c := &requestCost{Requests: r.Rounded(), Budget: budget, JournalBuckets: journals}
	var dollars float64
	if p != nil {
		c.Prices = p.Source
		dollars = r.DollarsPerMonth(p)
	}
	for _, j := range journals {
		if j.Dollars != nil {
			c.Prices = cmp.Or(c.Prices, j.Prices)
			dollars += *j.Dollars
		}
	}
	if c.Prices != "" {
		c.Dollars = new(requestbudget.RoundDollars(dollars))
		c.Warning = requestbudget.Warning(*c.Dollars, budget, mode)
	}
	return c
}

func (c *requestCost) text(ink output.Ink) string {
	perHour := c.Requests.Sum()
	for _, j := range c.JournalBuckets {
		perHour += j.Requests.Sum()
	}
	rate := output.Digits(perHour/3600) + " requests/s"
	if c.Seconds > 0 {
		rate += " over " + output.Duration(output.Seconds(c.Seconds))
	}
	if c.Budget > 0 {
		rate += fmt.Sprintf(" with a budget of $%d", c.Budget)
	}
	if c.Dollars == nil {
		return rate + "  " + ink.Dim(notice.NoPrices)
	}
	return fmt.Sprintf("%s, %s a month at this rate  %s", rate, requestbudget.DollarsText(*c.Dollars), ink.Dim("(list prices of requests: "+c.Prices+")"))
}

func (j journalCost) text(ink output.Ink) string {
	text := fmt.Sprintf("of that at %s: %s requests/s, %s/s written", j.URL, output.Digits(j.Requests.Sum()/3600), output.Size(int64(j.BytesPerHour/3600)))
	if j.Dollars == nil {
		return text
	}
	return fmt.Sprintf("%s, %s  %s", text, requestbudget.DollarsText(*j.Dollars), ink.Dim("("+j.Prices+")"))
}

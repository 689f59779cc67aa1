package statuscmd

import (
	"fmt"

	"github.com/wpd-io/wpd/internal/admission/requestbudget"
	"github.com/wpd-io/wpd/internal/cli/notice"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/telemetry/price"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
)

// requestCost is what a node's requests to the bucket would cost if their rate stayed as it is.
type requestCost struct {
	Requests notice.RequestRates `json:"requests_per_hour"`
	Prices   string              `json:"prices,omitempty"`
	Dollars  *float64            `json:"request_dollars_per_month,omitempty"` // nil: no price is known
	Budget   int                 `json:"request_budget,omitempty"`
	Warning  string              `json:"warning,omitempty"`
}

// costOf compares two looks at a node. It is nil if the node does not count its requests.
func costOf(from, to *adminv1.Stats, p *price.List, budget int, mode requestbudget.Mode) *requestCost {
	a, b := from.GetRequests(), to.GetRequests()
	if b == nil {
		return nil
	}
	hours := max(float64(to.GetNowMicros()-from.GetNowMicros()), 1) / 3600e6
	r := notice.RequestRates{
		Create: float64(b.GetCreate()-a.GetCreate()) / hours,
		Read:   float64(b.GetRead()-a.GetRead()) / hours,
		List:   float64(b.GetList()-a.GetList()) / hours,
		Delete: float64(b.GetDelete()-a.GetDelete()) / hours,
	}
	c := &requestCost{Requests: r.Rounded(), Budget: budget}
	if p != nil {
		c.Prices, c.Dollars = p.Source, new(price.Round(r.DollarsPerMonth(p)))
		c.Warning = requestbudget.Warning(*c.Dollars, budget, mode)
	}
	return c
}

func (c *requestCost) text(ink output.Ink) string {
	rate := output.Digits(c.Requests.Sum()/3600) + " requests/s"
	if c.Budget > 0 {
		rate += fmt.Sprintf(" with a budget of $%d", c.Budget)
	}
	if c.Dollars == nil {
		return rate + "  " + ink.Dim(notice.NoPrices)
	}
	return fmt.Sprintf("%s, %s a month at this rate  %s", rate, price.Text(*c.Dollars), ink.Dim("(list prices of requests: "+c.Prices+")"))
}

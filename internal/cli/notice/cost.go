package notice

import (
	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd/blobstore/requestbudget"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
)

// NoPrices stands in place of a cost where the bucket has no provider.
const NoPrices = "this bucket has no list prices; --prices s3, gs or azblob shows what it would cost there"

// AddPricesFlag adds --prices, and refuses a wrong value before the command does any work.
func AddPricesFlag(cmd *cobra.Command, prices *[]string) {
	requestbudget.AddPricesFlag(cmd.Flags(), prices)
	cmd.PreRunE = func(cmd *cobra.Command, _ []string) error {
		if _, err := requestbudget.PricesOf("", *prices); err != nil {
			return exit.UsageError(cmd, err)
		}
		return nil
	}
}

// RequestRates are requests to the bucket per hour.
type RequestRates struct {
	Create float64 `json:"create"`
	Read   float64 `json:"read"`
	List   float64 `json:"list"`
	Delete float64 `json:"delete"`
}

// Sum is the rate of all requests.
func (r RequestRates) Sum() float64 { return r.Create + r.Read + r.List + r.Delete }

// DollarsPerMonth is what the requests cost at these rates.
func (r RequestRates) DollarsPerMonth(p *requestbudget.Prices) float64 {
	return p.Requests(r.Create, r.Read, r.List, r.Delete) * requestbudget.HoursPerMonth
}

// Rounded returns the rates as they are printed.
func (r RequestRates) Rounded() RequestRates {
	return RequestRates{output.Round(r.Create), output.Round(r.Read), output.Round(r.List), output.Round(r.Delete)}
}

package bench

import (
	"fmt"
	"strconv"

	"github.com/wpd-io/wpd/blobstore/requestbudget"
	"github.com/wpd-io/wpd/internal/cli/output"
)

// addPrices says what the requests of all measured parts would cost in an hour of
// the same, and for a GB of entries.
func (r *benchResult) addPrices(bucket string, said []string) {
	p, err := requestbudget.PricesOf(bucket, said)
	if err != nil || p == nil || r.Requests == nil || r.Seconds <= 0 || r.Bytes == 0 {
		return // the flag was looked at before
	}
	dollars := p.Requests(float64(r.Requests.Create), float64(r.Requests.Read), float64(r.Requests.List), float64(r.Requests.Delete))
	r.Prices, r.DollarsPerHour, r.DollarsPerGB = p.Source, requestbudget.RoundDollars(dollars/r.Seconds*3600), requestbudget.RoundDollars(dollars/float64(r.Bytes)*1e9)
}

// requestsText is what was asked of the store.
func (r *benchResult) requestsText() string {
	if r.Requests == nil {
		return "not known: " + r.RequestsMissing
	}
	return fmt.Sprintf("%s to create, %s to read, %s to list, %s to delete", output.Count(int64(r.Requests.Create)),
		output.Count(int64(r.Requests.Read)), output.Count(int64(r.Requests.List)), output.Count(int64(r.Requests.Delete)))
}

func (r *benchResult) priceText(ink output.Ink) string {
	return fmt.Sprintf("$%s an hour at this rate, $%s a GB  %s", strconv.FormatFloat(r.DollarsPerHour, 'f', -1, 64),
		strconv.FormatFloat(r.DollarsPerGB, 'f', -1, 64), ink.Dim("(list prices of requests alone, without storage and traffic: "+r.Prices+")"))
}

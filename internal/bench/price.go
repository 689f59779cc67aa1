package bench

import (
	"fmt"
	"maps"
	"math"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/wpd-io/wpd/internal/cli/output"
)

// requestPrices are what a provider asks for requests, in US dollars for 1,000 of
// a kind. Storage and traffic cost extra.
type requestPrices struct {
	of                         string // whose, and of when
	create, read, list, delete float64
}

// listPrices are those of public price lists, first region of each provider, by
// scheme of a bucket's URL. They change: docs/operations.md has the same ones,
// and --prices others.
var listPrices = map[string]requestPrices{
	"s3":     {"Amazon S3 Standard, 2025", 0.005, 0.0004, 0.005, 0},
	"azblob": {"Azure Blob, Hot, LRS, 2025", 0.0055, 0.00044, 0.0055, 0},
	"gs":     {"GCS Standard, one region, 2025", 0.005, 0.0004, 0.005, 0},
}

// pricesOf finds the prices for a bucket: those of its provider, or of the one that
// is said, with the prices that are said. There are none where nothing is known.
func pricesOf(bucket string, said []string) (_ *requestPrices, err error) {
	scheme := ""
	if u, err := url.Parse(bucket); err == nil {
		scheme = u.Scheme
	}
	p, known := listPrices[scheme]
	for _, s := range said {
		kind, price, changed := strings.Cut(s, "=")
		if !changed {
			if p, known = listPrices[s]; !known {
				return nil, fmt.Errorf("--prices: no provider %q: want %s", s, output.OneOf(slices.Sorted(maps.Keys(listPrices))))
			}
			continue
		}
		of := map[string]*float64{"create": &p.create, "read": &p.read, "list": &p.list, "delete": &p.delete}[kind]
		if of == nil {
			return nil, fmt.Errorf("--prices: no kind of request %q: want create, read, list or delete", kind)
		}
		if *of, err = strconv.ParseFloat(price, 64); err != nil || !(*of >= 0 && *of < 1e6) {
			return nil, fmt.Errorf("--prices: %q is no price", price)
		}
		p.of, known = "--prices", true
	}
	if !known {
		return nil, nil
	}
	return &p, nil
}

// dollars is what requests cost.
func (p *requestPrices) dollars(r requestCounts) float64 {
	return (p.create*float64(r.Create) + p.read*float64(r.Read) + p.list*float64(r.List) + p.delete*float64(r.Delete)) / 1000
}

// addPrices says what the requests of all measured parts would cost in an hour of
// the same, and for a GB of entries.
func (r *benchResult) addPrices(bucket string, said []string) {
	p, err := pricesOf(bucket, said)
	if err != nil || p == nil || r.Requests == nil || r.Seconds <= 0 || r.Bytes == 0 {
		return // the flag was looked at before
	}
	dollars := p.dollars(*r.Requests)
	r.Prices, r.DollarsPerHour, r.DollarsPerGB = p.of, cents(dollars/r.Seconds*3600), cents(dollars/float64(r.Bytes)*1e9)
}

// cents keeps what can be meant of a price: a thousandth of a cent.
func cents(v float64) float64 { return math.Round(v*1e5) / 1e5 }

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

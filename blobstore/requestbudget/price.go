package requestbudget

import (
	"fmt"
	"maps"
	"math"
	"net/url"
	"slices"
	"strconv"
	"strings"
)

// HoursPerMonth is the length of a month of 30 days.
const HoursPerMonth = 30 * 24

// Prices is what a provider charges, in US dollars. Traffic costs extra.
type Prices struct {
	Source                     string  // whose prices, and of which year
	Create, Read, List, Delete float64 // per 1,000 requests
	Storage                    float64 // per GiB and month
	Write                      float64 // per GiB written
}

// priceLists are the public prices of each provider's first region, by the scheme of a bucket's
// URL. docs/operations/cost.md has the same ones.
var priceLists = map[string]Prices{
	"s3":     {"Amazon S3 Standard, 2025", 0.005, 0.0004, 0.005, 0, 0.023, 0},
	"azblob": {"Azure Blob, Hot, LRS, 2025", 0.0055, 0.00044, 0.0055, 0, 0.018, 0},
	"gs":     {"GCS Standard, one region, 2025", 0.005, 0.0004, 0.005, 0, 0.020, 0},
}

// expressPrices is the list of a directory bucket, whose name ends in --x-s3.
var expressPrices = Prices{"Amazon S3 Express One Zone, 2025", 0.00113, 0.00003, 0.00113, 0, 0.11, 0.0032}

// FlagSet is a *pflag.FlagSet. Nodes link this package, and should link no command-line library.
type FlagSet interface {
	StringSliceVar(p *[]string, name string, value []string, usage string)
}

// AddPricesFlag adds --prices, whose value is for [PricesOf].
func AddPricesFlag(f FlagSet, overrides *[]string) {
	f.StringSliceVar(overrides, "prices", nil, "list prices: s3, azblob, gs, or KIND=USD per 1,000 requests (storage: per GiB and month), "+
		"for example create=0.0054,read=0.00043; journal_KIND is for journal buckets (default: those of the bucket's provider)")
}

// PricesOf returns the prices of a bucket's provider, changed by each override in turn. An override
// names a provider, or is KIND=USD. The result is nil if no price is known.
func PricesOf(bucket string, overrides []string) (*Prices, error) {
	scheme := ""
	if u, err := url.Parse(bucket); err == nil {
		scheme = u.Scheme
	}
	p, known := priceLists[scheme]
	for _, s := range overrides {
		kind, price, changed := strings.Cut(s, "=")
		if !changed {
			if p, known = priceLists[s]; !known {
				return nil, fmt.Errorf("--prices: no provider %q: want one of %s", s, strings.Join(slices.Sorted(maps.Keys(priceLists)), ", "))
			}
			continue
		}
		target := &p
		if strings.HasPrefix(kind, journalPrefix) {
			target = &Prices{} // only to check it
		}
		if err := target.set(kind, price); err != nil {
			return nil, err
		}
		known = known || target == &p
	}
	if !known {
		return nil, nil
	}
	return &p, nil
}

// journalPrefix begins the kinds of price that are for journal buckets.
const journalPrefix = "journal_"

// set overrides one price.
func (p *Prices) set(kind, text string) error {
	of := map[string]*float64{
		"create": &p.Create, "read": &p.Read, "list": &p.List, "delete": &p.Delete, "storage": &p.Storage,
		"journal_create": &p.Create, "journal_read": &p.Read, "journal_list": &p.List, "journal_delete": &p.Delete, "journal_write": &p.Write,
	}[kind]
	if of == nil {
		return fmt.Errorf("--prices: no kind of price %q: want create, read, list, delete or storage, "+
			"or journal_create, journal_read, journal_list, journal_delete or journal_write", kind)
	}
	dollars, err := strconv.ParseFloat(text, 64)
	if err != nil || strings.ContainsAny(text, "xX") || !(dollars >= 0 && dollars < 1e6) {
		return fmt.Errorf("--prices: %q is no price", text)
	}
	*of = dollars
	p.Source = "--prices"
	return nil
}

// JournalPricesOf is PricesOf for a journal bucket, which only the overrides journal_KIND change. With any override, a bucket without
// list prices gets those of S3 Express One Zone, because the user asks what it would cost in a cloud.
func JournalPricesOf(bucket string, overrides []string) (*Prices, error) {
	p, assumed := PricesOrExpress(bucket)
	if assumed && len(overrides) == 0 {
		return nil, nil
	}
	for _, s := range overrides {
		if kind, price, _ := strings.Cut(s, "="); strings.HasPrefix(kind, journalPrefix) {
			if err := p.set(kind, price); err != nil {
				return nil, err
			}
		}
	}
	return p, nil
}

// PricesOrS3 returns the list prices of a bucket's provider. For a bucket without any it assumes S3's.
func PricesOrS3(bucket string) (p *Prices, assumed bool) {
	if p, _ = PricesOf(bucket, nil); p != nil { // only an override can be wrong
		return p, false
	}
	return new(priceLists["s3"]), true
}

// PricesOrExpress returns the list prices of a journal bucket. For one without any it assumes those of S3 Express One Zone.
func PricesOrExpress(bucket string) (p *Prices, assumed bool) {
	if u, err := url.Parse(bucket); err == nil && isExpress(u) {
		return new(expressPrices), false
	}
	if p, _ = PricesOf(bucket, nil); p != nil { // only an override can be wrong
		return p, false
	}
	return new(expressPrices), true
}

// isExpress reports whether a URL names a directory bucket of S3, or an access point of one.
func isExpress(u *url.URL) bool {
	return u.Scheme == "s3" && (strings.HasSuffix(u.Host, "--x-s3") || strings.HasSuffix(u.Host, "--xa-s3"))
}

// Requests returns what so many requests of each kind cost.
func (p *Prices) Requests(create, read, list, delete float64) float64 {
	return (p.Create*create + p.Read*read + p.List*list + p.Delete*delete) / 1000
}

// Written returns what it costs to write so many bytes, beside the requests.
func (p *Prices) Written(bytes float64) float64 { return p.Write * bytes / (1 << 30) }

// StoragePerMonth returns what it costs to keep so many bytes for a month.
func (p *Prices) StoragePerMonth(bytes uint64) float64 { return p.Storage * float64(bytes) / (1 << 30) }

// RoundDollars rounds dollars to a thousandth of a cent.
func RoundDollars(dollars float64) float64 { return math.Round(dollars*1e5) / 1e5 }

// DollarsText shows dollars to the cent. An amount that is not zero never looks like zero.
func DollarsText(dollars float64) string {
	if dollars > 0 && dollars < 0.005 {
		return "<$0.01"
	}
	return fmt.Sprintf("$%.2f", dollars)
}

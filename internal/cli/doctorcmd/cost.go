package doctorcmd

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/wpd-io/wpd/blobstore/doctor"
	"github.com/wpd-io/wpd/blobstore/requestbudget"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/segment/journal"
)

// costForecast is what the ready settings would mean on the bucket that wpd doctor has measured.
type costForecast struct {
	Prices  string                 `json:"prices,omitempty"` // whose; "": the bucket has none
	Choices []requestbudget.Choice `json:"choices"`

	journals bool // it is for logs with durability journal
}

// forecastCost returns nil if the bucket is unsafe, or its speed was not measured. prices may be nil.
func forecastCost(r *doctor.Report, prices *requestbudget.Prices) *costForecast {
	choices := requestbudget.Choices(r.Bucket, r.SmallCreates, prices)
	if len(choices) == 0 || r.Verdict() == doctor.Broken {
		return nil
	}
	f := &costForecast{Choices: choices}
	if prices != nil {
		f.Prices = prices.Source
	}
	return f
}

// forecastJournalCost is forecastCost for logs with durability journal. It returns nil unless every journal bucket can be used.
func forecastJournalCost(r *doctor.Report, prices *requestbudget.Prices, findings []*journalFinding, overrides []string) (*costForecast, error) {
	var journals []requestbudget.JournalBucket
	var sources []string
	for _, f := range findings {
		if f.err != nil {
			return nil, nil
		}
		p, err := requestbudget.JournalPricesOf(f.URL, overrides)
		if err != nil {
			return nil, err
		}
		journals = append(journals, requestbudget.JournalBucket{URL: f.URL, Creates: f.Report.SmallCreates, Prices: p})
		if p != nil {
			sources = append(sources, p.Source)
		}
	}
	choices := requestbudget.JournalChoices(r.Bucket, r.SmallCreates, prices, journals, journal.Quorum(len(journals)))
	if len(choices) == 0 || r.Verdict() == doctor.Broken {
		return nil, nil
	}
	if prices != nil {
		sources = append(sources, prices.Source)
	}
	return &costForecast{Prices: strings.Join(slices.Compact(sources), "; "), Choices: choices, journals: true}, nil
}

func (f *costForecast) print(w io.Writer, ink output.Ink) error {
	if f == nil {
		return nil
	}
	var rows [][]string
	for _, c := range f.Choices {
		setting, dollars := c.Setting, "-"
		if c.Budget == 0 {
			setting += " (default)"
		}
		if c.FallsBack {
			setting += " (falls back to the bucket)"
		}
		if c.Dollars != nil {
			dollars = "$" + output.Count(int(*c.Dollars))
		}
		rows = append(rows, []string{setting, output.Micros(c.P50), output.Micros(c.P99), output.Digits(c.CreatesPerSecond), dollars})
	}
	note := "This bucket has no list prices. If its requests are free, keep the default; otherwise give --prices."
	if f.Prices != "" {
		note = "Requests only; prices: " + f.Prices + ". A budget delays no occasional append and no full fragment.\n" +
			"If requests are free, as on a server of your own, set no limit. docs/operations/cost.md has the whole bill."
	}
	title := "choose a setting: a forecast for each node that takes a steady trickle of appends"
	if f.journals {
		title = "the same for logs with durability journal, in these journal buckets"
		note = "These buckets have no list prices; --prices s3 shows what they would cost on S3 Express One Zone."
		if f.Prices != "" {
			note = "Requests to all journal buckets, and the uploads; prices: " + f.Prices + ".\n" +
				"An occasional append takes one create. S3 Express One Zone also charges for the bytes written."
		}
	}
	if _, err := fmt.Fprintf(w, "\n%s\n", ink.Bold(title)); err != nil {
		return err
	}
	err := output.Table(w, ink, []output.Column{
		{Title: "SETTING", Left: true},
		{Title: "APPEND P50"},
		{Title: "P99"},
		{Title: "CREATES/s"},
		{Title: "A MONTH"},
	}, rows)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintln(w, note)
	return err
}

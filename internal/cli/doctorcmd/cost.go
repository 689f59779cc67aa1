package doctorcmd

import (
	"fmt"
	"io"

	"github.com/wpd-io/wpd/blobstore/doctor"
	"github.com/wpd-io/wpd/internal/admission/requestbudget"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/telemetry/price"
)

// costForecast is what the ready settings would mean on the bucket that wpd doctor has measured.
type costForecast struct {
	Prices  string                 `json:"prices,omitempty"` // whose; "": the bucket has none
	Choices []requestbudget.Choice `json:"choices"`
}

// forecastCost returns nil if the bucket is unsafe, or its speed was not measured. prices may be nil.
func forecastCost(r *doctor.Report, prices *price.List) *costForecast {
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
	if _, err := fmt.Fprintf(w, "\n%s\n", ink.Bold("choose a setting: a forecast for each node that takes a steady trickle of appends")); err != nil {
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

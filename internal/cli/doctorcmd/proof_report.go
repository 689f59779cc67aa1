package doctorcmd

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"net/url"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/wpd-io/wpd/blobstore/requestbudget"
	"github.com/wpd-io/wpd/internal/base/release"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
)

// proofReport is meant for a bug report, so it has neither the bucket's URL nor a store's error text.
type proofReport struct {
	Verdict     proofVerdict  `json:"verdict"`
	Wpd         release.Build `json:"wpd"`
	Cores       int           `json:"cores"`
	Scheme      string        `json:"scheme"`
	OwnEndpoint bool          `json:"own_endpoint"` // the URL names a server
	Seconds     float64       `json:"seconds"`
	Limits      proofRequests `json:"limits"`
	Dollars     *float64      `json:"usd,omitempty"` // of the requests that were made
	Store       *proofResult  `json:"store"`
	Model       *proofResult  `json:"model,omitempty"`
}

// newProofReport describes the results of runProof. prices and model may be nil.
func newProofReport(o proofOptions, prices *requestbudget.Prices, store, model *proofResult, took time.Duration) *proofReport {
	r := &proofReport{Wpd: release.ReadBuild(), Cores: runtime.NumCPU(), Seconds: output.Round(took.Seconds()), Limits: o.Limits, Store: store, Model: model}
	r.Verdict = r.deciding().Verdict
	if u, err := url.Parse(o.Bucket); err == nil {
		r.Scheme = u.Scheme
		r.OwnEndpoint = u.Query().Has("endpoint") || u.Query().Has("domain")
	}
	if prices != nil {
		r.Dollars = new(requestbudget.RoundDollars(store.Requests.Dollars(prices)))
	}
	for i, requests := range store.JournalRequests {
		if i >= len(o.JournalPrices) || o.JournalPrices[i] == nil {
			continue
		}
		dollars := requests.Dollars(o.JournalPrices[i])
		if r.Dollars != nil {
			dollars += *r.Dollars
		}
		r.Dollars = new(requestbudget.RoundDollars(dollars))
	}
	return r
}

// deciding returns the model's result if only that has not passed, which points to wpd or this machine.
func (r *proofReport) deciding() *proofResult {
	if r.Store.Verdict == proofPassed && r.Model != nil {
		return r.Model
	}
	return r.Store
}

// Err returns the command's error, with its exit code; nil if the proof has passed.
func (r *proofReport) Err() error {
	result := r.deciding()
	if result.Verdict == proofPassed {
		return nil
	}
	err := fmt.Errorf("%s: %w", result.Step, result.Err)
	if result == r.Model {
		err = fmt.Errorf("on the model of S3: %w", err)
	}
	switch {
	case result.brokeAPromise && result == r.Store:
		return exit.Advise(exit.WithCode(exit.DataLoss, err), "use another store; docs/operations/stores.md says which are known, and what to set")
	case result.Verdict == proofFailed:
		return exit.Advise(exit.WithCode(exit.DataLoss, err), "test the store alone, without --prove; if it passes, report this to wpd's maintainers")
	case errors.Is(err, errStillListed):
		return exit.Advise(exit.WithCode(exit.Unavailable, err), "list that prefix later, and delete what is still there")
	}
	return exit.Advise(exit.WithCode(exit.Unavailable, err), exit.CheckAccess+"; wpd doctor without --prove tests the store alone")
}

// Print shows the report to a person.
func (r *proofReport) Print(w io.Writer, ink output.Ink) error {
	if err := r.printTimes(w, ink); err != nil {
		return err
	}
	s := r.Store
	store := r.Scheme
	if r.OwnEndpoint {
		store += ", at an endpoint of its own"
	}
	requests := fmt.Sprintf("%s of at most %s", output.Count(s.Requests.Total()), output.Count(r.Limits.Total()))
	for i, journal := range s.JournalRequests {
		requests += fmt.Sprintf(", %s to journal bucket %d", output.Count(journal.Total()), i+1)
	}
	if r.Dollars != nil {
		requests += ", for " + requestbudget.DollarsText(*r.Dollars)
	}
	removed := "everything that it wrote"
	if s.Left != "" {
		removed = ink.Red("perhaps not everything: delete what is left below " + s.Left + ", which follows the URL's prefix if that has one")
		if len(s.JournalRequests) > 0 {
			removed += ink.Red(", also in the journal buckets")
		}
	}
	fields := [][2]string{
		{"wpd", strings.TrimSpace(r.Wpd.Version+" "+r.Wpd.Commit) + ", on " + r.Wpd.Platform + " with " + output.Plural(r.Cores, "core")},
		{"store", store},
		{deploymentStateless, countsText(s.Faults[deploymentStateless])},
		{deploymentCluster, countsText(s.Faults[deploymentCluster])},
		{"requests", requests},
		{"failed requests", countsText(s.Failures)},
		{"removed", removed},
		{"took", output.Duration(output.Seconds(r.Seconds))},
		{"verdict", proofVerdictText(ink, s)},
	}
	if r.Model != nil && r.Model.Verdict != proofPassed {
		fields = append(fields, [2]string{"on the model", proofVerdictText(ink, r.Model)})
	}
	return output.Fields(w, ink, fields)
}

func (r *proofReport) printTimes(w io.Writer, ink output.Ink) error {
	var rows [][]string
	figures := []string{string(kindCreate), string(kindRead), string(kindList), string(kindDelete)}
	for i := range r.Store.JournalRequests {
		figures = append(figures, figureJournalCreate(i))
	}
	figures = append(figures, figureStatelessAppend, figureStatelessKill, figureClusterAppend, figureClusterKill, figureClusterPause)
	for _, figure := range figures {
		if t := r.Store.Times[figure]; t.Count > 0 {
			rows = append(rows, slices.Concat([]string{figure, output.Count(t.Count)}, timeCells(r.Store, figure), timeCells(r.Model, figure)))
		}
	}
	if len(rows) == 0 {
		return nil
	}
	columns := []output.Column{{Title: "TIME OF", Left: true}, {Title: "COUNT"}, {Title: "P50"}, {Title: "P99"}, {Title: "MODEL P50"}, {Title: "MODEL P99"}}
	if err := output.Table(w, ink, columns, rows); err != nil {
		return err
	}
	_, err := fmt.Fprintln(w)
	return err
}

// timeCells leaves out a 99th percentile of fewer than 100 measurements. r may be nil.
func timeCells(r *proofResult, figure string) []string {
	cells := []string{"-", "-"}
	if r == nil {
		return cells
	}
	t := r.Times[figure]
	if t.Count > 0 {
		cells[0] = output.Micros(t.P50)
	}
	if t.Count >= 100 {
		cells[1] = output.Micros(t.P99)
	}
	return cells
}

func countsText(counts map[string]int) string {
	var parts []string
	for _, name := range slices.Sorted(maps.Keys(counts)) {
		parts = append(parts, fmt.Sprintf("%s (%s)", name, output.Count(counts[name])))
	}
	if len(parts) == 0 {
		return "-"
	}
	return strings.Join(parts, ", ")
}

func proofVerdictText(ink output.Ink, r *proofResult) string {
	switch r.Verdict {
	case proofPassed:
		return ink.Green(fmt.Sprintf("passed: all %s acknowledged entries were read back, and the store never contradicted itself", output.Count(r.Acknowledged)))
	case proofFailed:
		return ink.Red(fmt.Sprintf("FAILED at %q: %s", r.Step, r.Why))
	}
	return fmt.Sprintf("unclear, ended at %q: %s", r.Step, r.Why)
}

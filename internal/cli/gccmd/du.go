package gccmd

import (
	"context"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/requestbudget"
	"github.com/wpd-io/wpd/internal/cli/notice"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/maintenance/gc"
)

// duRow is a log, or the total. The dollars are nil if no price is known.
type duRow struct {
	Name             string   `json:"name,omitempty"`
	Bytes            uint64   `json:"bytes"`
	LiveBytes        uint64   `json:"live_bytes"`
	ReclaimableBytes uint64   `json:"reclaimable_bytes"`
	Objects          uint64   `json:"objects"`
	RequestsPerHour  float64  `json:"requests_per_hour"`
	StorageDollars   *float64 `json:"storage_dollars_per_month,omitempty"`
	RequestDollars   *float64 `json:"request_dollars_per_month,omitempty"`
	Dollars          *float64 `json:"dollars_per_month,omitempty"`
	UncleanedBytes   *uint64  `json:"uncleaned_bytes,omitempty"` // nil unless the log is compacted by key
	UncleanedShare   *float64 `json:"uncleaned_share,omitempty"`

	storage, requests float64 // dollars, not rounded
}

// Usage is what wpd du prints.
type Usage struct {
	Bucket             string              `json:"bucket"`
	Prices             string              `json:"prices,omitempty"`
	Logs               []duRow             `json:"logs"`
	Total              duRow               `json:"total"`
	ReclaimableObjects uint64              `json:"reclaimable_objects"`
	Requests           notice.RequestRates `json:"requests_per_hour"`
	Skipped            []string            `json:"skipped,omitempty"`
	TrashBytes         uint64              `json:"trash_bytes"`
	Trash              []duItem            `json:"trash"`

	trashDollars float64
}

// duItem is an item of the trash.
type duItem struct {
	ID    uint64 `json:"id"`
	Name  string `json:"name"`
	Bytes uint64 `json:"bytes"`
}

// NewDuCommand returns wpd du.
func NewDuCommand() *cobra.Command {
	var prices []string
	cmd := &cobra.Command{
		Use:   "du [PREFIX]",
		Short: "Show the space and the cost of each log",
		Long: `Show what each log, and the whole cluster, takes of the bucket. PREFIX limits the logs
that are listed; the total always covers everything.

  STORED       its objects, or its share of those that hold several logs
  LIVE         its batches that are neither trimmed nor expired, as stored
  RECLAIMABLE  what wpd gc run would free
  OBJECTS      objects with entries of it; a shared one counts for each of its logs
  REQUESTS/H   requests to the bucket, averaged over the last hour. A log has its share
               of the creates. Reads, listings and deletes count only in the total.
  $/MONTH      storage and requests at list prices, without traffic, and without journal
               buckets: wpd status prices those
  UNCLEANED    the share of LIVE that waits for cleaning, if a log is compacted by key

The row (trash) has what only the trash keeps, which counts for no log. A second table
divides it among the items. Entries that several items keep count for the newest.

The total also has indexes, checkpoints, deleted logs and objects that wait for deletion.
The figures of a log are estimates; docs/use/retention.md says how they are made.

The command lists the bucket, reads every index, and makes one small read of each object
that a cycle would delete.`,
		Example: `  wpd du
  wpd du orders/ --prices s3
  wpd du --prices gs,storage=0.023 -o json | jq .total`,
		Args: cobra.MaximumNArgs(1),
	}
	notice.AddPricesFlag(cmd, &prices)
	return onCluster(cmd, new(true), func(ctx context.Context, c *wpd.Client, args []string) error {
		prefix := ""
		if len(args) > 0 {
			prefix = args[0]
		}
		u, err := c.Usage(ctx, prefix)
		if err != nil {
			return err
		}
		if bucket, _ := cmd.Flags().GetString("bucket"); bucket != "" {
			u.Bucket = blobstore.Redact(bucket) // the sandbox has no URL
		}
		p, err := requestbudget.PricesOf(u.Bucket, prices)
		if err != nil {
			return err
		}
		r := duOf(u, p)
		if err := output.Result(cmd, r, r.print); err != nil {
			return err
		}
		return checkSpaceComplete(cmd.ErrOrStderr(), u.Skipped)
	})
}

// checkSpaceComplete only warns of a node whose requests are missing. They are an estimate that it keeps in memory,
// and the figures of space do not depend on it.
func checkSpaceComplete(warnings io.Writer, skipped []string) error {
	var ofSpace []string
	for _, what := range skipped {
		if strings.HasPrefix(what, gc.RequestsLeftOut) {
			fmt.Fprintln(warnings, "warning: the requests and their cost leave out "+what)
		} else {
			ofSpace = append(ofSpace, what)
		}
	}
	return checkComplete(ofSpace)
}

func duOf(u wpd.Usage, p *requestbudget.Prices) *Usage {
	row := func(name string, s wpd.Space, requests notice.RequestRates) duRow {
		r := duRow{Name: name, Bytes: s.Bytes, LiveBytes: s.LiveBytes, ReclaimableBytes: s.ReclaimableBytes, Objects: s.Objects, RequestsPerHour: output.Round(requests.Sum())}
		if p != nil {
			r.storage, r.requests = p.StoragePerMonth(s.Bytes), requests.DollarsPerMonth(p)
			r.StorageDollars, r.RequestDollars, r.Dollars = new(requestbudget.RoundDollars(r.storage)), new(requestbudget.RoundDollars(r.requests)), new(requestbudget.RoundDollars(r.storage+r.requests))
		}
		return r
	}
	all := notice.RequestRates(u.Requests)
	r := &Usage{Bucket: u.Bucket, Logs: []duRow{}, Total: row("", u.Space, all), ReclaimableObjects: u.ReclaimableObjects, Requests: all.Rounded(), Skipped: u.Skipped}
	if p != nil {
		r.Prices = p.Source
		r.trashDollars = p.StoragePerMonth(u.TrashBytes)
	}
	r.TrashBytes = u.TrashBytes
	r.Trash = []duItem{}
	for _, item := range u.Trash {
		r.Trash = append(r.Trash, duItem(item))
	}
	for _, l := range u.Logs {
		x := row(l.Name, l.Space, notice.RequestRates{Create: l.CreatesPerHour})
		if l.Compacted {
			x.UncleanedBytes, x.UncleanedShare = &l.UncleanedBytes, new(float64(l.UncleanedBytes)/float64(max(l.LiveBytes, 1)))
		}
		r.Logs = append(r.Logs, x)
	}
	return r
}

func (r *Usage) print(w io.Writer, ink output.Ink) error {
	var rows [][]string
	compacted := slices.ContainsFunc(r.Logs, func(x duRow) bool { return x.UncleanedShare != nil })
	add := func(name string, x duRow) {
		dollars := "-"
		if x.Dollars != nil {
			dollars = requestbudget.DollarsText(x.storage + x.requests)
		}
		row := []string{
			name, output.Size(int64(x.Bytes)), output.Size(int64(x.LiveBytes)), output.Size(int64(x.ReclaimableBytes)),
			output.Count(x.Objects), output.Count(int64(math.Round(x.RequestsPerHour))), dollars,
		}
		if x.UncleanedShare != nil {
			row = append(row, output.Share(*x.UncleanedShare))
		} else if compacted {
			row = append(row, "-")
		}
		rows = append(rows, row)
	}
	for _, l := range r.Logs {
		add(l.Name, l)
	}
	if r.TrashBytes > 0 {
		rows = append(rows, r.trashRow(compacted))
	}
	add("(total)", r.Total) // no log can have that name
	columns := []output.Column{{Title: "LOG", Left: true}, {Title: "STORED"}, {Title: "LIVE"}, {Title: "RECLAIMABLE"}, {Title: "OBJECTS"}, {Title: "REQUESTS/H"}, {Title: "$/MONTH"}}
	if compacted {
		columns = append(columns, output.Column{Title: "UNCLEANED"})
	}
	if err := output.Table(w, ink, columns, rows); err != nil {
		return err
	}
	if err := r.printTrash(w, ink); err != nil {
		return err
	}
	note := notice.NoPrices
	if r.Prices != "" {
		note = fmt.Sprintf("per month: %s for storage, %s for requests (list prices without traffic: %s)", requestbudget.DollarsText(r.Total.storage), requestbudget.DollarsText(r.Total.requests), r.Prices)
	}
	_, err := fmt.Fprintf(w, "\n%s\n", ink.Dim(note))
	return err
}

func (r *Usage) trashRow(compacted bool) []string {
	row := []string{"(trash)", output.Size(int64(r.TrashBytes)), "-", "-", "-", "-", "-"}
	if r.Prices != "" {
		row[len(row)-1] = requestbudget.DollarsText(r.trashDollars)
	}
	if compacted {
		row = append(row, "-")
	}
	return row
}

func (r *Usage) printTrash(w io.Writer, ink output.Ink) error {
	if len(r.Trash) == 0 {
		return nil
	}
	var rows [][]string
	for _, item := range r.Trash {
		rows = append(rows, []string{item.Name, fmt.Sprint(item.ID), output.Size(int64(item.Bytes))})
	}
	if _, err := fmt.Fprintln(w); err != nil {
		return err
	}
	return output.Table(w, ink, []output.Column{{Title: "IN THE TRASH", Left: true}, {Title: "ID"}, {Title: "STORED"}}, rows)
}

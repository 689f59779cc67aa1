package doctorcmd

import (
	"context"
	"errors"
	"fmt"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/drivers"
	"github.com/wpd-io/wpd/blobstore/requestbudget"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
)

// proveMax bounds the memory for the keys and entries that a proof remembers.
const proveMax = time.Hour

// storeTestFlags belong to the test of the store alone.
var storeTestFlags = []string{"key-store", "rounds", "processes", "quick", "speed", "timeout", "clear-verdict"}

func (c *doctorConfig) checkProof(cmd *cobra.Command) error {
	if c.prove < time.Second || c.prove > proveMax {
		return exit.Usagef(cmd, "--prove is %v; want 1s to 1h, for example 2m", c.prove)
	}
	for _, name := range storeTestFlags {
		if cmd.Flags().Changed(name) {
			return exit.Usagef(cmd, "--%s is for the test of the store alone; leave out either that or --prove", name)
		}
	}
	if strings.HasPrefix(c.bucket, "mem:") {
		return exit.Usagef(cmd, "--prove needs a bucket that several processes share, which mem:// is not; give a directory or a cloud's bucket")
	}
	return drivers.CheckURL(c.bucket)
}

// runProof is wpd doctor --prove.
func (c *doctorConfig) runProof(cmd *cobra.Command) error {
	if err := c.checkProof(cmd); err != nil {
		return err
	}
	prices, err := requestbudget.PricesOf(c.bucket, c.prices)
	if err != nil {
		return exit.UsageError(cmd, err)
	}
	progress := output.NewProgress(cmd)
	o := proofOptions{Bucket: c.bucket, Prefix: newProofPrefix(), Duration: c.prove, Limits: proofLimits(c.prove)}
	o.JournalBuckets = c.journalBuckets
	for _, url := range c.journalBuckets {
		p, err := requestbudget.JournalPricesOf(url, c.prices)
		if err != nil {
			return exit.UsageError(cmd, err)
		}
		o.JournalPrices = append(o.JournalPrices, p)
	}
	o.Progress = func(step string) { progress.Say("%s", step) }
	fmt.Fprintln(cmd.ErrOrStderr(), announcement(o, prices))
	ctx, stop := untilHangup(cmd.Context())
	defer stop()
	began := time.Now()
	store, model := runProof(ctx, o)
	progress.Clear()
	report := newProofReport(o, prices, store, model, time.Since(began))
	err = output.Result(cmd, report, report.Print)
	onlyInterrupted := ctx.Err() != nil && report.Verdict == proofUnclear && store.Left == ""
	if !onlyInterrupted {
		return errors.Join(report.Err(), err)
	}
	if err != nil { // after a hangup, the terminal is gone
		fmt.Fprintf(cmd.ErrOrStderr(), "%s: interrupted; its objects are removed, but the report is lost: %v\n", cmd.CommandPath(), err)
	}
	return &exit.QuietError{Code: exit.Interrupted}
}

// untilHangup lets a proof clean up when its terminal is closed, unless it was started with nohup.
func untilHangup(ctx context.Context) (context.Context, context.CancelFunc) {
	if signal.Ignored(syscall.SIGHUP) {
		return context.WithCancel(ctx)
	}
	return signal.NotifyContext(ctx, syscall.SIGHUP)
}

// announcement says what a proof will do. prices may be nil.
func announcement(o proofOptions, prices *requestbudget.Prices) string {
	cost := "This bucket has no list prices; --prices gives them."
	if prices != nil {
		cost = fmt.Sprintf("They cost at most %s (prices: %s).", requestbudget.DollarsText(o.Limits.Dollars(prices)), prices.Source)
	}
	text := fmt.Sprintf("This injects faults for %v, and then checks the result. It writes only below %s, and removes that.\nIt stops at %s requests. %s",
		o.Duration, o.WholePrefix(), output.Count(o.Limits.Total()), cost)
	for i, url := range o.JournalBuckets {
		text += fmt.Sprintf("\nIn the journal bucket %s it writes only below %s, with the same limit", blobstore.Redact(url), proofOptions{Bucket: url, Prefix: o.Prefix}.WholePrefix())
		if p := o.JournalPrices[i]; p != nil {
			text += ", for at most " + requestbudget.DollarsText(o.Limits.Dollars(p))
		}
		text += "."
	}
	return text
}

package topiccmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/lookup"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/txn"
)

// NewTransactionCommand returns wpd transaction.
func NewTransactionCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "transaction",
		Aliases: []string{"transactions", "txn"},
		Short:   "List, show and abort transactions",
		Long: `A transaction writes to several logs, all or nothing. Kafka producers with a
transactional.id make them, and so does wpd append --multi. Readers stop at the first
entry of an open transaction until it is committed, is aborted or times out.`,
		Example: `  wpd transaction list --open
  wpd transaction show billing-1
  wpd transaction abort billing-1`,
		Args: cmdline.KnownCommand,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newTransactionListCommand(), newTransactionShowCommand(), newTransactionAbortCommand())
	return cmd
}

type transactionJSON struct {
	ID       string     `json:"id"`
	State    string     `json:"state"`
	Producer int64      `json:"producer_id,string"` // it has more digits than jq keeps
	Epoch    int32      `json:"epoch"`
	Timeout  float64    `json:"timeout_seconds"`
	Began    *time.Time `json:"began,omitempty"`
	Updated  time.Time  `json:"updated"`
	Logs     []string   `json:"logs,omitempty"`
	Offsets  bool       `json:"has_offsets,omitempty"`
	EndedBy  string     `json:"last_ended_by,omitempty"`
	Problem  string     `json:"problem,omitempty"`
	Sequence *uint64    `json:"sequence,omitempty"`
}

func makeTransactionJSON(t *logv1.Transaction) transactionJSON {
	j := transactionJSON{
		ID: t.Id, State: t.State, Producer: t.ProducerId, Epoch: t.Epoch, Timeout: float64(t.TimeoutMicros) / 1e6, Updated: time.UnixMicro(t.UpdatedMicros).UTC(),
		Logs: t.Logs, Offsets: t.Offsets, EndedBy: t.EndedBy, Problem: t.Problem, Sequence: t.Sequence,
	}
	if t.BeganMicros != 0 {
		j.Began = new(time.UnixMicro(t.BeganMicros).UTC())
	}
	return j
}

func (j transactionJSON) openFor() string {
	if j.Began == nil {
		return "-"
	}
	return max(time.Since(*j.Began), 0).Round(100 * time.Millisecond).String()
}

// transactionCommand gives a command its connection.
func transactionCommand(cmd *cobra.Command, args cobra.PositionalArgs, run func(ctx context.Context, a *client.Admin, arg string) error) *cobra.Command {
	cmd.Args, cmd.ValidArgsFunction = args, cobra.NoFileCompletions
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		ctx, a, done, err := connect.Admin(cmd)
		if err != nil {
			return err
		}
		return connect.JoinDone(run(ctx, a, cmd.Flags().Arg(0)), done)
	}
	connect.AddFlags(cmd)
	return cmd
}

func newTransactionListCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "list [PREFIX]",
		Aliases: []string{"ls"},
		Short:   "List transactional ids and their states",
		Long: `List your transactional ids, or those that start with PREFIX. The state Ongoing means an
open transaction. PrepareCommit and PrepareAbort mean that it is decided, and that some
logs lack its marker. With -o json each id is one line.

An id is listed only if you have the permission transaction on it; describe is not enough.`,
		Example: `  wpd transaction list --open
  wpd transaction list --log orders~3`,
	}
	open := cmd.Flags().Bool("open", false, "only the ids whose transaction is open or lacks markers")
	log := cmd.Flags().String("log", "", "only the transactions that hold back the readers of this `LOG`")
	return transactionCommand(cmd, cobra.MaximumNArgs(1), func(ctx context.Context, a *client.Admin, prefix string) (err error) {
		r := &logv1.ListTransactionsRequest{Prefix: strings.ToValidUTF8(prefix, "\x00"), Open: *open}
		if cmd.Flags().Changed("log") {
			if r.LogId, err = logIDOf(cmd, *log); err != nil {
				return err
			}
		}
		var rows [][]string
		printRows := func() error {
			columns := []output.Column{{Title: "ID", Left: true}, {Title: "STATE", Left: true}, {Title: "OPEN FOR"}, {Title: "TIMEOUT"}, {Title: "PRODUCER"}, {Title: "EPOCH"}}
			return output.Table(cmd.OutOrStdout(), output.InkFor(cmd, cmd.OutOrStdout()), columns, rows)
		}
		restricted := false
		for more := true; more; {
			page, err := a.ListTransactions(ctx, r)
			if err != nil && len(rows) > 0 { // a shard may wait at a loss
				return errors.Join(err, printRows())
			}
			if err != nil {
				return err
			}
			for _, t := range page.GetTransactions() {
				j := makeTransactionJSON(t)
				r.After = j.ID
				if !output.WantsObjects(cmd) {
					rows = append(rows, []string{j.ID, j.State, j.openFor(), output.Seconds(j.Timeout).String(), fmt.Sprint(j.Producer), fmt.Sprint(j.Epoch)})
				} else if err := output.Object(cmd, j); err != nil {
					return err
				}
			}
			more = page.GetMore()
			restricted = page.GetRestricted()
		}
		if restricted {
			fmt.Fprintln(cmd.ErrOrStderr(), "ids on which you lack the permission transaction are not listed, so there may be open transactions that you do not see")
		}
		if output.WantsObjects(cmd) || restricted && len(rows) == 0 {
			return nil
		} else if len(rows) == 0 {
			_, err = fmt.Fprintln(cmd.ErrOrStderr(), "no transactions")
			return err
		}
		return printRows()
	})
}

func logIDOf(cmd *cobra.Command, name string) (id uint64, _ error) {
	ctx, c, done, err := connect.Client(cmd)
	if err != nil {
		return 0, err
	}
	log, err := lookup.Partition(ctx, cmd, c, name)
	if err == nil {
		id = uint64(log.ID())
	}
	return id, connect.JoinDone(err, done)
}

func newTransactionShowCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "show ID",
		Short:   "Show a transactional id and the logs of its open transaction",
		Long:    `Show the state of a transactional id, the logs whose readers it holds back, and what ended` + "\nits last transaction.",
		Example: `  wpd transaction show billing-1`,
	}
	return transactionCommand(cmd, cobra.ExactArgs(1), func(ctx context.Context, a *client.Admin, id string) error {
		t, err := a.Transaction(ctx, id)
		if err != nil {
			return adviseTransaction(err, id)
		}
		j := makeTransactionJSON(t)
		fields := [][2]string{
			{"id", j.ID}, {"state", j.State}, {"open for", j.openFor()}, {"timeout", output.Seconds(j.Timeout).String()},
			{"producer", fmt.Sprintf("%d, epoch %d", j.Producer, j.Epoch)}, {"logs", strings.Join(j.Logs, ", ")},
			{"last ended by", j.EndedBy}, {"updated", j.Updated.Format(time.RFC3339)}, {"problem", j.Problem},
		}
		if j.Offsets {
			fields = append(fields, [2]string{"offsets", "pending"})
		}
		if j.Sequence != nil {
			fields = append(fields, [2]string{"sequence", fmt.Sprint(*j.Sequence)})
		}
		fields = slices.DeleteFunc(fields, func(f [2]string) bool { return f[1] == "" })
		return output.Result(cmd, j, func(w io.Writer, ink output.Ink) error { return output.Fields(w, ink, fields) })
	})
}

func newTransactionAbortCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "abort ID",
		Short: "Abort an open transaction",
		Long: `Abort the open transaction of an id in all its logs, as its timeout would. Its producer's
commit then fails. If no transaction is open, the command fails with exit code 4.

Flink keeps a transaction open from a checkpoint until its commit, also across a restart
of the job. Aborting that one loses its records.`,
		Example: `  wpd transaction abort billing-1`,
	}
	return transactionCommand(cmd, cobra.ExactArgs(1), func(ctx context.Context, a *client.Admin, id string) error {
		if err := a.AbortTransaction(ctx, id); err != nil {
			return adviseTransaction(err, id)
		}
		_, err := fmt.Fprintln(cmd.ErrOrStderr(), "aborted the transaction of", id)
		return err
	})
}

func adviseTransaction(err error, id string) error {
	switch {
	case errors.Is(err, wpd.ErrUncertain):
		return exit.Advise(err, output.ShellWords("wpd", "transaction", "show", id)+" shows its state")
	case errors.Is(err, txn.ErrState):
		return exit.WithCode(exit.Conflict, exit.Advise(err, "wpd transaction list --open shows the open ones"))
	case errors.Is(err, wpd.ErrNotFound):
		return exit.Advise(err, "wpd transaction list shows the ids")
	}
	return err
}

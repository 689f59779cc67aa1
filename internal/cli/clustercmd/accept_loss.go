package clustercmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/cli/verifycmd"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/adopt"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/visibility"
)

func newClusterAcceptLossCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "accept-loss CHAIN",
		Short: "Give up the entries that a chain has lost",
		Long: `Give up what a chain has lost. wpd verify names this command if it finds no intact copy
of lost entries, and wpd status if a chain's journals are gone.

After a loss in the bucket, the command reads the chain, lists what is lost, and records
that. Readers still get data loss at those LSNs. But wpd verify and wpd backup exit with 0
again, and compaction, cleaning, cursors, groups and transactions go on without the lost
entries. Backups may then delete their copies of them. The command lists the cluster's
backups, and exits with 4 if one that is a directory on this machine can repair the loss.
It searches no other, so run wpd verify first. It leaves out what wpd cluster recover can
rebuild.

If too few of a chain's journals answer, the command lets the chain be sealed. Until then
its logs take no appends. If the missing nodes can be started with their journals, do that
instead: then nothing is lost. The command refuses while one of them still answers Raft.
If the journals are buckets, name those that are left in journal_buckets first. The command
refuses while one node can use such a bucket and another does not name it.
The entries in the journals that are left are kept. Later ones that were acknowledged
may be lost. Each log on the chain then skips 4,294,967,296 LSNs, so that none is used
twice, and readers get data loss for that range. The command lists the ranges. A writer
whose entries are lost ends with data loss; wpd append --resume appends them again.

The command asks for confirmation. Without a terminal it requires --yes.`,
		Example: "  wpd cluster accept-loss 17",
		Args:    cobra.ExactArgs(1),
	}
	connect.AddFlags(cmd)
	cmdline.AddYesFlag(cmd)
	return withAdmin(cmd, func(ctx context.Context, a *client.Admin, args []string) error {
		chain, err := strconv.ParseUint(args[0], 10, 64)
		if err != nil {
			return exit.Usagef(cmd, "chain %q: want its epoch as wpd status or wpd verify shows it, for example 17", args[0])
		}
		err = acceptLoss(ctx, cmd, a, chain)
		if errors.Is(err, api.ErrForbidden) {
			return exit.WithCode(exit.Conflict, err)
		}
		return err
	})
}

// acceptedLoss is the result of wpd cluster accept-loss. The lists of a loss in the bucket may be shorter than their totals.
type acceptedLoss struct {
	Chain        uint64            `json:"chain_epoch"`
	Lost         []adopt.LostRange `json:"lost"`
	LostTotal    uint64            `json:"lost_total"`
	Objects      []string          `json:"objects,omitempty"` // each is the first of a run
	ObjectsTotal uint64            `json:"objects_total"`
}

func acceptLoss(ctx context.Context, cmd *cobra.Command, a *client.Admin, chain uint64) error {
	yes, err := cmd.Flags().GetBool("yes")
	if err != nil {
		return err
	}
	loss, err := a.AcceptLoss(ctx, &adminv1.AcceptLossRequest{ChainEpoch: chain, DryRun: true})
	switch {
	case err != nil:
		return err
	case loss.GetWaitsForJournals():
		return acceptJournalLoss(ctx, cmd, a, chain)
	case len(loss.GetDigest()) == 0:
		nothing := fmt.Errorf("chain %d does not wait for journals, and has lost nothing that is still to be accepted", chain)
		return exit.Advise(exit.WithCode(exit.Usage, nothing), "wpd verify says what is damaged, and names the next command")
	}
	if err := verifycmd.CheckBackups(ctx, cmd, a, chain); err != nil {
		return err
	}
	if yes {
		loss, err = a.AcceptLoss(ctx, &adminv1.AcceptLossRequest{ChainEpoch: chain})
	} else {
		loss, err = confirmLoss(ctx, cmd, a, chain, loss)
	}
	if err != nil {
		return err
	}
	result := acceptedLoss{
		Chain: chain, Lost: lostRanges(loss.GetLost()), LostTotal: loss.GetLostTotal(),
		Objects: loss.GetObjects(), ObjectsTotal: loss.GetObjectsTotal(),
	}
	return output.Result(cmd, result, func(w io.Writer, ink output.Ink) error {
		listed := ""
		if yes {
			listed = lossText(ink, loss)
		}
		_, err := fmt.Fprintf(w, "%sthe loss of chain %d is accepted; run wpd verify to see if anything else is damaged\n", listed, chain)
		return err
	})
}

// confirmLoss shows the result of a dry run, asks, and accepts just that loss.
func confirmLoss(ctx context.Context, cmd *cobra.Command, a *client.Admin, chain uint64, loss *adminv1.AcceptLossResponse) (*adminv1.AcceptLossResponse, error) {
	stderr := cmd.ErrOrStderr()
	if _, err := io.WriteString(stderr, lossText(output.InkFor(cmd, stderr), loss)); err != nil {
		return nil, err
	}
	what := fmt.Sprintf("This gives up what chain %d has lost, and backups may then delete their copies of it", chain)
	if err := cmdline.Confirm(ctx, cmd, what, strconv.FormatUint(chain, 10)); err != nil {
		return nil, err
	}
	return a.AcceptLoss(ctx, &adminv1.AcceptLossRequest{ChainEpoch: chain, Digest: loss.GetDigest()})
}

func lossText(ink output.Ink, loss *adminv1.AcceptLossResponse) string {
	var text strings.Builder
	for _, l := range loss.GetLost() {
		fmt.Fprintf(&text, "%slog %s, %s\n", ink.Red("lost: "), l.GetLogName(), rangeText(l))
	}
	if left := loss.GetLostTotal() - uint64(len(loss.GetLost())); left > 0 {
		fmt.Fprintf(&text, "… and %s\n", output.Plural(int(left), "more range"))
	}
	for _, key := range loss.GetObjects() {
		fmt.Fprintf(&text, "%s%s\n", ink.Red("missing or damaged: "), key)
	}
	if left := loss.GetObjectsTotal() - uint64(len(loss.GetObjects())); left > 0 {
		fmt.Fprintf(&text, "… and %s\n", output.Plural(int(left), "more object"))
	}
	return text.String()
}

func rangeText(l *adminv1.LostRange) string {
	from, to := l.GetFromLsn(), l.GetToLsn()
	switch {
	case from == 0:
		return "entries of its cleaned part"
	case visibility.IsSkipped(wpd.LSN(from), wpd.LSN(to)):
		return fmt.Sprintf("LSNs [%d, %d), of which an unknown number had entries", from, to)
	}
	return fmt.Sprintf("LSNs [%d, %d)", from, to)
}

func lostRanges(ranges []*adminv1.LostRange) []adopt.LostRange {
	all := []adopt.LostRange{}
	for _, r := range ranges {
		all = append(all, adopt.LostRange{
			Name: r.GetLogName(), ID: wpd.LogID(r.GetLogId()),
			From: wpd.LSN(r.GetFromLsn()), To: wpd.LSN(r.GetToLsn()), Cleaned: r.GetFromLsn() == 0,
		})
	}
	return all
}

func acceptJournalLoss(ctx context.Context, cmd *cobra.Command, a *client.Admin, chain uint64) error {
	what := fmt.Sprintf("This gives up the entries of chain %d that are neither in the bucket nor in a journal that is left", chain)
	if err := cmdline.Confirm(ctx, cmd, what, strconv.FormatUint(chain, 10)); err != nil {
		return err
	}
	ranges, err := a.AcceptJournalLoss(ctx, chain)
	if err != nil {
		return err
	}
	result := acceptedLoss{Chain: chain, Lost: lostRanges(ranges), LostTotal: uint64(len(ranges))}
	return output.Result(cmd, result, func(w io.Writer, ink output.Ink) error {
		text := fmt.Sprintf("chain %d is sealed\n", chain)
		for _, l := range result.Lost {
			text += fmt.Sprintf("%slog %s is certain before LSN %d, and goes on at LSN %d\n", ink.Red("lost: "), l.Name, l.From, l.To)
		}
		if len(result.Lost) > 0 {
			text += "a consumer that writes to these logs may have committed past its lost results: check wpd group list and wpd cursor list\n"
		}
		_, err := io.WriteString(w, text)
		return err
	})
}

package clustercmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/cluster"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/wal/api"
)

func newClusterAcceptLossCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "accept-loss CHAIN",
		Short: "Give up the entries of a chain whose journals are gone",
		Long: `Let a chain be sealed although too few of its journals answer. Until it is sealed, its
logs take no appends. wpd status lists such chains. If the missing nodes can be started
with their journals, do that instead: then nothing is lost. The command refuses while
one of them still answers Raft.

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
			return exit.Usagef(cmd, "chain %q: want its epoch as wpd status shows it, for example 17", args[0])
		}
		if err := cmdline.Confirm(ctx, cmd, fmt.Sprintf("This gives up the entries of chain %d that are neither in the bucket nor in a journal that is left", chain), args[0]); err != nil {
			return err
		}
		ranges, err := a.AcceptJournalLoss(ctx, chain)
		if errors.Is(err, api.ErrForbidden) {
			return exit.WithCode(exit.Conflict, err)
		}
		if err != nil {
			return err
		}
		result := struct {
			Chain uint64              `json:"chain_epoch"`
			Lost  []cluster.LostRange `json:"lost"`
		}{chain, []cluster.LostRange{}}
		for _, r := range ranges {
			result.Lost = append(result.Lost, cluster.LostRange{Name: r.GetLogName(), ID: wpd.LogID(r.GetLogId()), From: wpd.LSN(r.GetFromLsn()), To: wpd.LSN(r.GetToLsn())})
		}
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
	})
}

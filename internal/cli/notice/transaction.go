package notice

import (
	"context"
	"fmt"
	"io"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/output"
)

// OpenTransaction says so if an open transaction holds back the readers of a log.
func OpenTransaction(stderr io.Writer, log string, stable, tail wpd.LSN) {
	if stable < tail {
		fmt.Fprintf(stderr, "note: reads end at LSN %d, before an open transaction; the log's tail is %d; see %s\n",
			stable, tail, output.ShellWords("wpd", "transaction", "list", "--log", log))
	}
}

// AnyOpenTransaction is OpenTransaction at a node. The command's work is done, so a node that does not answer is no error.
func AnyOpenTransaction(ctx context.Context, stderr io.Writer, log *wpd.Log) {
	ctx, cancel := context.WithTimeout(ctx, cmdline.WriterPatience)
	defer cancel()
	tail, err := log.Tail(ctx, wpd.AllowStale())
	if err != nil {
		return
	}
	if stable, err := log.Stable(ctx, wpd.AllowStale()); err == nil {
		OpenTransaction(stderr, log.Name(), stable, tail)
	}
}

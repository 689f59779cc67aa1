package statuscmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/rpc/client"
)

// healthPause is between two tries.
const healthPause = 100 * time.Millisecond

// health is what wpd health found.
type health struct {
	Status string `json:"status"` // serving or not_serving
	Addr   string `json:"addr"`
	Why    string `json:"why,omitempty"`
}

// NewHealthCommand returns wpd health.
func NewHealthCommand() *cobra.Command {
	var patience time.Duration
	cmd := &cobra.Command{
		Use:   "health",
		Short: "Check whether a server is ready",
		Long: `Check whether a server accepts appends and reads, and print the answer in one line.
The exit code is 0 if it does, and 5 if it does not or does not answer. A server that
reaches no majority of its cluster is not ready. Nor is one that does not reach its
bucket, unless the cluster writes logs to journals. With --wait, the command retries
until the server is ready or the time has passed. It needs no token.

A ready server does not mean that another may be stopped: see wpd cluster wait.`,
		Example: `  wpd health --addr 127.0.0.1:7070
  wpd health --wait 10s`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if patience < 0 {
				return exit.Usagef(cmd, "--wait is %v; want a time", patience)
			}
			t, err := connect.TargetOf(cmd)
			if err != nil {
				return err
			}
			ctx, cancel := t.Context(cmd.Context())
			defer cancel()
			return tellHealth(ctx, cmd, t.Addrs, patience, func(ctx context.Context) error { return askHealth(ctx, t) })
		},
	}
	connect.AddServerFlags(cmd)
	cmd.Flags().DurationVar(&patience, "wait", 0, "wait this long for the server to become ready")
	return cmd
}

// askHealth asks once. Nil: it serves.
func askHealth(ctx context.Context, t connect.Target) error {
	ctx, cancel := context.WithTimeout(ctx, connect.HealthTry)
	defer cancel()
	return connect.AdviseTLS(client.CheckHealth(ctx, t.ClientConfig(ctx)))
}

// tellHealth asks until the server serves or patience is over, and prints the
// outcome.
func tellHealth(ctx context.Context, cmd *cobra.Command, addr string, patience time.Duration, ask func(context.Context) error) error {
	deadline := time.Now().Add(patience)
	var err error
	for {
		if err = ask(ctx); err == nil || !errors.Is(err, wpd.ErrUnavailable) && !errors.Is(err, context.DeadlineExceeded) {
			break
		}
		if time.Until(deadline) < healthPause || retry.Sleep(ctx, healthPause) != nil {
			break
		}
	}
	switch code, _ := exit.Classify(err); {
	case cmd.Context().Err() != nil:
		return cmd.Context().Err()
	case err != nil && (code == exit.Usage || code == exit.NotAllowed): // nothing is known of the server
		return err
	}
	h := health{Status: "serving", Addr: addr}
	if err != nil {
		h.Status, h.Why = "not_serving", err.Error()
	}
	if printErr := output.Result(cmd, h, h.print); printErr != nil {
		return printErr
	}
	if err != nil {
		return &exit.QuietError{Code: exit.Unavailable}
	}
	return nil
}

func (h health) print(w io.Writer, ink output.Ink) error {
	line := ink.Green("serving") + "  " + h.Addr
	if h.Why != "" {
		line = ink.Red("not serving") + "  " + h.Addr + ": " + h.Why
	}
	_, err := fmt.Fprintln(w, line)
	return err
}

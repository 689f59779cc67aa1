package cmdline

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
)

// AddYesFlag adds --yes, which Confirm looks for.
func AddYesFlag(cmd *cobra.Command) {
	cmd.Flags().BoolP("yes", "y", false, "do not ask for confirmation")
}

// Asks reports whether Confirm would put a question.
func Asks(cmd *cobra.Command) bool {
	yes, _ := cmd.Flags().GetBool("yes")
	return !yes && output.IsTerminalInput(cmd.InOrStdin()) && output.IsTerminal(cmd.ErrOrStderr())
}

// Confirm asks before something is destroyed, and wants word typed. --yes skips
// the question, and is required without a terminal. A nil error means to go ahead.
func Confirm(ctx context.Context, cmd *cobra.Command, what, word string) error {
	if yes, _ := cmd.Flags().GetBool("yes"); yes {
		return nil
	}
	in, w := cmd.InOrStdin(), cmd.ErrOrStderr()
	if !Asks(cmd) {
		return exit.Usagef(cmd, "%s, and there is no terminal to ask at; add --yes if that is meant", what)
	}
	ink := output.InkFor(cmd, w)
	fmt.Fprintf(w, "%s.\nType %s to go ahead: ", ink.Bold(what), ink.Bold(word))
	answer, err := readLine(ctx, in)
	if err != nil {
		fmt.Fprintln(w)
		return err
	}
	if answer != word {
		return errors.New("not confirmed; nothing was done")
	}
	return nil
}

// readLine reads what is typed until Enter. A read of a terminal can't be
// interrupted: after ctx has ended it goes on until the process ends.
func readLine(ctx context.Context, in io.Reader) (string, error) {
	type typed struct {
		line string
		err  error
	}
	got := make(chan typed, 1)
	go func() {
		line, err := bufio.NewReader(in).ReadString('\n')
		if errors.Is(err, io.EOF) { // Ctrl-D: what was typed before is the answer
			err = nil
		}
		got <- typed{strings.TrimSpace(line), err}
	}()
	select {
	case t := <-got:
		return t.line, t.err
	case <-ctx.Done():
		return "", ctx.Err()
	}
}

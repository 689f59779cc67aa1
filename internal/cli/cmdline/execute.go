package cmdline

import (
	"context"
	"errors"
	"io"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
)

// InitRoot gives a root command the flags and the error handling that all
// commands share.
func InitRoot(root *cobra.Command) {
	root.SilenceUsage, root.SilenceErrors = true, true
	root.SetFlagErrorFunc(FlagError)
	output.AddFlags(root)
	CompleteValues(root, "output", "table", "json", "yaml")
	CompleteValues(root, "color", "auto", "always", "never")
}

// Program runs one command line and returns the exit code. The end of ctx interrupts it.
type Program func(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) int

// RunProcess runs a program with the arguments, the streams and the signals of this process.
// The first interrupt ends the command cleanly, the second one at once.
func RunProcess(program Program) int {
	signal.Ignore(syscall.SIGPIPE) // a reader that left is an error of the write, so that we clean up
	ctx, stop := untilSignal()
	defer stop()
	return program(ctx, os.Args[1:], os.Stdin, os.Stdout, os.Stderr)
}

// Execute runs one command line, reports its error and returns the exit code. The end of ctx counts as an interrupt.
func Execute(ctx context.Context, root *cobra.Command, args []string) int {
	useCommonSyntax(root)
	if asksForCompletion(args) {
		registerValues(root)
	}
	root.SetArgs(args)
	started := false
	root.PersistentPreRunE = func(cmd *cobra.Command, _ []string) error {
		if err := errors.Join(checkOutput(cmd), cmd.ValidateRequiredFlags()); err != nil {
			return err
		}
		started = true
		return nil
	}
	buckets := blobstore.OpenDefaults{Logger: output.Warnings(root.ErrOrStderr())}
	cmd, err := root.ExecuteContextC(blobstore.WithOpenDefaults(exit.WithSettings(ctx), buckets))
	if err == nil {
		return exit.Done
	}
	if !started { // arguments and flags, by cobra
		err = exit.UsageError(cmd, err)
		findOutputFlag(root, args)
	}
	return exit.Report(cmd, err, ctx.Err() != nil)
}

// findOutputFlag sets -o from a command line whose parsing may have failed before it.
func findOutputFlag(root *cobra.Command, args []string) {
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	flags.SetOutput(io.Discard)
	flags.ParseErrorsAllowlist.UnknownFlags = true
	flags.AddFlag(root.PersistentFlags().Lookup("output"))
	_ = flags.Parse(args) // the first error is the one to report
}

// untilSignal is a context that the first interrupt or SIGTERM ends. From when
// it has ended on, the next one ends the process.
func untilSignal() (ctx context.Context, stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	first := make(chan os.Signal, 1)
	signal.Notify(first, os.Interrupt, syscall.SIGTERM)
	go func() {
		select {
		case <-first:
		case <-ctx.Done():
		}
		signal.Stop(first)
		cancel()
	}()
	return ctx, cancel
}

func checkOutput(cmd *cobra.Command) error {
	for _, flag := range []struct {
		name   string
		values []string
	}{{"output", []string{"table", "json", "yaml"}}, {"color", []string{"auto", "always", "never"}}} {
		got, _ := cmd.Flags().GetString(flag.name)
		if !strings.Contains("|"+strings.Join(flag.values, "|")+"|", "|"+got+"|") {
			return exit.Usagef(cmd, "--%s is %q; want %s", flag.name, got, strings.Join(flag.values, " or "))
		}
	}
	return nil
}

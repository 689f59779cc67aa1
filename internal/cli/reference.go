package cli

import (
	"os"
	"path/filepath"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/wpd-io/wpd/internal/cli/config"
	"github.com/wpd-io/wpd/internal/cli/connect"
)

func newReferenceCommand() *cobra.Command {
	return &cobra.Command{
		Use:    "command-docs DIR",
		Short:  "Write the pages of docs/reference/commands",
		Hidden: true,
		Args:   cobra.ExactArgs(1),
		RunE:   func(cmd *cobra.Command, args []string) error { return writeReference(cmd.Root(), args[0]) },
	}
}

func writeReference(root *cobra.Command, dir string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	for name, text := range commandPages(root, sharedFlags()) {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			return err
		}
	}
	return nil
}

// sharedFlags lists larger sets before the sets that they include.
func sharedFlags() []flagSection {
	flagsOf := func(add func(*cobra.Command)) *pflag.FlagSet {
		cmd := &cobra.Command{}
		add(cmd)
		return cmd.Flags()
	}
	return []flagSection{
		{Title: "flags of all settings", Flags: flagsOf(config.New().AddFlags), Page: "../configuration.md#settings"},
		{Title: "connection flags", Flags: flagsOf(connect.AddFlags)},
		{Title: "credential flags", Flags: flagsOf(connect.AddCredentialFlags)},
	}
}

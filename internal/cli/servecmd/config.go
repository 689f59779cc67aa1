package servecmd

import (
	"cmp"
	"os"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/config"
	"github.com/wpd-io/wpd/internal/cli/exit"
)

// NewConfigCommand returns wpd config.
func NewConfigCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "config",
		Short:   "Show a server's settings",
		Example: "  wpd config show --config /etc/wpd/wpd.yaml",
		Args:    cmdline.KnownCommand,
		RunE:    func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newConfigShowCommand(), newConfigDocsCommand())
	return cmd
}

func newConfigShowCommand() *cobra.Command {
	s := config.New()
	cmd := &cobra.Command{
		Use:   "show",
		Short: "Print each setting that wpd serve would use, and its source",
		Long: `Print each setting that wpd serve would use with the same flags, environment and
file, and its source. A flag overrides a variable (WPD_…), a variable overrides the
file, and the file overrides the default. Secrets in the bucket URL are hidden. The
command opens neither the bucket nor the data directory.

Settings that wpd serve would refuse are printed, and then fail in the same way. A
missing bucket or data directory is only a warning.`,
		Example: `  wpd config show --config /etc/wpd/wpd.yaml
  WPD_CACHE=1GiB wpd config show -o json | jq -r 'select(.source != "default")'`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := s.Load(cmd, os.Environ()); err != nil {
				return err
			}
			return showSettings(cmd, s)
		},
	}
	s.AddFlags(cmd)
	return cmd
}

func newConfigDocsCommand() *cobra.Command {
	var file string
	cmd := &cobra.Command{
		Use:    "docs",
		Short:  "Write docs/reference/configuration.md",
		Hidden: true,
		Args:   cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			text, err := config.Docs()
			if err != nil {
				return err
			}
			if file != "" {
				return os.WriteFile(file, text, 0o644)
			}
			_, err = cmd.OutOrStdout().Write(text)
			return err
		},
	}
	cmd.Flags().StringVar(&file, "write", "", "write to `FILE` instead of stdout")
	return cmd
}

// validate is the check of the settings that wpd serve and wpd config show share.
func validate(cmd *cobra.Command, s *config.Settings) error {
	if err := s.CheckPairs(cmd); err != nil {
		return err
	}
	c := s.Config()
	c.Bucket = cmp.Or(c.Bucket, "mem://") // CheckRequired reports this, and a missing data directory
	if !c.Stateless && !c.ReadOnly {
		c.DataDir = cmp.Or(c.DataDir, "unset")
	}
	err := OpenAdvice(c.Validate())
	if code, _ := exit.Classify(err); err != nil && code == exit.Unexpected {
		return exit.WithCode(exit.Usage, err)
	}
	return err
}

// showSettings prints the settings, and then fails as wpd serve would. A missing bucket or
// data directory is only a warning, so that the defaults and a partial file can be shown.
func showSettings(cmd *cobra.Command, s *config.Settings) error {
	if err := s.CheckRequired(cmd); err != nil {
		s.Warnings = append(s.Warnings, "wpd serve would not start: "+err.Error())
	}
	if err := s.Print(cmd); err != nil {
		return err
	}
	return validate(cmd, s)
}

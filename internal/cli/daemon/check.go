package daemon

import (
	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd/internal/cli/config"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/node"
)

// validate is the check of the settings that wpd serve and wpd config show share.
func validate(c node.Config) error {
	err := OpenAdvice(c.Validate())
	if code, _ := exit.Classify(err); err != nil && code == exit.Unexpected {
		return exit.WithCode(exit.Usage, err)
	}
	return err
}

// ShowSettings prints the settings, and then fails as wpd serve would. A missing bucket or
// data directory is only a warning, so that the defaults and a partial file can be shown.
func ShowSettings(cmd *cobra.Command, s *config.Settings) error {
	if err := s.CheckRequired(cmd); err != nil {
		s.Warnings = append(s.Warnings, "wpd serve would not start: "+err.Error())
	}
	if err := s.Print(cmd); err != nil {
		return err
	}
	c := s.Config()
	if c.Bucket == "" {
		c.Bucket = "mem://"
	}
	if c.DataDir == "" {
		c.DataDir = "unset"
	}
	return validate(c)
}

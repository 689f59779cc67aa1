package servecmd

import (
	"cmp"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd/internal/cli/config"
	"github.com/wpd-io/wpd/internal/cli/exit"
)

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

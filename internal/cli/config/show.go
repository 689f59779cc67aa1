package config

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd/internal/cli/output"
)

// ShownSetting is a setting as wpd config show prints it.
type ShownSetting struct {
	Key    string `json:"key"`
	Value  string `json:"value"`
	Source string `json:"source"`          // default, file, environment or flag
	Where  string `json:"where,omitempty"` // which file, variable or flag
}

// Print prints every setting with its value and source.
func (s *Settings) Print(cmd *cobra.Command) error {
	out := cmd.OutOrStdout()
	for _, w := range s.Warnings {
		fmt.Fprintln(cmd.ErrOrStderr(), "warning:", w)
	}
	var rows [][]string
	for k := range s.all {
		from := s.source(k)
		if output.WantsObjects(cmd) {
			if err := output.Object(cmd, ShownSetting{k.key, k.shown(), from.kind, from.where}); err != nil {
				return err
			}
			continue
		}
		rows = append(rows, []string{k.key, k.shown(), from.String()})
	}
	if output.WantsObjects(cmd) {
		return nil
	}
	return output.Table(out, output.InkFor(cmd, out), []output.Column{{Title: "SETTING", Left: true}, {Title: "VALUE", Left: true}, {Title: "FROM", Left: true}}, rows)
}

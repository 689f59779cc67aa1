package config

import (
	"slices"
	"strings"
	"unicode"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd/internal/cli/cmdline"
)

// mainFlags are those that most servers need. Help lists them first.
var mainFlags = []string{"bucket", "data-dir", "listen", "http-listen", "insecure", "config"}

// AddFlags gives a command a flag for each setting, and --config. Its help lists
// them by group.
func (s *Settings) AddFlags(cmd *cobra.Command) {
	cmd.Flags().String("config", "", "YAML `FILE` with settings (default $"+configEnv+")")
	_ = cmd.MarkFlagFilename("config", "yaml", "yml") // it is there
	for k := range s.all {
		k.addFlag(cmd)
	}
	sections := []cmdline.FlagGroup{{Title: "Main flags", Names: mainFlags}}
	for _, g := range s.groups {
		section := cmdline.FlagGroup{Title: g.name}
		for _, k := range g.settings {
			section.Names = append(section.Names, k.flag())
		}
		sections = append(sections, section)
	}
	cmdline.GroupFlags(cmd, sections)
}

// AddFlagsOf gives a command flags for some settings.
func (s *Settings) AddFlagsOf(cmd *cobra.Command, keys ...string) {
	for k := range s.all {
		if slices.Contains(keys, k.key) {
			k.addFlag(cmd)
		}
	}
}

func (k *setting) addFlag(cmd *cobra.Command) {
	usage, _, _ := strings.Cut(strings.ReplaceAll(k.help, "`", ""), ". ")
	usage = strings.TrimSuffix(usage, ".")
	if len(usage) > 1 && (usage[1] == ' ' || unicode.IsLower(rune(usage[1]))) {
		usage = strings.ToLower(usage[:1]) + usage[1:]
	}
	if k.unset != "" {
		usage += " (default: " + k.unset + ")"
	}
	flag := cmd.Flags().VarPF(k.value, k.flag(), "", usage)
	switch v := k.value.(type) {
	case boolValue:
		flag.NoOptDefVal = "true"
	case *textValue:
		if v.words != nil {
			cmdline.CompleteValues(cmd, k.flag(), v.words...)
		}
		if v.kind == "dir" {
			_ = cmd.MarkFlagDirname(k.flag()) // it is there
		}
	}
}

// NoteFlags notes which settings came from flags, for a command that has no
// other source.
func (s *Settings) NoteFlags(cmd *cobra.Command) {
	for k := range s.all {
		if cmd.Flags().Changed(k.flag()) {
			s.from[k.key] = origin{sourceFlag, "--" + k.flag()}
		}
	}
}

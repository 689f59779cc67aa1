package cmdline

import (
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// FlagGroup is a section of a command's help.
type FlagGroup struct {
	Title string
	Names []string // of flags, in the order in which help lists them
}

// GroupFlags makes the help of cmd list its flags in sections. A flag appears in
// the first group that names it. Flags that no group names come last.
func GroupFlags(cmd *cobra.Command, groups []FlagGroup) {
	cmd.SetUsageFunc(func(cmd *cobra.Command) error {
		var b strings.Builder
		b.WriteString("Usage:\n  " + cmd.UseLine() + "\n")
		if cmd.HasExample() {
			b.WriteString("\nExamples:\n" + cmd.Example + "\n")
		}
		listed := make(map[string]bool)
		for _, g := range append(slices.Clone(groups), FlagGroup{Title: "Other flags", Names: flagNames(cmd)}) {
			section := pflag.NewFlagSet(g.Title, pflag.ContinueOnError)
			section.SortFlags = false
			for _, name := range g.Names {
				if !listed[name] {
					listed[name] = true
					section.AddFlag(cmd.Flag(name))
				}
			}
			if section.HasAvailableFlags() {
				b.WriteString("\n" + g.Title + ":\n" + section.FlagUsagesWrapped(helpColumns))
			}
		}
		_, err := io.WriteString(cmd.OutOrStderr(), b.String())
		return err
	})
}

// helpColumns is the width at which the help of grouped flags wraps.
const helpColumns = 120

// flagNames lists the flags of cmd, its own before the inherited ones.
func flagNames(cmd *cobra.Command) (names []string) {
	add := func(f *pflag.Flag) { names = append(names, f.Name) }
	cmd.LocalFlags().VisitAll(add)
	cmd.InheritedFlags().VisitAll(add)
	return names
}

package cli

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

const (
	commonTitle = "Flags of several commands"
	// commonPagesMin is on how many pages a flag must occur to be described in the index. A rarer flag belongs to
	// the subject of its pages, and a reader expects it there.
	commonPagesMin = 4
)

// flagWriter writes the flags of the commands on one page. It describes a flag once, and afterwards refers to that place.
// Two flags count as the same only if their help is the same.
type flagWriter struct {
	shared []flagSection
	places map[flagHelp]string // a link to where each flag is described
}

func newFlagWriter(shared []flagSection, common []flagHelp) *flagWriter {
	w := &flagWriter{shared: shared, places: make(map[flagHelp]string)}
	for _, f := range common {
		w.places[f] = fmt.Sprintf("[the list of commands](%s%s)", indexPage, anchor(commonTitle))
	}
	return w
}

// write describes the flags of cmd that are new, and links the others.
func (w *flagWriter) write(b *strings.Builder, cmd *cobra.Command) {
	own, sets := splitFlags(cmd, w.shared)
	var fresh []flagHelp
	var places []string
	names := make(map[string][]string)
	for _, f := range own {
		place, described := w.places[f]
		if !described {
			fresh = append(fresh, f)
			w.places[f] = fmt.Sprintf("[`%s`](%s)", cmd.CommandPath(), anchor(cmd.CommandPath()))
			continue
		}
		if names[place] == nil {
			places = append(places, place)
		}
		names[place] = append(names[place], "`--"+f.name+"`")
	}

	writeFlags(b, fresh)
	var sentences []string
	if len(sets) > 0 {
		sentences = append(sentences, fmt.Sprintf("It takes %s.", enumerate(sets)))
	}
	for _, place := range places {
		sentences = append(sentences, fmt.Sprintf("For %s, see %s.", enumerate(names[place]), place))
	}
	if len(sentences) > 0 {
		fmt.Fprintf(b, "\n%s\n", strings.Join(sentences, "\n"))
	}
}

// splitFlags returns links to the sets of which cmd has every flag, and its other flags. It leaves out those of every command.
func splitFlags(cmd *cobra.Command, shared []flagSection) (own []flagHelp, sets []string) {
	ofEveryCommand := visible(cmd.Root().PersistentFlags())
	own = without(slices.Concat(visible(cmd.LocalFlags()), visible(cmd.InheritedFlags())), ofEveryCommand)
	for _, s := range shared {
		set := visible(s.Flags)
		rest := without(own, set)
		if len(own)-len(rest) < len(set) {
			continue
		}
		own = rest
		target := s.Page
		if target == "" {
			target = indexPage + anchor(s.Title)
		}
		sets = append(sets, fmt.Sprintf("the [%s](%s)", s.Title, target))
	}
	return own, sets
}

// commonFlags returns the flags that the index describes, sorted by name. Commands refer to them by name,
// so no name occurs twice.
func commonFlags(root *cobra.Command, shared []flagSection) []flagHelp {
	var common []flagHelp
	pages := make(map[flagHelp]int)
	for _, topLevel := range documented(root) {
		for _, f := range flagsOfPage(topLevel, shared) {
			pages[f]++
			nameTaken := slices.ContainsFunc(common, func(c flagHelp) bool { return c.name == f.name })
			if pages[f] == commonPagesMin && !nameTaken {
				common = append(common, f)
			}
		}
	}
	slices.SortFunc(common, func(a, b flagHelp) int { return strings.Compare(a.name, b.name) })
	return common
}

// flagsOfPage returns each flag of cmd and its subcommands once, except those of shared sets.
func flagsOfPage(cmd *cobra.Command, shared []flagSection) []flagHelp {
	all, _ := splitFlags(cmd, shared)
	for _, sub := range documented(cmd) {
		all = append(all, without(flagsOfPage(sub, shared), all)...)
	}
	return all
}

// enumerate joins one or more items as in "a, b and c".
func enumerate(items []string) string {
	last := len(items) - 1
	if last == 0 {
		return items[0]
	}
	return strings.Join(items[:last], ", ") + " and " + items[last]
}

// flagHelp is the name of a flag, and its two columns in help.
type flagHelp struct{ name, syntax, meaning string }

// visible returns the flags that help shows, in its words. Only pflag knows which defaults it leaves out.
func visible(flags *pflag.FlagSet) (all []flagHelp) {
	flags.VisitAll(func(f *pflag.Flag) {
		if f.Hidden {
			return
		}
		one := pflag.NewFlagSet("", pflag.ContinueOnError)
		one.AddFlag(f)
		syntax, meaning, _ := strings.Cut(strings.TrimSpace(one.FlagUsages()), "  ")
		syntax = strings.TrimSuffix(syntax, "[=true|false]")
		all = append(all, flagHelp{f.Name, syntax, strings.Join(strings.Fields(meaning), " ")})
	})
	return all
}

func without(flags, others []flagHelp) []flagHelp {
	return slices.DeleteFunc(slices.Clone(flags), func(f flagHelp) bool { return slices.Contains(others, f) })
}

func writeFlags(b *strings.Builder, flags []flagHelp) {
	if len(flags) > 0 {
		b.WriteString("\n| flag | meaning |\n|---|---|\n")
	}
	for _, f := range flags {
		fmt.Fprintf(b, "| `%s` | %s |\n", strings.ReplaceAll(f.syntax, "|", `\|`), cell(f.meaning))
	}
}

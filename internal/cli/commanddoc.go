package cli

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

const (
	indexPage = "README.md"
	generated = `<!-- Generated from the help by "go generate ./cmd/wpd". Do not edit. -->`
)

// flagSection has flags that many commands take. The pages describe them once.
type flagSection struct {
	Title string // as it stands in a sentence, for example "connection flags"
	Flags *pflag.FlagSet
	// Page describes the flags, and is relative to the pages. If it is empty, the index describes them.
	Page string
}

// commandPages makes the pages of docs/reference/commands from the commands' help: an index, and a page for each top-level
// command with its subcommands. It returns the text of each page by its file name.
func commandPages(root *cobra.Command, shared []flagSection) map[string]string {
	common := commonFlags(root, shared)
	pages := map[string]string{indexPage: indexOfPages(root, shared, common)}
	for _, cmd := range documented(root) {
		var b strings.Builder
		fmt.Fprintf(&b, "# %s\n\n%s\n", cmd.CommandPath(), generated)
		describeCommand(&b, cmd, newFlagWriter(shared, common))
		fmt.Fprintf(&b, "\nThe [list of commands](%s) has the exit codes and the flags that every command takes.\n", indexPage)
		pages[pageOf(cmd)] = b.String()
	}
	return pages
}

// documented returns the subcommands that help shows, except the one whose text is cobra's.
func documented(parent *cobra.Command) []*cobra.Command {
	return slices.DeleteFunc(slices.Clone(parent.Commands()), func(cmd *cobra.Command) bool {
		return !cmd.IsAvailableCommand() || cmd.Name() == "completion"
	})
}

func pageOf(topLevel *cobra.Command) string { return topLevel.Name() + ".md" }

func anchor(heading string) string {
	return "#" + strings.ReplaceAll(strings.ToLower(heading), " ", "-")
}

func indexOfPages(root *cobra.Command, shared []flagSection, common []flagHelp) string {
	var b strings.Builder
	fmt.Fprintf(&b, "# Commands\n\n%s\n\n", generated)
	b.WriteString("These pages have the text of `wpd COMMAND --help`. [Configuration](../configuration.md) has the syntax of sizes, durations and times.\n" +
		"`wpd completion SHELL` prints a script that completes commands in bash, zsh, fish or PowerShell.\n")
	for _, group := range slices.Concat(root.Groups(), []*cobra.Group{{Title: "Other commands"}}) {
		fmt.Fprintf(&b, "\n## %s\n\n| command | purpose | subcommands |\n|---|---|---|\n", strings.TrimSuffix(group.Title, ":"))
		for _, cmd := range documented(root) {
			if cmd.GroupID != group.ID {
				continue
			}
			var links []string
			for _, sub := range documented(cmd) {
				links = append(links, fmt.Sprintf("[%s](%s%s)", sub.Name(), pageOf(cmd), anchor(sub.CommandPath())))
			}
			fmt.Fprintf(&b, "| [`%s`](%s) | %s | %s |\n", cmd.CommandPath(), pageOf(cmd), cell(cmd.Short), strings.Join(links, ", "))
		}
	}
	fmt.Fprintf(&b, "\n## Output and exit codes\n\n%s", paragraphs(root.Long))
	b.WriteString("\n## Flags of every command\n")
	writeFlags(&b, visible(root.PersistentFlags()))
	for _, s := range shared {
		if s.Page == "" {
			fmt.Fprintf(&b, "\n## %s%s\n", strings.ToUpper(s.Title[:1]), s.Title[1:])
			writeFlags(&b, visible(s.Flags))
		}
	}
	if len(common) > 0 {
		fmt.Fprintf(&b, "\n## %s\n", commonTitle)
		writeFlags(&b, common)
	}
	return b.String()
}

// describeCommand writes the help of a command, and then a section for each of its subcommands.
func describeCommand(b *strings.Builder, cmd *cobra.Command, flags *flagWriter) {
	fmt.Fprintf(b, "\n%s.\n", prose(cmd.Short))
	subcommands := documented(cmd)
	b.WriteString("\n" + codeBlock(usageForms(cmd)))
	if len(cmd.Aliases) > 0 {
		fmt.Fprintf(b, "\nAlso named `%s`.\n", strings.Join(cmd.Aliases, "`, `"))
	}
	if cmd.Long != "" {
		b.WriteString("\n" + paragraphs(cmd.Long))
	}
	if cmd.HasExample() {
		b.WriteString("\nExamples:\n\n" + codeBlock(strings.Split(cmd.Example, "\n")))
	}
	flags.write(b, cmd)
	if len(subcommands) > 0 {
		b.WriteString("\n| command | purpose |\n|---|---|\n")
	}
	for _, sub := range subcommands {
		fmt.Fprintf(b, "| [`%s`](%s) | %s |\n", sub.CommandPath(), anchor(sub.CommandPath()), cell(sub.Short))
	}
	for _, sub := range subcommands {
		fmt.Fprintf(b, "\n## %s\n", sub.CommandPath())
		describeCommand(b, sub, flags)
	}
}

// usageForms returns the forms of a command. One that has subcommands and no flags of its own only prints its help.
func usageForms(cmd *cobra.Command) (lines []string) {
	if !cmd.HasAvailableSubCommands() || cmd.LocalNonPersistentFlags().HasAvailableFlags() {
		lines = append(lines, cmd.UseLine())
	}
	if cmd.HasAvailableSubCommands() {
		lines = append(lines, cmd.CommandPath()+" COMMAND")
	}
	return lines
}

// keepLines makes blocks that Markdown leaves alone of indented lines.
func keepLines(text string) string {
	var b strings.Builder
	within := false
	for line := range strings.Lines(text) {
		if indented := strings.HasPrefix(line, "  "); indented != within {
			within = indented
			b.WriteByte('\n')
		}
		if within {
			b.WriteString("    ")
		}
		b.WriteString(line)
	}
	return b.String()
}

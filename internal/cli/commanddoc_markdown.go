package cli

import (
	"regexp"
	"strings"
)

const indent = "  "

var (
	// markup matches code, which stays as it is, or a character that Markdown might not show.
	markup = regexp.MustCompile("`[^`]*`|[\\\\*<$~]|\\b_|^[#>]")
	// pageMention matches a page of the manual as help names it.
	pageMention = regexp.MustCompile(`\bdocs/([\w/-]+\.md(#[\w-]+)?)`)
)

// prose returns one line of help as Markdown, with links for the pages that it names.
func prose(line string) string {
	line = markup.ReplaceAllStringFunc(line, func(match string) string {
		if strings.HasPrefix(match, "`") {
			return match
		}
		return `\` + match
	})
	return pageMention.ReplaceAllString(line, "[$0](../../$1)")
}

// cell returns one line of help as a cell of a table.
func cell(line string) string { return strings.ReplaceAll(prose(line), "|", `\|`) }

// paragraphs returns a help text as Markdown. Indented lines are tables or commands, and keep their layout.
func paragraphs(text string) string {
	var blocks []string
	lines := strings.Split(text, "\n")
	for len(lines) > 0 {
		if lines[0] == "" {
			lines = lines[1:]
			continue
		}
		indented := strings.HasPrefix(lines[0], indent)
		n := 1
		for n < len(lines) && lines[n] != "" && strings.HasPrefix(lines[n], indent) == indented {
			n++
		}
		if indented {
			blocks = append(blocks, codeBlock(lines[:n]))
		} else {
			blocks = append(blocks, paragraph(lines[:n]))
		}
		lines = lines[n:]
	}
	return strings.Join(blocks, "\n")
}

func paragraph(lines []string) string {
	var b strings.Builder
	for _, line := range lines {
		b.WriteString(prose(line) + "\n")
	}
	return b.String()
}

func codeBlock(lines []string) string {
	var b strings.Builder
	for _, line := range lines {
		b.WriteString(strings.TrimPrefix(line, indent) + "\n")
	}
	return "```\n" + b.String() + "```\n"
}

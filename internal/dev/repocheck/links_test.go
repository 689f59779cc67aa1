package repocheck

import (
	"cmp"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"
)

var (
	markdownFence   = regexp.MustCompile("(?ms)^ *```.*?^ *```")
	markdownCode    = regexp.MustCompile("`[^`\n]*`")
	markdownLink    = regexp.MustCompile(`(?m)\]\(([^)\s]+)|^\[[^]]+\]: +(\S+)|<(?:a href|img src)="([^"]+)"`)
	markdownHeading = regexp.MustCompile(`(?m)^#+ +(.*)$`)
	markdownID      = regexp.MustCompile(`<a id="([^"]+)"`)
	notInAnchor     = regexp.MustCompile(`\]\([^)]*\)|[^\pL\pN_ -]`)
	absoluteURL     = regexp.MustCompile(`https?://\S+`)
	// docsMention matches a path, and then an anchor or a section's title in quotes.
	docsMention = regexp.MustCompile(`\b(docs/[\w./-]*\w)(?:#([\w-]+)|(?:,| under) "([^"]+)")?`)
	// titleBeforePath matches a section's title in quotes, which may be escaped, and then its page.
	titleBeforePath = regexp.MustCompile(`\\?"([^"\\]+)\\?" (?:in|of) (docs/[\w./-]*\w)`)
)

// ownURL begins the address of a file of this repository, as a published package gives it.
const ownURL = "https://github.com/wpd-io/wpd/blob/main/"

// TestLinks checks that every relative link in the Markdown files leads to a file and an anchor.
func TestLinks(t *testing.T) {
	require.Empty(t, brokenLinks(t, os.DirFS(root)))

	require.Equal(t, []string{"d/a.md: gone.md", "d/a.md: ../b.md#comment", "d/a.md: #one"}, brokenLinks(t, fstest.MapFS{
		"b.md": {Data: []byte("# One, `two`\n# One, two\n<a id=\"old\"></a>\n```sh\n# comment\n```\n")},
		"d/a.md": {Data: []byte("[a](../b.md#one-two) [a](../b.md#one-two-1) [a](../b.md#old) [a](../d/) [a](https://example.com/x) `f[0](x)`\n" +
			"[a](gone.md) [a](../b.md#comment) [a](#one)")},
	}))
}

// TestMentionsOfDocs checks the pages, anchors and sections that any file names by their path from the
// root: in help, errors, comments, alerts, the chart, the packages' URLs and the console's source.
func TestMentionsOfDocs(t *testing.T) {
	require.Empty(t, brokenMentions(t, os.DirFS(root)), "these name no page of the manual, or no section of it")

	require.Equal(t, []string{"a.go: docs/gone.md", "a.go: docs/b.md#two", `a.go: docs/b.md, "Two"`, "a.go: docs/old/002", "a.yaml: docs/b", "a.yaml: docs/b.md#two",
		`b.tpl: docs/b.md, "Three"`},
		brokenMentions(t, fstest.MapFS{
			"docs/b.md":           {Data: []byte("# One step\n")},
			"docs/old/001-why.md": {},
			"a.go": {Data: []byte(`docs/b.md. ../docs/b.md#one-step docs/b.md, "One step" docs/old/001 docs/old/ https://example.com/docs/x
				"see docs/gone.md" docs/b.md#two docs/b.md, "Two" docs/old/002`)},
			"a.yaml": {Data: []byte("runbook: docs/b\nurl: " + ownURL + "docs/b.md#two")},
			"b.tpl":  {Data: []byte(`"see \"One step\" in docs/b.md, or \"Three\" in docs/b.md"`)},
		}))
}

// TestEveryPageIsNearTheIndex checks that at most two links lead from docs/README.md to each page.
func TestEveryPageIsNearTheIndex(t *testing.T) {
	require.Empty(t, farPages(t, os.DirFS(root)), "link these from docs/README.md, or from a page that it links")

	require.Equal(t, []string{"docs/alone.md", "docs/three.md"}, farPages(t, fstest.MapFS{
		"docs/README.md":   {Data: []byte("[a](one.md#x) [a](folder/)")},
		"docs/one.md":      {Data: []byte("[a](two.md)")},
		"docs/two.md":      {Data: []byte("[a](three.md)")},
		"docs/three.md":    {},
		"docs/alone.md":    {},
		"docs/folder/a.md": {},
	}))
}

// repository reads the files and the links of a tree.
type repository struct {
	t       *testing.T
	root    fs.FS
	anchors map[string]map[string]bool // of the pages that were asked for
}

// link is a relative link. Its file is relative to the root.
type link struct{ text, file, anchor string }

func newRepository(t *testing.T, root fs.FS) *repository {
	return &repository{t: t, root: root, anchors: make(map[string]map[string]bool)}
}

// files returns the files below dir whose names end with suffix.
func (r *repository) files(dir, suffix string) (names []string) {
	require.NoError(r.t, fs.WalkDir(r.root, dir, func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && (name == "bin" || slices.Contains([]string{".git", ".conda", "node_modules", "dist"}, d.Name())): // not ours, or built
			return fs.SkipDir
		case d.Type().IsRegular() && strings.HasSuffix(name, suffix):
			names = append(names, name)
		}
		return nil
	}))
	return names
}

func (r *repository) read(name string) string {
	text, err := fs.ReadFile(r.root, name)
	require.NoError(r.t, err)
	return string(text)
}

func (r *repository) prose(page string) string {
	return markdownFence.ReplaceAllString(r.read(page), "")
}

func (r *repository) links(page string) (all []link) {
	for _, m := range markdownLink.FindAllStringSubmatch(markdownCode.ReplaceAllString(r.prose(page), ""), -1) {
		text := m[1] + m[2] + m[3]
		u, err := url.Parse(text)
		require.NoError(r.t, err, page)
		if u.IsAbs() {
			continue
		}
		file := page
		if u.Path != "" {
			file = path.Join(path.Dir(page), u.Path)
		}
		all = append(all, link{text, file, u.Fragment})
	}
	return all
}

// has reports whether a file exists, and has the anchor if that is not empty.
func (r *repository) has(file, anchor string) bool {
	if _, err := fs.Stat(r.root, file); err != nil {
		return false
	}
	if anchor == "" {
		return true
	}
	if r.anchors[file] == nil {
		r.anchors[file] = anchors(r.prose(file))
	}
	return r.anchors[file][anchor]
}

func (r *repository) glob(pattern string) []string {
	names, err := fs.Glob(r.root, pattern)
	require.NoError(r.t, err)
	return names
}

func brokenLinks(t *testing.T, root fs.FS) (broken []string) {
	r := newRepository(t, root)
	for _, page := range r.files(".", ".md") {
		for _, l := range r.links(page) {
			if !r.has(l.file, l.anchor) {
				broken = append(broken, page+": "+l.text)
			}
		}
	}
	return broken
}

func brokenMentions(t *testing.T, root fs.FS) (broken []string) {
	r := newRepository(t, root)
	for _, name := range r.files(".", "") {
		text := r.read(name)
		binary := strings.Contains(text, "\x00")
		if binary || name == "internal/dev/repocheck/links_test.go" { // this file's examples are broken on purpose
			continue
		}
		for line := range strings.Lines(text) {
			if !strings.Contains(line, "docs/") {
				continue
			}
			line = strings.ReplaceAll(line, ownURL, "")
			line = titleBeforePath.ReplaceAllString(line, `$2, "$1"`)
			for _, m := range docsMention.FindAllStringSubmatch(absoluteURL.ReplaceAllString(line, ""), -1) {
				file, anchor := m[1], cmp.Or(m[2], slug(m[3]))
				byNumber := len(r.glob(file+"-*.md")) == 1 // as comments name a decision
				if !r.has(file, anchor) && !byNumber {
					broken = append(broken, name+": "+m[0])
				}
			}
		}
	}
	return broken
}

func farPages(t *testing.T, root fs.FS) []string {
	r := newRepository(t, root)
	near := []string{"docs/README.md"}
	for range 2 {
		for _, file := range slices.Clone(near) {
			if path.Ext(file) != ".md" {
				near = append(near, r.glob(file+"/*.md")...) // a browser lists a folder's pages
				continue
			}
			for _, l := range r.links(file) {
				near = append(near, l.file)
			}
		}
	}
	return slices.DeleteFunc(r.files("docs", ".md"), func(page string) bool { return slices.Contains(near, page) })
}

// slug returns the id of the first heading with this text.
func slug(heading string) string {
	return strings.ReplaceAll(notInAnchor.ReplaceAllString(strings.ToLower(heading), ""), " ", "-")
}

// anchors returns the ids that GitHub gives to a page's headings, and the explicit ones.
func anchors(page string) map[string]bool {
	ids := map[string]bool{}
	for _, m := range markdownHeading.FindAllStringSubmatch(page, -1) {
		id := slug(m[1])
		for n := 1; ids[id]; n++ {
			id = fmt.Sprintf("%s-%d", slug(m[1]), n)
		}
		ids[id] = true
	}
	for _, m := range markdownID.FindAllStringSubmatch(page, -1) {
		ids[m[1]] = true
	}
	return ids
}

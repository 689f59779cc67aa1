package wpd_test

import (
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path"
	"regexp"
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
)

// TestLinks checks that every relative link in the Markdown files leads to a file and an anchor.
func TestLinks(t *testing.T) {
	require.Empty(t, brokenLinks(t, os.DirFS(".")))

	require.Equal(t, []string{"d/a.md: gone.md", "d/a.md: ../b.md#comment", "d/a.md: #one"}, brokenLinks(t, fstest.MapFS{
		"b.md": {Data: []byte("# One, `two`\n# One, two\n<a id=\"old\"></a>\n```sh\n# comment\n```\n")},
		"d/a.md": {Data: []byte("[a](../b.md#one-two) [a](../b.md#one-two-1) [a](../b.md#old) [a](../d/) [a](https://example.com/x) `f[0](x)`\n" +
			"[a](gone.md) [a](../b.md#comment) [a](#one)")},
	}))
}

func brokenLinks(t *testing.T, root fs.FS) (broken []string) {
	prose := func(name string) string {
		text, err := fs.ReadFile(root, name)
		require.NoError(t, err)
		return markdownFence.ReplaceAllString(string(text), "")
	}
	require.NoError(t, fs.WalkDir(root, ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && (d.Name() == ".git" || d.Name() == "node_modules" || name == "dist"): // not ours, or built
			return fs.SkipDir
		case path.Ext(name) != ".md":
			return nil
		}
		for _, m := range markdownLink.FindAllStringSubmatch(markdownCode.ReplaceAllString(prose(name), ""), -1) {
			link := m[1] + m[2] + m[3]
			u, err := url.Parse(link)
			require.NoError(t, err, name)
			if u.IsAbs() {
				continue
			}
			target := name
			if u.Path != "" {
				target = path.Join(path.Dir(name), u.Path)
			}
			if _, err := fs.Stat(root, target); err != nil || u.Fragment != "" && !anchors(prose(target))[u.Fragment] {
				broken = append(broken, name+": "+link)
			}
		}
		return nil
	}))
	return broken
}

// anchors returns the ids that GitHub gives to a page's headings, and the explicit ones.
func anchors(page string) map[string]bool {
	ids := map[string]bool{}
	for _, m := range markdownHeading.FindAllStringSubmatch(page, -1) {
		slug := strings.ReplaceAll(notInAnchor.ReplaceAllString(strings.ToLower(m[1]), ""), " ", "-")
		id := slug
		for n := 1; ids[id]; n++ {
			id = fmt.Sprintf("%s-%d", slug, n)
		}
		ids[id] = true
	}
	for _, m := range markdownID.FindAllStringSubmatch(page, -1) {
		ids[m[1]] = true
	}
	return ids
}

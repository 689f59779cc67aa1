package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// frozenPackage begins the source of a package that is not for applications.
const frozenPackage = `// Package p is a part of the engine. This package is not for applications,
// and stays importable only for compatibility.
package p
`

func allowListOf(t *testing.T, text string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "allowed.txt")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

func TestAdditions(t *testing.T) {
	const aliasOfOpen = `import "example.com/m/open"; type T = p.T`
	const aliasOfInternal = `import "example.com/m/internal/local"; type T = p.T`
	const embeds = "type T struct{ *inner }; "
	before := module(t, map[string]string{
		"open":           "type T struct{ A int }",
		"engine":         "type T struct{ A int }; type I interface{ sealed() }",
		"embeds":         embeds + "type inner struct{ *T }",
		"moved":          "type T struct{ A int }; func (T) M() {}",
		"aliasopen":      aliasOfOpen,
		"aliaslocal":     aliasOfInternal,
		"internal/local": "type T struct{ A int }",
	})
	after := module(t, map[string]string{
		"open": "type T struct{ A, B int }; func (T) M() {}; func F() {}",
		"engine": frozenPackage + `type T struct{ A, B, c int }; func (*T) M() {}; func (T) m() {}
			type I interface{ sealed(); M() }; type New struct{ A int }; const C = 1; var V, v int; func F() {}`,
		"embeds":         frozenPackage + embeds + "type inner struct{ *T; A int }; func (inner) M() {}",
		"moved":          frozenPackage + `import "example.com/m/internal/moved"; type T = p.T`,
		"internal/moved": "type T struct{ A int }; func (T) M() {}",
		"aliasopen":      frozenPackage + aliasOfOpen,
		"aliaslocal":     frozenPackage + aliasOfInternal,
		"internal/local": "type T struct{ A, B int }; func F() {}",
		"fresh":          frozenPackage + "func F() {}",
	})
	var got []string
	for _, e := range additions(loaded(t, before), loaded(t, after)) {
		got = append(got, e.name)
	}
	slices.Sort(got)
	want := []string{
		"aliaslocal.T.B", "embeds.T.A", "embeds.T.M",
		"engine.C", "engine.F", "engine.I.M", "engine.New", "engine.T.B", "engine.T.M", "engine.V", "fresh.F",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestAllowList(t *testing.T) {
	before := module(t, map[string]string{"a": "func Old() {}", "a/pb": ""})
	after := module(t, map[string]string{
		"a":    frozenPackage + "func Old() {}; func New() {}",
		"a/pb": frozenPackage + "type Command struct{}",
	})
	const complete = "# a comment\n\na.New  a reason\na/pb.*  generated\n"
	for name, c := range map[string]struct{ list, wantEnd string }{
		"complete":                 {complete, ""},
		"empty":                    {"", "each with its reason:\n  a.New  REASON\n  a/pb.Command  REASON\n"},
		"package without children": {"a.*  a reason", "each with its reason:\n  a/pb.Command  REASON\n"},
		"unchanged package":        {complete + "b.*  generated", ""},
		"released name":            {complete + "a.Old  a reason", "allowed.txt:\n  a.Old\n"},
	} {
		report, err := check(before, after, allowListOf(t, c.list))
		if err != nil {
			t.Fatal(err)
		}
		if !strings.HasSuffix(report, c.wantEnd) || c.wantEnd == "" && report != "" {
			t.Errorf("%s: got %q, want a report that ends with %q", name, report, c.wantEnd)
		}
	}
	if report, err := check(before, after, ""); report != "" || err != nil {
		t.Errorf("without an allow-list: got %q, %v; want no report", report, err)
	}
}

func TestAllowListNeedsReasons(t *testing.T) {
	for _, line := range []string{"a.New", "a.New  REASON"} {
		_, err := readAllowList(allowListOf(t, "# a comment\n"+line))
		if err == nil || !strings.HasSuffix(err.Error(), ":2: write the reason after a.New") {
			t.Errorf("%q: got %v, want a demand for the reason", line, err)
		}
	}
	if _, err := readAllowList("allowed.txt"); err != nil {
		t.Error(err)
	}
}

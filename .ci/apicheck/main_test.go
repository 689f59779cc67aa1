package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

// module writes a module with one file for each package and returns its directory.
// A source that begins with a comment has its own package clause.
func module(t *testing.T, sources map[string]string) string {
	t.Helper()
	files := fstest.MapFS{"go.mod": {Data: []byte("module example.com/m\n\ngo 1.26\n")}}
	for path, source := range sources {
		if !strings.HasPrefix(source, "//") {
			source = "package p\n" + source
		}
		files[path+"/p.go"] = &fstest.MapFile{Data: []byte(source)}
	}
	dir := t.TempDir()
	if err := os.CopyFS(dir, files); err != nil {
		t.Fatal(err)
	}
	return dir
}

func loaded(t *testing.T, dir string) *version {
	t.Helper()
	v, err := load(dir)
	if err != nil {
		t.Fatal(err)
	}
	return v
}

func TestCompare(t *testing.T) {
	const typeT = "type T struct{ A, B int }; func (T) M() {}"
	before := module(t, map[string]string{
		"moved":          typeT + "; func New() *T { return nil }",
		"user":           `import "example.com/m/moved"; func Use(p.T) {}`,
		"shrunk":         typeT,
		"gone":           "",
		"names":          "const C = 1; func F(int) {}; var V int",
		"comparable":     "type T struct{ A int }",
		"iface":          "type LogClient interface{ A() }",
		"rpc/wpdpb/v1":   "type LogClient interface{ A(); B() }",
		"internal/local": "func F() {}",
	})
	after := module(t, map[string]string{
		"moved":           `import "example.com/m/internal/moved"; type T = p.U; func New() *T { return nil }`,
		"internal/moved":  "type U struct{ A, B, C int }; func (U) M() {}",
		"user":            `import "example.com/m/internal/moved"; func Use(p.U) {}`,
		"shrunk":          `import "example.com/m/internal/shrunk"; type T = p.T`,
		"internal/shrunk": "type T struct{ A int }",
		"names":           "const C = 2; func F(string) {}; func Added() {}",
		"comparable":      "type T struct{ A int; b []int }",
		"iface":           "type LogClient interface{ A(); B() }",
		"rpc/wpdpb/v1":    "type LogClient interface{ A(); C() }",
	})
	got := compare(loaded(t, before), loaded(t, after))
	want := []string{
		"comparable.T: old is comparable, new is not",
		"iface.LogClient.B: added",
		"names.C: value changed from 1 to 2",
		"names.F: changed from func(int) to func(string)",
		"names.V: removed",
		"package gone: removed",
		"rpc/wpdpb/v1.LogClient.B: removed",
		"rpc/wpdpb/v1.LogClient: no longer implements iface.LogClient",
		"shrunk.T.B: removed",
		"shrunk.T.M: removed",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got:\n%s\n\nwant:\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func TestFolderOfTestsMayGo(t *testing.T) {
	before := module(t, map[string]string{"kept": "", "tests": ""})
	if err := os.Rename(filepath.Join(before, "tests", "p.go"), filepath.Join(before, "tests", "p_test.go")); err != nil {
		t.Fatal(err)
	}
	after := module(t, map[string]string{"kept": ""})
	if got := compare(loaded(t, before), loaded(t, after)); len(got) > 0 {
		t.Errorf("got %q; want no change", got)
	}
}

func TestFeatureLevelMayOnlyRise(t *testing.T) {
	for change, want := range map[string]bool{
		"fsm.FeatureLevel: value changed from 1 to 3":  true,
		"fsm.FeatureLevel: value changed from 3 to 10": true,
		"fsm.FeatureLevel: value changed from 3 to 2":  false,
		"fsm.FeatureLevel: removed":                    false,
	} {
		if allowed(change) != want {
			t.Errorf("allowed(%q) is not %v", change, want)
		}
	}
}

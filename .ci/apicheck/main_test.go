package main

import (
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

// files has the text of each file of a module. A Go file lacks its package clause.
type files map[string]string

var release = files{
	"p.go": `import "example.com/m/api"
		type Ack = api.Ack
		type LSN = api.LSN
		type Hook interface{ Run() }
		const Max = 1
		func Append(data []byte) (Ack, error) { return Ack{}, nil }`,
	"api/p.go": `type LSN uint64
		type Epoch uint32
		type inner struct{ Time int64 }
		type Ack struct{ inner; To LSN; Epoch Epoch }
		func (Ack) Len() int { return 0 }
		func Unshown() {}`,
	"node/p.go": `type Config struct{ Bucket, Hook string }
		func Open(Config) {}
		func Unshown() {}`,
	shownFile:      "# a comment\nwpd: *\nnode: Open\nnode.Config: Bucket\n",
	exceptionsFile: "",
}

// with returns a copy in which one file has a text replaced.
func (f files) with(file, from, to string) files {
	if !strings.Contains(f[file], from) {
		panic(file + " lacks " + from)
	}
	changed := maps.Clone(f)
	changed[file] = strings.ReplaceAll(f[file], from, to)
	return changed
}

// moved returns a copy in which one file has another name.
func (f files) moved(from, to string) files {
	changed := maps.Clone(f)
	changed[to] = f[from]
	delete(changed, from)
	return changed
}

func (f files) write(t *testing.T) (dir string) {
	module := fstest.MapFS{"go.mod": {Data: []byte("module example.com/m\n\ngo 1.27\n")}}
	for name, text := range f {
		if strings.HasSuffix(name, ".go") {
			text = "package api\n" + text
		}
		module[name] = &fstest.MapFile{Data: []byte(text)}
	}
	dir = t.TempDir()
	if err := os.CopyFS(dir, module); err != nil {
		t.Fatal(err)
	}
	return dir
}

func TestCheck(t *testing.T) {
	withoutOpen := release.with("node/p.go", "func Open(Config) {}", "")
	for name, c := range map[string]struct {
		tree files
		want []string
	}{
		"unshown names go": {tree: release.with("api/p.go", "Unshown", "other").with("node/p.go", "Unshown", "other").with("node/p.go", ", Hook", "")},
		"types move behind their aliases, and get other names": {
			tree: release.with("api/p.go", "Epoch Epoch", "Epoch Term").with("api/p.go", "type Epoch", "type Term").
				moved("api/p.go", "internal/core/p.go").with("p.go", "m/api", "m/internal/core"),
		},
		"a new alias, and a parameter's name": {tree: release.with("p.go", "const", "type Epoch = api.Epoch; const").with("p.go", "data []byte", "b []uint8")},
		"a new shown name":                    {tree: release.with("node/p.go", "Unshown", "Backup").with(shownFile, "Open", "Open Backup")},
		"an exception":                        {tree: withoutOpen.with(exceptionsFile, "", "node.Open  a reason")},

		"a function goes":              {withoutOpen, []string{"node.Open: removed"}},
		"it also leaves the list":      {withoutOpen.with(shownFile, "node: Open", ""), []string{"node.Open: removed"}},
		"a package moves":              {release.moved("node/p.go", "other/p.go"), []string{"node.Config: removed", "node.Open: removed"}},
		"a method of an alias goes":    {release.with("api/p.go", "Len", "length"), []string{"wpd.Ack.Len: removed"}},
		"a promoted field goes":        {release.with("api/p.go", "Time", "time"), []string{"wpd.Ack.Time: removed"}},
		"a field changes its type":     {release.with("node/p.go", "Hook string", "Hook int"), []string{"node.Config.Bucket: changed from var string to var int"}},
		"a field loses its named type": {release.with("api/p.go", "To LSN", "To uint64"), []string{"wpd.Ack.To: changed from var wpd.LSN to var uint64"}},
		"an unshown type changes": {
			release.with("api/p.go", "uint32", "string"),
			[]string{"wpd.Ack.Epoch: changed from var (defined as uint32) to var (defined as string)"},
		},
		"a signature changes": {
			release.with("node/p.go", "Open(Config)", "Open(*Config)"),
			[]string{"node.Open: changed from func(node.Config) () to func(*node.Config) ()"},
		},
		"a receiver changes": {
			release.with("api/p.go", "(Ack)", "(*Ack)"),
			[]string{"wpd.Ack.Len: changed from func() (int) to func() (int) on a pointer"},
		},
		"a constant changes": {
			release.with("p.go", "Max = 1", "Max = 2"),
			[]string{"wpd.Max: changed from const untyped int = 1 to const untyped int = 2"},
		},
		"an interface grows": {
			release.with("p.go", "Run()", "Run(); Stop()"),
			[]string{"wpd.Hook: changed from type interface{Run} to type interface{Run; Stop}"},
		},
		"a struct gets a slice": {release.with("api/p.go", "To LSN", "To LSN; b []byte"), []string{"wpd.Ack: is not comparable any more"}},
		"a misspelled name":     {release.with(shownFile, "Open", "Opn"), []string{"node.Opn: neither version has this name of " + shownFile}},
		"a needless exception":  {release.with(exceptionsFile, "", "node.Open  a reason"), []string{"node.Open: unchanged, so remove it from " + exceptionsFile}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			got, err := check(release.write(t), c.tree.write(t))
			if err != nil {
				t.Fatal(err)
			}
			if !slices.Equal(got, c.want) {
				t.Errorf("got %q; want %q", got, c.want)
			}
		})
	}
}

func TestExceptionNeedsAReason(t *testing.T) {
	dir := release.with(exceptionsFile, "", "node.Open").write(t)
	_, err := check(dir, dir)
	if err == nil || !strings.Contains(err.Error(), "write the reason after node.Open") {
		t.Errorf("got %v", err)
	}
}

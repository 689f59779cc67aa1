package compat_test

import (
	"cmp"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"maps"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/dev/compat"
)

// TestJSONTags covers JSON that is too slow or too rare to produce here, such as that of
// the benchmarks. For each released struct, some current struct must have all its JSON
// keys. So a struct may be renamed or moved.
func TestJSONTags(t *testing.T) {
	structs := jsonStructs(t)
	eachRelease(t, func(t *testing.T, r compat.Release) { checkJSONTags(t, r, structs) })
}

func checkJSONTags(t *testing.T, r compat.Release, structs map[string][]string) {
	for _, line := range released(t, r, "json_tags.txt", func() (lines []string) {
		for name, keys := range structs {
			if !slices.Contains(childMessages, name) && !strings.HasPrefix(name, "internal/frontend/console.") {
				lines = append(lines, name+": "+strings.Join(keys, " "))
			}
		}
		return lines
	}) {
		name, keys, _ := strings.Cut(line, ": ")
		want := slices.DeleteFunc(strings.Fields(keys), func(key string) bool {
			return slices.Contains(neverTrue, key) || key == "lsn" && slices.Contains(withoutLSN, name)
		})
		fewest := want
		for _, have := range structs {
			missing := slices.DeleteFunc(slices.Clone(want), func(key string) bool { return slices.Contains(have, key) })
			if len(missing) < len(fewest) {
				fewest = missing
			}
		}
		if len(fewest) > 0 {
			t.Errorf("no struct has all JSON keys of the released %s: the closest lacks %v", name, fewest)
		}
	}
}

// neverTrue are released keys that appeared only if they were true, which they cannot be at the levels that nodes serve.
var neverTrue = []string{"trash_off", "trash_turned_off"}

// withoutLSN are released structs of an example's own file, which needs no table of LSNs with exact positions.
var withoutLSN = []string{"examples/eventstore.account", "examples/eventstore.loaded"}

// childMessages are released structs that wpd exchanges only with its own child processes.
var childMessages = []string{
	"blobstore/doctor.heat", "blobstore.Claim",
	"internal/cli/demo.ingestReport", "internal/cli/demo.ingestOpened", "internal/cli/demo.ingestAcked",
}

// jsonStructs returns the JSON keys of each struct that has any, by "directory.name".
// They include the keys of structs that it embeds.
func jsonStructs(t *testing.T) map[string][]string {
	t.Helper()
	all := map[string]*ast.StructType{}
	names := map[ast.Node]string{}
	aliases := map[string]ast.Expr{}
	inspectSource(t, func(dir string, n ast.Node) {
		switch n := n.(type) {
		case *ast.TypeSpec:
			names[n.Type] = n.Name.Name
			if n.Assign.IsValid() {
				aliases[dir+"."+n.Name.Name] = n.Type
			}
		case *ast.StructType:
			name := dir + "." + cmp.Or(names[n], "struct")
			for i := 2; all[name] != nil; i++ {
				name = fmt.Sprintf("%s.%s#%d", dir, cmp.Or(names[n], "struct"), i)
			}
			all[name] = n
		}
	})
	for name, typ := range aliases {
		if target := all[embedded(all, name[:strings.LastIndex(name, ".")], typ)]; target != nil {
			all[name] = target
		}
	}
	var keysOf func(name string) []string
	keysOf = func(name string) (keys []string) {
		if all[name] == nil {
			return nil
		}
		dir := name[:strings.LastIndex(name, ".")]
		for _, f := range all[name].Fields.List {
			if f.Tag != nil {
				key, _, _ := strings.Cut(reflect.StructTag(strings.Trim(f.Tag.Value, "`")).Get("json"), ",")
				if key != "" && key != "-" {
					keys = append(keys, key)
				}
			} else if f.Names == nil {
				keys = append(keys, keysOf(embedded(all, dir, f.Type))...)
			}
		}
		return keys
	}
	structs := map[string][]string{}
	for name := range all {
		if keys := keysOf(name); len(keys) > 0 {
			structs[name] = keys
		}
	}
	return structs
}

// embedded returns the name in all of a type that a struct in dir embeds, or "".
func embedded(all map[string]*ast.StructType, dir string, typ ast.Expr) string {
	name := strings.TrimPrefix(types.ExprString(typ), "*")
	if !strings.Contains(name, ".") {
		return dir + "." + name
	}
	for _, candidate := range slices.Sorted(maps.Keys(all)) {
		if strings.HasSuffix("/"+candidate, "/"+name) {
			return candidate
		}
	}
	return ""
}

// TestEnvironment checks that the source still names the variables that the released
// code reads besides its own settings, such as NO_COLOR.
func TestEnvironment(t *testing.T) {
	var literals, read []string
	variable := regexp.MustCompile(`^(WPD|OTEL)_[A-Z_]*[A-Z]$`)
	inspectSource(t, func(_ string, n ast.Node) {
		if s, ok := stringLiteral(n); ok {
			literals = append(literals, s)
			if variable.MatchString(s) && !strings.HasPrefix(s, "WPD_TEST_") {
				read = append(read, s)
			}
		}
		if call, ok := n.(*ast.CallExpr); ok && len(call.Args) == 1 {
			if f, ok := call.Fun.(*ast.SelectorExpr); ok && f.Sel.Name == "Getenv" {
				if s, ok := stringLiteral(call.Args[0]); ok {
					read = append(read, s)
				}
			}
		}
	})
	eachRelease(t, func(t *testing.T, r compat.Release) {
		for _, name := range released(t, r, "environment.txt", func() []string { return read }) {
			if !slices.Contains(literals, name) {
				t.Errorf("the released code reads %s, and the current code does not", name)
			}
		}
	})
}

func stringLiteral(n ast.Node) (string, bool) {
	literal, ok := n.(*ast.BasicLit)
	if !ok {
		return "", false
	}
	s, err := strconv.Unquote(literal.Value)
	return s, err == nil
}

// lineModels has the structs of the JSON lines that are written without reflection. Its tests compare the two byte for byte.
const lineModels = "internal/frontend/jsonlines/write_test.go"

// inspectSource visits the syntax of all code that is not for tests and not generated.
// Reading the files also makes go test rerun this package when one of them changes.
func inspectSource(t *testing.T, visit func(dir string, n ast.Node)) {
	t.Helper()
	require.NoError(t, filepath.WalkDir(moduleRoot, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		name := d.Name()
		if d.IsDir() && path != moduleRoot && (strings.HasPrefix(name, "test") || name[0] == '.') {
			return fs.SkipDir
		}
		isTest := strings.HasSuffix(name, "_test.go") && !strings.HasSuffix(filepath.ToSlash(path), lineModels)
		if !strings.HasSuffix(name, ".go") || isTest || strings.HasSuffix(name, ".pb.go") {
			return nil
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		dir, err := filepath.Rel(moduleRoot, filepath.Dir(path))
		ast.Inspect(file, func(n ast.Node) bool {
			visit(filepath.ToSlash(dir), n)
			return true
		})
		return err
	}))
}

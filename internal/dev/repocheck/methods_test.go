package repocheck

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

type methodCount struct{ Exported, Unexported int }

// largeTypes records the methods of the types that every feature is tempted to extend. Lower a number
// when methods leave. Do not raise one: a new capability gets a package and a type of its own.
var largeTypes = []struct {
	folder, name string
	recorded     methodCount
}{
	{"fsm", "State", methodCount{Exported: 63, Unexported: 130}},

	{"cluster", "Member", methodCount{Exported: 48, Unexported: 57}},

	{"node", "Node", methodCount{Exported: 31, Unexported: 93}},

	{"wal", "Service", methodCount{Exported: 70, Unexported: 66}},
}

func TestLargeTypesDoNotGrow(t *testing.T) {
	for _, large := range largeTypes {
		t.Run(large.folder+"."+large.name, func(t *testing.T) {
			have := countMethods(t, large.folder, large.name)
			if have.Exported > large.recorded.Exported || have.Unexported > large.recorded.Unexported {
				t.Fatalf("it has %+v methods, and %+v are recorded: give the new ones a type of their own", have, large.recorded)
			}
			require.Equal(t, large.recorded, have, "methods have left: record the lower numbers, so that they cannot return")
		})
	}
}

// countMethods counts the methods that a type declares outside tests, under any build tag.
func countMethods(t *testing.T, folder, typeName string) (count methodCount) {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(root, folder, "*.go"))
	require.NoError(t, err)
	exported := make(map[string]bool) // by name, since files with opposite tags declare a method twice
	for _, name := range files {
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.SkipObjectResolution)
		require.NoError(t, err)
		for _, decl := range file.Decls {
			if f, ok := decl.(*ast.FuncDecl); ok && receiverOf(f) == typeName {
				exported[f.Name.Name] = f.Name.IsExported()
			}
		}
	}
	for _, is := range exported {
		if is {
			count.Exported++
		} else {
			count.Unexported++
		}
	}
	return count
}

// receiverOf returns the name of a method's type, and "" for a function or a generic type.
func receiverOf(f *ast.FuncDecl) string {
	if f.Recv == nil {
		return ""
	}
	receiver := f.Recv.List[0].Type
	if pointer, ok := receiver.(*ast.StarExpr); ok {
		receiver = pointer.X
	}
	if name, ok := receiver.(*ast.Ident); ok {
		return name.Name
	}
	return ""
}

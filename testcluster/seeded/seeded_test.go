package main

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestPatches fails as soon as a change breaks a patch, long before all bugs are tried again.
func TestPatches(t *testing.T) {
	root, err := filepath.Abs("../..")
	require.NoError(t, err)
	bugs, err := readBugs(os.DirFS("."), regexp.MustCompile(""))
	require.NoError(t, err)
	require.GreaterOrEqual(t, len(bugs), 15)
	for _, b := range bugs {
		t.Run(b.Name, func(t *testing.T) {
			require.NoError(t, apply(t.Context(), root, b.patch, "--check"))
			require.Regexp(t, `^G[1-9]( G[1-9])*$`, b.Breaks)
			for _, check := range b.Checks {
				pkg, test, _ := split(check)
				test, _, _ = strings.Cut(test, "/")
				require.True(t, hasTest(t, filepath.Join(root, pkg), test), "there is no test %s", check)
			}
		})
	}
}

func hasTest(t *testing.T, dir, name string) bool {
	files, err := filepath.Glob(filepath.Join(dir, "*_test.go"))
	require.NoError(t, err)
	return slices.ContainsFunc(files, func(file string) bool {
		source, err := os.ReadFile(file)
		require.NoError(t, err)
		return strings.Contains(string(source), "\nfunc "+name+"(t *testing.T)")
	})
}

func TestParse(t *testing.T) {
	const diff = "\ndiff --git a/x b/x\n"
	b, err := parse("x", []byte("It forgets\nall.\n\nBreaks: G1 G4\nCaught-by: ./wal TestA/b -seed=3\nCaught-by: . TestB\n"+diff))
	require.NoError(t, err)
	require.Equal(t, "It forgets all.", b.What)
	require.Equal(t, "G1 G4", b.Breaks)
	require.Equal(t, []string{"./wal TestA/b -seed=3", ". TestB"}, b.Checks)
	pkg, test, flags := split(b.Checks[0])
	require.Equal(t, []string{"./wal", "^TestA$/^b$", "-seed=3"}, append([]string{pkg, anchored(test)}, flags...))
	for _, lacks := range []string{
		"", "It forgets.\nBreaks: G1\nCaught-by: . TestB\n", "Breaks: G1\nCaught-by: . TestB\n" + diff,
		"It forgets.\nCaught-by: . TestB\n" + diff, "It forgets.\nBreaks: G1\n" + diff,
	} {
		_, err := parse("x", []byte(lacks))
		require.Error(t, err, lacks)
	}
}

// TestRead: only a test that fails has caught something.
func TestRead(t *testing.T) {
	const (
		start = `{"Time":"2026-01-01T00:00:00Z","Action":"run","Test":"TestA"}` + "\n"
		sub   = `{"Time":"2026-01-01T00:00:01Z","Action":"run","Test":"TestA/1"}` + "\n"
	)
	for name, c := range map[string]struct {
		events string
		want   trial
		err    string
	}{
		"passes": {events: start + `{"Time":"2026-01-01T00:00:02Z","Action":"pass","Test":"TestA"}`},
		"fails": {
			events: start + sub + `{"Action":"output","Test":"TestA/1","Output":"    a_test.go:7: LSN 3 is lost\n"}
{"Time":"2026-01-01T00:00:03Z","Action":"fail","Test":"TestA/1"}{"Time":"2026-01-01T00:00:04Z","Action":"fail","Test":"TestA"}`,
			want: trial{Failed: "TestA/1", After: 3, Cases: 1, Says: "LSN 3 is lost"},
		},
		"dies": {
			events: start + sub + `{"Action":"output","Test":"TestA/1","Output":"panic: oh\n"}{"Time":"2026-01-01T00:00:02Z","Action":"fail"}`,
			want:   trial{Failed: "TestA/1", After: 2, Cases: 1, Says: "panic: oh"},
		},
		"does not compile": {events: `{"Action":"build-output","Output":"x.go:1: no"}{"Action":"fail","FailedBuild":"x"}`, err: "x.go:1: no"},
		"does not end":     {events: start + `{"Action":"output","Test":"TestA","Output":"panic: test timed out after 3m0s\n"}`, err: "no end"},
	} {
		t.Run(name, func(t *testing.T) {
			var r reading
			err := r.read(strings.NewReader(c.events))
			if c.err != "" {
				require.ErrorContains(t, err, c.err)
				return
			}
			require.NoError(t, err)
			require.Equal(t, c.want, r.trial)
		})
	}
}

func TestGist(t *testing.T) {
	require.Equal(t, "Should be true log 1: LSN 5 is lost", gist(`=== RUN   TestA
    a_test.go:3: seed 7
    a_test.go:9: 
        	Error Trace:	a_test.go:9
        	            				a_test.go:4
        	Error:      	Should be true
        	Test:       	TestA
        	Messages:   	log 1: LSN 5 is lost
    --- FAIL: TestA (0.36s)
panic: deadlock
`))
}

// TestDocument: rows of bugs that were not tried stay, of those that are gone not.
func TestDocument(t *testing.T) {
	dir := t.TempDir()
	write := func(name, text string) {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644))
	}
	for _, name := range []string{"a", "b"} {
		write(name+".patch", "It forgets.\nBreaks: G1\nCaught-by: . TestB\n\ndiff --git a/x b/x\n")
	}
	write("README.md", "Bugs\n<!-- figures -->\n"+heading+"| [a](a.patch) | old |\n| [b](b.patch) | old |\n| [c](c.patch) | old |\n<!-- end -->\nEnd\n")
	all := results{{bug: bug{Name: "a", What: "It forgets.", Breaks: "G1"}, Caught: []trial{{Test: ". TestB", Failed: "TestB/7", After: 1.23, Cases: 7, Says: "LSN 3\n| 4"}}}}
	require.NoError(t, all.document(dir))
	now, err := os.ReadFile(filepath.Join(dir, "README.md"))
	require.NoError(t, err)
	require.Equal(t, "Bugs\n<!-- figures -->\n"+heading+
		"| [a](a.patch) | It forgets. | G1 | `wpd: TestB`: `LSN 3 \\| 4` | 1.2 s, 7 cases |\n| [b](b.patch) | old |\n<!-- end -->\nEnd\n", string(now))
}

func TestQuoteHasNoPathOfTheMachine(t *testing.T) {
	failure := trial{Says: filepath.Join(os.TempDir(), "7.journal") + " is damaged"}
	require.Equal(t, ": `"+filepath.Join("$TMPDIR", "7.journal")+" is damaged`", failure.quote())
}

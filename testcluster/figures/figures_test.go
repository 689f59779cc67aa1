package figures

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// whole is a run that has all it needs.
func whole() Sums {
	s := make(Sums)
	for _, f := range All() {
		s[f.Name] = f.Min
	}
	return s
}

func TestSums(t *testing.T) {
	require.NoError(t, whole().Err())
	for _, f := range All() {
		missed := whole()
		delete(missed, f.Name)
		require.ErrorContains(t, missed.Err(), f.Name+": not recorded")
		if missed[f.Name] = f.Min - 1; f.Zero {
			missed[f.Name] = 1
		}
		require.ErrorContains(t, missed.Err(), f.Name+": ")
	}
	require.Contains(t, whole().Table(), "| simulation: acknowledged entries | ≥ 300,000 | 300,000 | `testcluster/sim: TestSimulation` |\n")
}

func TestRecord(t *testing.T) {
	t.Setenv(Env, "")
	require.Equal(t, 3, Scale(3, 300))
	Record(t, Kills, 1) // goes nowhere
	path := filepath.Join(t.TempDir(), "records")
	t.Setenv(Env, path)
	require.Equal(t, 300, Scale(3, 300))
	Record(t, Kills, 12)
	Record(t, Kills, 8)
	Record(t, Illegal, 0)
	f, err := os.Open(path)
	require.NoError(t, err)
	defer f.Close() //nolint:errcheck // it was only read
	sums, err := Sum(f)
	require.NoError(t, err)
	require.Equal(t, Sums{Kills.Name: 20, Illegal.Name: 0}, sums)
}

func TestSumRefuses(t *testing.T) {
	for text, want := range map[string]string{
		"{}\n{":                          "there is no figure",
		`{"figure":"crash points",`:      "line 1: ",
		`{"figure":"crashes","value":1}`: `there is no figure "crashes"`,
	} {
		_, err := Sum(strings.NewReader(text))
		require.ErrorContains(t, err, want)
	}
}

func TestTests(t *testing.T) {
	require.Contains(t, Tests(), "\n./testcluster/faults TestHistories|TestPlanted|TestCrashPoints|TestMutants\n")
	require.Equal(t, strings.Count(Tests(), "\n"), strings.Count(Tests(), "./"))
}

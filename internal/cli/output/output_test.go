package output

import (
	"bytes"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"
)

func TestTexts(t *testing.T) {
	require.Equal(t, "0", Count(0))
	require.Equal(t, "999", Count(999))
	require.Equal(t, "1,000", Count(1000))
	require.Equal(t, "-1,234,567", Count(-1234567))
	require.Equal(t, "1 log", Plural(1, "log"))
	require.Equal(t, "1,000 logs", Plural(1000, "log"))
	require.Equal(t, "12 B", Size(12))
	require.Equal(t, "1.00 KiB", Size(1024))
	require.Equal(t, "342 MiB", Size(342<<20))
	require.Equal(t, "340 µs", Duration(340*time.Microsecond))
	require.Equal(t, "1.08 ms", Duration(1084*time.Microsecond))
	require.Equal(t, "12.3 s", Duration(12_345*time.Millisecond))
	require.Equal(t, "2m5s", Duration(125*time.Second))
}

func TestTable(t *testing.T) {
	var out bytes.Buffer
	columns := []Column{{"name", true}, {"n", false}, {"µs", true}}
	require.NoError(t, Table(&out, Ink{}, columns, [][]string{{"a", "1", "µ"}, {"longer", "1,000", "x"}}))
	require.Equal(t, "name        n  µs\na           1  µ\nlonger  1,000  x\n", out.String())
}

func TestInk(t *testing.T) {
	cmd := &cobra.Command{}
	AddFlags(cmd)
	var out bytes.Buffer
	set := func(color string) Ink {
		require.NoError(t, cmd.PersistentFlags().Set("color", color))
		require.NoError(t, cmd.ParseFlags(nil))
		return InkFor(cmd, &out)
	}
	require.Equal(t, "x", set("auto").Red("x"), "no terminal")
	require.Equal(t, "\x1b[31mx\x1b[0m", set("always").Red("x"))
	require.Equal(t, "x", set("never").Red("x"))
	require.Empty(t, Ink{true}.Bold(""))
}

package export

import (
	"context"
	"encoding/json/jsontext"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
)

// warnings runs an export, and returns its report and its warnings.
func (w *world) warnings(c Config) (r Report, said []string) {
	w.Helper()
	c.Warn = func(err error) { said = append(said, err.Error()) }
	r = w.run(c)
	return r, said
}

func (w *world) list(prefix string) (keys []string) {
	for key, err := range w.store.List(w.Context(), prefix, "") {
		require.NoError(w, err)
		keys = append(keys, key)
	}
	return keys
}

func TestChangedValuesAreRecognized(t *testing.T) {
	for _, c := range []struct {
		t      Type
		want   fit
		values string
	}{
		{Float, exact, `0 -0.0 0e999 0.1 0.10000000000000001 0.30000000000000004 1.5000000000000000000000 1e23 5e-324 -9007199254740992 1152921504606846976`},
		{Float, inexact, `0.12345678901234567890 9007199254740993.0 1e-999 3e-324`},
		{Float, misfit, `9007199254740993 10000000000000000001 1152921504606847000 1e999`},
		{Int, exact, `9223372036854775807 3.0 1e3 3.000000000000000000000`},
		{Int, misfit, `9223372036854775808 1.0000000000000000001 1e-999 9007199254740993.0`},
		{Time, exact, `"0001-01-01T00:00:00Z" "2026-01-01T00:00:00.123456000+01:00"`},
		{Time, inexact, `"2026-01-01T00:00:00.1234567Z" "2026-01-01T00:00:00.0000000001Z"`},
		{String, exact, `"\ufffd" "\ud83d\ude00"`},
		{String, inexact, `"\ud800"`},
	} {
		for v := range strings.FieldsSeq(c.values) {
			_, got := convert(jsontext.Value(v), c.t)
			require.Equal(t, c.want, got, "%s as %s", v, c.t)
		}
	}
}

func TestInferredTypesChangeNoValue(t *testing.T) {
	w := newWorld(t, logOf(
		"\ufeff"+`{"id":10000000000000000001,"mixed":9007199254740993,"fine":0.12345678901234567890,"at":"2026-01-01T00:00:00.000000001Z","price":1}`,
		`{"id":10000000000000000002,"mixed":0.5,"fine":1,"at":"2026-01-01T00:00:00Z","price":0.1}`,
	))
	r, said := w.warnings(Config{Infer: true})
	require.Equal(t, "id:json,mixed:json,fine:json,at:string,price:float", FormatColumns(r.Columns))
	require.Equal(t, []string{
		"[10000000000000000001 9007199254740993 0.12345678901234567890 2026-01-01T00:00:00.000000001Z 1]",
		"[10000000000000000002 0.5 1 2026-01-01T00:00:00Z 0.1]",
	}, typedValues(w))
	require.Empty(t, said)
}

func TestCountsAreKeptAcrossRuns(t *testing.T) {
	w := newWorld(t, logOf(`{"id":10000000000000000001,"f":0.12345678901234567890}`, `{"id":"x"}`, `text`))
	first := Values{NotJSON: 1, Misfits: map[string]uint64{"id": 2}, Inexact: map[string]uint64{"f": 1}}
	r, said := w.warnings(Config{Columns: columnsOf(t, "id:float,amuont:float,f:float")})
	require.Equal(t, first, r.Values)
	require.Equal(t, &Total{Values: first}, r.Total)
	require.Len(t, said, 4)
	require.Contains(t, said[1], "column id is null for values that do not fit the type float: 2 in the export")
	require.Contains(t, said[2], `no entry in the export has the field "amuont"`)
	require.Contains(t, said[3], "column f has inexact values")
	require.Equal(t, []string{"_wpd/counts/00000000000000000001-00000000000000000003_p5_i2-1_m0-2_n-1"}, w.list(talliesPrefix), "a stored format")

	r, again := w.warnings(Config{})
	require.Zero(t, r.Values)
	require.Equal(t, first, r.Total.Values)
	require.Equal(t, said, again)

	w.log.add(noon, `{"id":true,"amuont":null}`)
	r, said = w.warnings(Config{})
	require.Equal(t, []uint64{1, 3}, []uint64{r.Misfits["id"], r.Total.Misfits["id"]})
	require.NotContains(t, strings.Join(said, "\n"), "amuont")

	require.NoError(t, w.store.Delete(t.Context(), w.keys()[0]))
	require.EqualValues(t, 1, w.run(Config{From: 4}).Total.Misfits["id"], "a removed file does not count")
	require.EqualValues(t, 3, w.run(Config{}).Total.Misfits["id"], "a rewritten file counts once")
}

func TestCountsOfManyColumns(t *testing.T) {
	var columns, fields []string
	for i := range columnsMax {
		columns, fields = append(columns, fmt.Sprintf("k%d:int", i)), append(fields, fmt.Sprintf(`"k%d":"x"`, i))
	}
	w := newWorld(t, logOf("{"+strings.Join(fields, ",")+"}"))
	r := w.run(Config{Columns: columnsOf(t, strings.Join(columns, ","))})
	require.Len(t, r.Misfits, columnsMax)
	require.Equal(t, &Total{Values: r.Values}, w.run(Config{}).Total)
	for _, key := range w.list(talliesPrefix) {
		require.LessOrEqual(t, len(key), tallyKeyBytes)
	}
}

func TestExportWithoutCountsIsContinued(t *testing.T) {
	w := newWorld(t, logOf(`{"a":"x","b":1}`))
	w.run(Config{Columns: columnsOf(t, "a:int,b:int")})
	require.NoError(t, w.store.Delete(t.Context(), w.list(talliesPrefix)[0])) // as older versions leave it
	r, said := w.warnings(Config{})
	require.Equal(t, &Total{UncountedFiles: 1}, r.Total)
	require.Empty(t, said)

	w.log.add(noon, `{"a":"y","b":2}`)
	r, said = w.warnings(Config{})
	require.Equal(t, &Total{Values{Misfits: map[string]uint64{"a": 1}}, 1}, r.Total)
	require.Len(t, said, 1)
	require.Contains(t, said[0], "1 in the files that have counts")
	require.Equal(t, ranges{{1, 3}}, w.exported())
}

func TestBegunFileWaitsForLostEntries(t *testing.T) {
	w := newWorld(t, logOf("a", "b", "c"))
	ctx, kill := context.WithCancel(t.Context())
	defer kill()
	require.Error(t, w.exporter(Config{To: w.hooked(func(key string) error {
		if strings.HasPrefix(key, filesPrefix) {
			kill()
		}
		return ctx.Err()
	})}).Pass(ctx))

	w.log.lost = Range{2, 3}
	w.fails(Config{}, ErrWouldSkip, "00000000000000000001-00000000000000000003.parquet")
	require.Empty(t, w.keys())
	w.log.lost = Range{} // repaired
	w.run(Config{})
	require.Equal(t, ranges{{1, 4}}, w.exported())

	require.NoError(t, w.store.Delete(t.Context(), w.keys()[0]))
	w.log.lost = Range{2, 3}
	require.Equal(t, []Range{{2, 3}}, w.run(Config{SkipLost: true}).Lost)
	require.Equal(t, ranges{{1, 2}, {3, 4}}, w.exported())
}

func TestLaterPassAddsRepairedEntries(t *testing.T) {
	w := newWorld(t, logOf("a", "b", "c"))
	w.log.lost = Range{2, 3}
	var said []error
	x := w.exporter(Config{Warn: func(err error) { said = append(said, err) }})
	for range 2 {
		require.NoError(t, x.Pass(t.Context()))
		require.Equal(t, []Range{{2, 3}}, x.Report().Lost)
	}
	require.Len(t, said, 1)
	require.ErrorAs(t, said[0], new(*wpd.DataLossError))
	w.log.lost = Range{}
	require.NoError(t, x.Pass(t.Context()))
	require.Empty(t, x.Report().Lost)
	require.Equal(t, ranges{{1, 4}}, w.exported())
}

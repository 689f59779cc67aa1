package export

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/format"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
)

func columnsOf(t *testing.T, list string) []Column {
	columns, err := ParseColumns(list)
	require.NoError(t, err)
	return columns
}

func TestParseColumns(t *testing.T) {
	for list, want := range map[string]string{
		"a:int, b : FLOAT ,c":  "a:int,b:float,c",
		"user.id,user_id=id":   "user_id_2=user.id,user_id=id",
		"Time:time,day,data.x": "json_Time=Time:time,json_day=day,data_x=data.x",
		"x:y:string,größe":     "x_y=x:y:string,größe",
	} {
		require.Equal(t, want, FormatColumns(columnsOf(t, list)))
	}
	for list, want := range map[string]string{
		"": "no field", "a,": "no field", "a:long": "unknown type", "LSN=a": "name is taken", "a=x,A=y": "name is taken",
		"a b=x": "letters, digits", "=x": "letters, digits", "a,a": "twice",
		strings.Repeat("a", 129): "at most 128", strings.Repeat("a,", 256): "at most 256",
	} {
		_, err := ParseColumns(list)
		require.ErrorIs(t, err, wpd.ErrInvalid, list)
		require.ErrorContains(t, err, want, list)
	}
}

// typedValues returns the typed columns of each row, as text.
func typedValues(w *world) (rows []string) {
	for _, key := range w.keys() {
		r := parquet.NewReader(w.bytes(key))
		all := make([]parquet.Row, r.NumRows())
		n, _ := r.ReadRows(all) // the last rows may come with io.EOF
		require.Equal(w, len(all), n)
		for _, row := range all {
			rows = append(rows, strings.ReplaceAll(fmt.Sprintf("%s", []parquet.Value(row[logLeaves:])), "<null>", "-"))
		}
		require.NoError(w, r.Close())
	}
	return rows
}

func TestTypedValues(t *testing.T) {
	const nulls = "[- - - - - - -]"
	cases := [][2]string{
		{` {"s":"a\u00e9\n","i":9007199254740993,"f":1.5,"b":true,"t":"1970-01-01T01:00:01.5+01:00","j":[1, {}],"u":{"id":4}}`,
			"[aé\n 9007199254740993 1.5 true 1500000 [1, {}] 4]"},
		{`{"s":"","i":1e3,"f":2,"b":false,"j":"x","u.id":5}`, `[ 1000 2 false - "x" 5]`},
		{`{"\u0073":"\ud800","i":1,"i":2}`, "[\ufffd 2 - - - - -]"},
		{`{"s":1,"i":1.5,"f":"1","b":0,"t":"today","u":{"id":[]}}`, nulls},
		{`{"i":9223372036854775808,"f":1e999,"u":7}`, nulls},
		{`{"s":null,"j":null}`, nulls},
		{`{"s":"a"} x`, nulls}, {"{\"s\":\"\xff\"}", nulls}, {`[1]`, nulls}, {`{"i":1,}`, nulls}, {`{"i":1`, nulls}, {`{"i":1}{}`, nulls},
		{``, nulls}, {strings.Repeat(`{"u":`, 20_000), nulls},
	}
	w := newWorld(t, logOf())
	var want []string
	for _, c := range cases {
		w.log.add(noon, c[0])
		want = append(want, c[1])
	}
	r := w.run(Config{Columns: columnsOf(t, "s:string,i:int,f:float,b:bool,t:time,j:json,u.id:int")})
	require.Equal(t, want, typedValues(w))
	require.EqualValues(t, 8, r.NotJSON)
	require.Equal(t, map[string]uint64{"s": 1, "i": 2, "f": 2, "b": 1, "t": 1, "u_id": 1}, r.Misfits)
	require.Equal(t, map[string]uint64{"s": 1}, r.Inexact)
	require.Equal(t, ranges{{1, 15}}, w.exported())

	data := w.bytes(w.keys()[0])
	f, err := parquet.OpenFile(data, data.Size())
	require.NoError(t, err)
	for _, c := range f.Metadata().RowGroups[0].Columns {
		require.Zero(t, c.ColumnIndexOffset, "an index without bounds misleads readers")
		require.Equal(t, c.MetaData.Type != format.ByteArray, len(c.MetaData.Statistics.MaxValue) > 0, c.MetaData.PathInSchema)
	}
}

func TestInference(t *testing.T) {
	w := newWorld(t, logOf(
		`{"id":1,"ID":"a","price":1,"ok":true,"time":"2026-01-01T00:00:00Z","note":"2026-01-01T00:00:00Z","user":{"id":1},"a b":null,"":1}`,
		`not JSON`,
		`{"id":2,"price":2.5,"note":"x","Day":3}`,
		`{"id":"n/a"}`,
	))
	const want = "id:int,ID_2=ID:string,price:float,ok:bool,json_time=time:time,note:string,user:json,a_b=a b:json,json_Day=Day:int"
	require.Equal(t, want, FormatColumns(w.run(Config{Infer: true}).Columns))

	for _, c := range []Config{{}, {Infer: true}, {Columns: columnsOf(t, want)}, {Columns: columnsOf(t, strings.Replace(want, "id:int", "id", 1))}} {
		w.log.add(noon, `{"id":"later entries change nothing","new":1}`)
		r := w.run(c)
		require.Equal(t, want, FormatColumns(r.Columns))
		require.Equal(t, map[string]uint64{"id": 1}, r.Misfits)
	}
	w.fails(Config{Columns: columnsOf(t, "id:int")}, ErrConflict, want)
	w.fails(Config{Columns: columnsOf(t, strings.Replace(want, "id:int", "id:float", 1))}, ErrConflict, want)

	w = newWorld(t, w.log)
	w.fails(Config{Columns: columnsOf(t, "prize")}, wpd.ErrInvalid, `"prize"`)
	require.Equal(t, "user_id=user.id:int,prize:float", FormatColumns(w.run(Config{Columns: columnsOf(t, "user.id,prize:float")}).Columns))
	newWorld(t, logOf("text")).fails(Config{Infer: true}, wpd.ErrInvalid, "no columns to infer")
}

func TestInferenceSamplesBothEnds(t *testing.T) {
	w := newWorld(t, logOf(slices.Concat([]string{`{"old":1}`, `{"old":1}`}, make([]string, sampleEntries), []string{`{"middle":1}`}, make([]string, sampleEntries), []string{`{"new":1}`})...))
	w.log.onRead = func(wpd.LSN) { w.log.trimmed = 1 } // after the bounds were read
	r := w.run(Config{Infer: true})
	require.Equal(t, "old:int,new:int", FormatColumns(r.Columns))
	require.Equal(t, []Range{{1, 2}}, r.Trimmed)
}

func TestInferenceKeepsCommonFields(t *testing.T) {
	w := newWorld(t, logOf())
	for i := range columnsMax + 10 {
		w.log.add(noon, fmt.Sprintf(`{"k%d":1}`, i))
	}
	w.log.add(noon, `{"common":1}`)
	w.log.add(noon, `{"common":2}`)
	columns := w.run(Config{Infer: true}).Columns
	require.Len(t, columns, columnsMax)
	require.Equal(t, "common", columns[columnsMax-1].Name)
}

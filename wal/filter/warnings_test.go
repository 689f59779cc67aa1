package filter

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
)

func TestWarnings(t *testing.T) {
	const lacks, compares = "no entry that the filter has examined has ", "the filter compares "
	entries := []string{`{"n":1,"s":"1","mixed":1}`, `text`, `{"mixed":"1","u":{"id":7},"items":[{},{"qty":2}],"tags":["a"],"nil":null}`}
	for expression, want := range map[string]string{
		`json.n == 1 || json.s == "1" || json.u.id > 1.5 || json.nil == null || headers.region == "eu"`: "",
		`json.mixed == 1 || json.mixed == "1"`:                       "",
		`type(json.mixed) == int && json.mixed > 0`:                  "",
		`int(json.mixed) == 1 && "a" in json.tags && "id" in json.u`: "",
		`json.u.exists(k, k == "id") && json.items[1].qty == 2`:      "",
		`[{"x":1}].exists(json, json.x == 1)`:                        "",
		`lsn > 9 && json.never_decoded == 1`:                         "",

		`json.amuont > 1`:                    lacks + "json.amuont",
		`json.n == 1 || has(json.x)`:         lacks + "json.x",
		`json.n == 2 && json["é"].deep == 1`: lacks + `json["\u00e9"]`,
		`!("x" in json)`:                     lacks + "json.x",
		`json.items.exists(i, i.qyt > 1)`:    lacks + "json.items[].qyt",
		`headers["regoin"] == "eu"`:          lacks + "headers.regoin",
		`"trace" in headers`:                 lacks + "headers.trace",

		`json.n == "1"`:                      compares + "json.n with a string, but at LSN 1 it is a number",
		`1 != json.s`:                        compares + "json.s with a number, but at LSN 1 it is a string",
		`json.mixed >= 1`:                    compares + "json.mixed with a number, but at LSN 3 it is a string",
		`json.u.id in ["7", "8"]`:            compares + "json.u.id with a string, but at LSN 3 it is a number",
		`json.n == headers.region`:           compares + "json.n with a string, but at LSN 1 it is a number",
		`1 in json.tags`:                     compares + "json.tags[] with a number, but at LSN 3 it is a string",
		`json.items.exists(i, i.qty == "2")`: compares + "json.items[].qty with a string, but at LSN 3 it is a number",
		`json.n == json.s`:                   compares + "json.n with json.s, but at LSN 1 they are a number and a string",
	} {
		f := compile(t, expression)
		require.Empty(t, f.Warnings(), expression)
		for i, data := range entries {
			e := entry(data)
			e.LSN = fragment.LSN(i + 1)
			_, err := f.Match(e)
			require.NoError(t, err)
		}
		require.Equal(t, want, strings.Join(f.Warnings(), "\n"), expression)
	}
}

func TestNoWarningAboutElementsThatWereNotExamined(t *testing.T) {
	f := compile(t, `json.exists(i, has(i.last))`)
	require.Equal(t, "true", outcome(t, f, entry("["+strings.Repeat("{},", lintStepsMax)+`{"last":1}]`)))
	require.Empty(t, f.Warnings())
}

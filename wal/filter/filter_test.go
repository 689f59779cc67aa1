package filter

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/wal/api"
)

func entry(data string) api.Match {
	headers := []fragment.Header{{Key: "region", Value: []byte("us")}, {Key: "region", Value: []byte("eu")}, {Key: "raw", Value: []byte{0xff}}}
	return api.Match{Entry: fragment.Entry{Headers: headers, Data: []byte(data)}, LSN: 7, Time: 1_700_000_000_000_001}
}

func compile(t testing.TB, expression string) *Filter {
	t.Helper()
	f, err := Compile(expression)
	require.NoError(t, err, expression)
	return f
}

// outcome says what a filter makes of an entry, by its counts.
func outcome(t testing.TB, f *Filter, e api.Match) string {
	t.Helper()
	f.counts = api.FilterCounts{}
	matched, err := f.Match(e)
	if err != nil {
		require.ErrorIs(t, err, api.ErrInvalid)
		require.ErrorContains(t, err, "LSN 7")
		require.Zero(t, f.counts)
		return "too costly"
	}
	c := f.Counts()
	require.Equal(t, matched, c.Matched == 1)
	require.EqualValues(t, 1, c.Scanned)
	require.EqualValues(t, len(e.Data), c.ScannedBytes)
	return map[[4]uint64]string{{}: "false", {1}: "true", {0, 1}: "missing", {0, 0, 1}: "not JSON", {3: 1}: "failed"}[[4]uint64{c.Matched, c.MissingField, c.NotJSON, c.Failed}]
}

func TestMatch(t *testing.T) {
	for _, c := range [][3]string{
		{``, `x`, "true"},
		{`lsn == 7 && size == 2 && size(text) == 1 && size > 1.5`, `é`, "true"},
		{`time == timestamp("2023-11-14T22:13:20.000001Z") && time.getHours() == 22`, ``, "true"},
		{`headers["region"] == "eu" && headers.region == "eu" && bytes(headers.raw) == b"\xff"`, ``, "true"},
		{`headers["other"] == "eu"`, ``, "missing"},
		{`headers["other"] != "eu"`, ``, "missing"},
		{`!("other" in headers) && headers.exists(k, k.startsWith("reg"))`, ``, "true"},
		{`text.contains("time") && text.matches("(?i)OUT\\d{2,3}$") && matches(text, "^.t")`, "\xfftimeout12", "true"},
		{`json.status >= 500 && json.status == 500 && json.status == 500.0 && json.status in [404, 500]`, `{"status":500}`, "true"},
		{`json.status >= 500 && json.status == 500 && json.status < 500.5 && json.status in [404, 500]`, `{"status":5e2}`, "true"},
		{`json.status >= 500`, `{"status":499.9}`, "false"},
		{`json.status >= 500`, `{"status":"500"}`, "failed"},
		{`int(json.status) >= 500`, `{"status":"500"}`, "true"},
		{`json.status >= 500`, `{}`, "missing"},
		{`json.status >= 500`, `12`, "missing"},
		{`json.status >= 500`, `{"status":500`, "not JSON"},
		{`json.status >= 500`, `{"status":500} x`, "not JSON"},
		{`json.status >= 500`, "{\"status\":500,\"x\":\"\xff\"}", "not JSON"},
		{`json.status >= 500`, ``, "not JSON"},
		{`json.status >= 500 && size == 17`, "\ufeff" + `{"status":500}`, "true"},
		{`json.status >= 500`, `{"status":1,"st\u0061tus":500}` + "\n", "true"},
		{`json.status >= 500 || text == "x"`, `x`, "true"},
		{`!has(json.status)`, `x`, "not JSON"},
		{`!has(json.status)`, `{}`, "true"},
		{`json.id == 9007199254740993`, `{"id":9007199254740993}`, "true"},
		{`json.id == 9007199254740993 || json.id in [9007199254740993]`, `{"id":9007199254740992}`, "false"},
		{`json.id == 18446744073709551615u && json.id > 0`, `{"id":18446744073709551615}`, "true"},
		{`json.id == 18446744073709551615u`, `{"id":18446744073709551614}`, "false"},
		{`json.id % 2 == 1 && double(json.id) * 1.5 == 4.5`, `{"id":3}`, "true"},
		{`json.n > 1e308`, `{"n":1e999}`, "true"},
		{`json.ok`, `{"ok":true}`, "true"},
		{`json.ok`, `{"ok":1}`, "failed"},
		{`json.a == null && json["b-c"][1].d == "e"`, `{"a":null,"b-c":[0,{"d":"e"}]}`, "true"},
		{`json[2] == 1`, `[1]`, "missing"},
		{`json[headers.region] == 1 && json[json.k] == 1`, `{"eu":1,"k":"eu"}`, "true"},
		{`json.items.exists(i, i.qty > 1) && json.items.map(i, i.qty) == [1, 2]`, `{"items":[{"qty":1},{"qty":2}]}`, "true"},
		{`json == 1`, strings.Repeat("[", 1<<20), "not JSON"},
		{`json.a == 1`, `{"a":1,"b":` + strings.Repeat("[", 10_000) + strings.Repeat("]", 10_000) + "}", "not JSON"},
	} {
		require.Equal(t, c[2], outcome(t, compile(t, c[0]), entry(c[1])), "%s on %.80s", c[0], c[1])
	}
}

func TestHeadersOfEarlierEntriesAreGone(t *testing.T) {
	f := compile(t, `headers.region == "eu"`)
	require.Equal(t, "true", outcome(t, f, entry("")))
	require.Equal(t, "missing", outcome(t, f, api.Match{}))
}

func TestWrongExpressions(t *testing.T) {
	for expression, want := range map[string]string{
		`json.status >= `:                  "line 1, column 16: Syntax error",
		"size > 1 &&\n  status == 1":       "line 2, column 3: undeclared reference to 'status'; an entry has",
		`"é" == text && size = 1`:          "column 21",
		`headers["n"] > 1`:                 "column 14: found no matching overload",
		`size + 1`:                         "has type int; want a condition",
		`text`:                             "has type string",
		` `:                                "Syntax error",
		"text == '\xff'":                   "not UTF-8",
		`text.matches("(")`:                "column 14: error parsing regexp",
		`text.matches(text)`:               "column 14: a regular expression must be a string literal",
		`text.matches("(abc){500}")`:       "the limit is 1000",
		`time > timestamp("yesterday")`:    "column 18: invalid timestamp",
		`size > int("x")`:                  "conversion",
		`{text: 1} == json`:                "column 2: the key of a map must be a literal",
		`google.protobuf.BoolValue{}`:      "cannot create protobuf messages",
		strings.Repeat("!", 4093) + "true": "has 4097 bytes, and the limit is 4096",
		strings.Repeat("(", 2000) + "true" + strings.Repeat(")", 2000): "recursion limit",
		"size == 1 '\x1b[2J\n'": "Syntax error",
	} {
		_, err := Compile(expression)
		require.ErrorIs(t, err, api.ErrInvalid, "%.80s", expression)
		require.ErrorContains(t, err, want)
		require.NotRegexp(t, `[[:cntrl:]]`, err.Error())
	}
}

// The meter charges once for each element, so building a list must not take more.
func TestListsAreBuiltInLinearTime(t *testing.T) {
	for _, expression := range []string{
		`json.map(x, x + 1).all(x, x == 2)`,
		`json.map(x, x > 0, [x]).all(x, x[0] == 1)`,
		`json.filter(x, x > 0).all(x, x == 1)`,
	} {
		f := compile(t, expression)
		allocations := func(elements int) float64 {
			e := entry("[" + strings.Repeat("1,", elements-1) + "1]")
			return testing.AllocsPerRun(1, func() { require.Equal(t, "true", outcome(t, f, e)) })
		}
		require.Less(t, allocations(2000), 3*allocations(1000), expression)
	}
}

func TestCostIsLimited(t *testing.T) {
	large := strings.Repeat("a", 1<<20)
	list := func(n int) string { return "[" + strings.Repeat("1,", n-1) + "1]" }
	cases := [][3]string{
		{`text.matches("[ab]{100}c")`, large, "too costly"},
		{`text.matches("[ab]{100}c") || true`, large, "too costly"},
		{`lsn != 7 && text.matches("[ab]{100}c")`, large, "false"},
		{`text.matches("^b(error|warning): \\d+") || text.contains("b")`, large, "false"},
		{list(100) + `.all(i, (text + text) != "")`, large, "too costly"},
		{list(100) + `.exists(i, headers[text] == "")`, large, "too costly"},
		{list(100) + `.all(i, json == json)`, `["` + large + `"]`, "too costly"},
		{`json.map(x, x + 1).all(x, x == 2)`, list(20_000), "true"},
		{`[text]` + strings.Repeat(`.map(x, [x, x])`, 25) + ` == []`, large, "too costly"},
		{`json.all(x, time.getHours("+01:00") >= 0)`, list(20_000), "too costly"},
	}
	if testenv.Full() { // each takes the whole limit in processor time
		cases = append(cases, [][3]string{
			{`json.all(a, json.all(b, json.all(c, true)))`, list(1000), "too costly"},
			{fmt.Sprintf(`%[1]s.all(a, %[1]s.all(b, %[1]s.all(c, a == c)))`, list(500)), ``, "too costly"},
			{`size(json) > 0`, list(1 << 20), "too costly"},
			{`json.a == 1`, `{"a":1,"b":` + list(4<<20-10) + "}", "true"},
		}...)
	}
	for _, c := range cases {
		require.Equal(t, c[2], outcome(t, compile(t, c[0]), entry(c[1])), "%.80s", c[0])
	}

	f := compile(t, `text.matches("^b[ab]{50}")`)
	require.Equal(t, "too costly", outcome(t, f, entry(large+large)))
	for range 3 {
		require.Equal(t, "false", outcome(t, f, entry(large)), "each entry has its own limit")
	}
}

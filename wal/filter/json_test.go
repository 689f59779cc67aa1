package filter

import (
	"encoding/json"
	"fmt"
	"math/big"
	"math/rand/v2"
	"strings"
	"testing"
	"unicode/utf8"

	"cel.dev/cel-go/cel"
	"cel.dev/cel-go/common/types"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/wal/api"
)

func pick(r *rand.Rand, all ...string) string { return all[r.IntN(len(all))] }

func randomJSON(r *rand.Rand, depth int) string {
	space := pick(r, "", "", "", " ", "\n\t")
	var parts []string
	switch kind := r.IntN(10); {
	case depth > 0 && kind < 3+2*depth:
		for range r.IntN(6) {
			key := pick(r, `"a"`, `"a"`, `"b"`, `"b"`, `"\u0061"`, `"A"`, `"é"`, `"\u00e9"`, `"\ud800"`, `"a\""`, `""`)
			parts = append(parts, key+space+":"+randomJSON(r, depth-1))
		}
		return space + "{" + strings.Join(parts, ",") + space + "}"
	case depth > 0 && kind%2 == 1:
		for range r.IntN(3) {
			parts = append(parts, randomJSON(r, depth-1))
		}
		return "[" + strings.Join(parts, ",") + "]" + space
	}
	return space + pick(r, `1`, `1`, `1.0`, `-0`, `1e0`, `2.5`, `1E999`, `9007199254740993`, `18446744073709551615`, `-9223372036854775809`,
		`true`, `false`, `null`, `"a"`, `"\u0061"`, `"é"`, `"\ud83d\ude00"`, `"\udc00a"`, `"\\"`, `"}\"{"`) + space
}

// damage changes a few bytes. Most results are not JSON.
func damage(r *rand.Rand, s string) string {
	at := r.IntN(len(s) + 1)
	return s[:at] + pick(r, "", "\xff", "\xc3", "\x00", "\n", `"`, `\`, ",", ":", "}", "]", "{", "0", "-", ".", "e", "\ufeff") + s[min(at+r.IntN(3), len(s)):]
}

func randomExpression(r *rand.Rand, depth int) string {
	if depth > 0 && r.IntN(2) == 0 {
		return fmt.Sprintf(pick(r, "(%s && %s)", "(%s || %s)", "(!(%s) || %s)", "(%s ? %s : true)"), randomExpression(r, depth-1), randomExpression(r, depth-1))
	}
	path := func() string {
		p := pick(r, "json", "json", "json", "json", ".json", "(lsn > 0 ? json : json.a)", "dyn(json)")
		for range r.IntN(3) {
			p += pick(r, ".a", ".a", ".a", ".b", ".b", `["a"]`, `["é"]`, `["\ufffd"]`, `["a\""]`, `[""]`, "[0]", "[json.b]")
		}
		return p
	}
	return strings.NewReplacer("P", path(), "Q", path()).Replace(pick(r, "P == 1", "P > 1", `P == "a"`, "P == Q", "P != Q", "P == null", "P", "has(P.a)",
		"has(P.a.b)", "size(P) > 1", `"a" in P`, "P in [1, 2.5, true]", "P == 9007199254740993", "P == 18446744073709551615u", `P == "\ufffda"`, "type(P) == map",
		"type(P) == int", `P == {"a": 1}`, `P.exists(x, x == "a")`, `[P].exists(json, json.a == 1)`, `[1].all(json, .json.a == json)`, `P.matches("^.$")`))
}

// decodeAll is the reference: encoding/json builds the whole value.
func decodeAll(data string) any {
	data = strings.TrimPrefix(data, "\ufeff")
	if !json.Valid([]byte(data)) || !utf8.ValidString(data) {
		return types.NewErr("not JSON")
	}
	d := json.NewDecoder(strings.NewReader(data))
	d.UseNumber()
	var v any
	if err := d.Decode(&v); err != nil {
		panic(err)
	}
	return withNumbers(v)
}

func withNumbers(v any) any {
	switch v := v.(type) {
	case map[string]any:
		for key := range v {
			v[key] = withNumbers(v[key])
		}
	case []any:
		for i := range v {
			v[i] = withNumbers(v[i])
		}
	case json.Number:
		switch n, ok := new(big.Int).SetString(string(v), 10); {
		case ok && n.IsInt64():
			return n.Int64()
		case ok && n.IsUint64():
			return n.Uint64()
		}
		f, _ := v.Float64() // infinite if out of range
		return f
	}
	return v
}

// TestFastPathEqualsFullDecode compares a Filter with plain CEL on values from encoding/json.
func TestFastPathEqualsFullDecode(t *testing.T) {
	env, err := environment()
	require.NoError(t, err)
	seen, partial := map[string]int{}, 0
	seeds := testenv.Pick(200, 2000)
	for seed := range seeds {
		r := rand.New(rand.NewPCG(uint64(seed), 1))
		expression := randomExpression(r, 2)
		f := compile(t, expression)
		if !f.vars.fields.all {
			partial++
		}
		checked, issues := env.Compile(expression)
		require.NoError(t, issues.Err())
		plain, err := env.Program(checked, cel.EvalOptions(cel.OptOptimize))
		require.NoError(t, err)
		for range 50 {
			data := randomJSON(r, 3)
			if r.IntN(4) == 0 {
				data = damage(r, data)
			}
			want := "failed"
			switch result, _, err := plain.Eval(map[string]any{"lsn": 7, "json": decodeAll(data)}); {
			case err == nil && result.Type() == types.BoolType:
				want = fmt.Sprint(result)
			case err != nil && err.Error() == "not JSON":
				want = "not JSON"
			case isMissing(err):
				want = "missing"
			}
			e := entry(data)
			require.Equal(t, want, outcome(t, f, e), "seed %d: %s on %q", seed, expression, data)
			require.Equal(t, data, string(e.Data), "the entry's bytes are shared")
			seen[want]++
		}
	}
	require.Greater(t, partial, seeds/5, "expressions that take the fast path")
	for _, kind := range []string{"true", "false", "missing", "not JSON", "failed"} {
		require.Greater(t, seen[kind], seeds/2, kind)
	}
}

func TestOnlyNamedFieldsAreDecoded(t *testing.T) {
	const data = `{"a":{"b":1,"c":2},"d":[3],"e":4}`
	f := compile(t, `json.a.b == 1 && json["e"] == 4`)
	require.Equal(t, "true", outcome(t, f, entry(data)))
	require.Equal(t, map[string]any{"a": map[string]any{"b": types.Int(1)}, "e": types.Int(4)}, f.vars.json)

	f = compile(t, `size > 1000 && json.e == 4`)
	require.Equal(t, "false", outcome(t, f, entry(data)))
	require.Nil(t, f.vars.json)
}

func TestSelectedObjectsAreReused(t *testing.T) {
	f := compile(t, `json.a.b == 1`)
	e := entry(`{"a":{"b":1,"c":2},"d":[3],"e":4}`)
	require.Equal(t, "true", outcome(t, f, e))
	require.Equal(t, "missing", outcome(t, f, entry(`{"a":{}}`)))
	require.Equal(t, "missing", outcome(t, f, entry(`{"a":{"b":1},"a":{"c":1}}`)))
	allocations := testing.AllocsPerRun(100, func() { f.vars.decoder.decode(e.Data, f.vars.fields) })
	require.Zero(t, allocations)

	f.Release()
	require.Empty(t, f.vars.fields.object)
	require.Empty(t, f.vars.fields.named["a"].object)
}

func BenchmarkMatchJSON(b *testing.B) {
	f := compile(b, `json.v == 7`)
	e := api.Match{LSN: 1, Entry: fragment.Entry{Data: []byte(`{"id":123456,"v":456}`)}}
	b.ReportAllocs()
	for b.Loop() {
		if matched, err := f.Match(e); matched || err != nil {
			b.Fatal(matched, err)
		}
	}
}

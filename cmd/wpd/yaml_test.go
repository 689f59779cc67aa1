package main

import (
	"bytes"
	"encoding/json"
	"io"
	"testing"

	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v3"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/output"
)

func TestYAML(t *testing.T) {
	v := struct {
		Z     string   `json:"z"`
		A     uint64   `json:"a"`
		Text  []string `json:"text"`
		None  *int     `json:"none"`
		Empty []int    `json:"empty"`
		Sub   struct {
			F float64 `json:"f"`
			B bool    `json:"b"`
		} `json:"sub"`
	}{Z: "first", A: 1<<64 - 1, Text: []string{"true", "12", "1e3", "null", "", "a: b", "two\nlines", "\x7f\x00", "2026-01-01", "é😀"}, Empty: []int{}}
	v.Sub.F, v.Sub.B = 0.25, true
	var out bytes.Buffer
	require.NoError(t, output.YAML(&out, v))
	require.True(t, bytes.HasPrefix(out.Bytes(), []byte("---\nz: first\na: 18446744073709551615\n")), out.String())

	// It says what the JSON says.
	var fromYAML, fromJSON any
	require.NoError(t, yaml.Unmarshal(out.Bytes(), &fromYAML))
	b, err := json.Marshal(fromYAML)
	require.NoError(t, err)
	require.NoError(t, json.Unmarshal(b, &fromYAML))
	b, err = json.Marshal(v)
	require.NoError(t, err)
	require.NoError(t, json.Unmarshal(b, &fromJSON))
	require.Equal(t, fromJSON, fromYAML)
}

func TestYAMLDocumentsFollowEachOther(t *testing.T) {
	t.Parallel()
	var out bytes.Buffer
	for i := range 3 {
		require.NoError(t, output.YAML(&out, clitest.Ack{FirstLSN: 1, Count: uint64(i)}))
	}
	d := yaml.NewDecoder(&out)
	for i := range 3 {
		var got map[string]int
		require.NoError(t, d.Decode(&got))
		require.Equal(t, map[string]int{"first_lsn": 1, "count": i}, got)
	}
}

// Entries come back from YAML as they were appended, whatever YAML makes of such text.
func TestReadAsYAML(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, d *clitest.World) {
		texts := []string{"plain", "", "\n", "\nfirst", "\ta\nb", " a\n b\n\n", "a\r\nb", "a\n---\nb", "\u2028a\n", "\ufeff", "<<", "no", "~", "0x1"}
		var input bytes.Buffer
		for _, text := range texts {
			require.NoError(t, output.JSON(&input, map[string]string{"data": text}))
		}
		d.OK("append", "a", clitest.InputFile(t, input.String()), "--create", "--format", "json")
		documents := yaml.NewDecoder(bytes.NewBufferString(d.OK("read", "a", "-o", "yaml")))
		for i, text := range texts {
			var e map[string]any
			require.NoError(t, documents.Decode(&e))
			require.Equal(t, i+1, e["lsn"])
			require.Equal(t, text, e["data"])
		}
		require.ErrorIs(t, documents.Decode(new(any)), io.EOF)
	})
}

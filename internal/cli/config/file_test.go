package config

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestFileAsPeopleWriteIt(t *testing.T) {
	for _, c := range [][3]string{
		{"node_id: 010", "node_id", "010"},
		{"node_id: 0x10", "node_id", "0x10"},
		{"node_id: 1.10", "node_id", "1.10"},
		{"node_id: 1e3", "node_id", "1e3"},
		{"node_id: True", "node_id", "True"},
		{"node_id: 'null'", "node_id", "null"},
		{"data_dir: 2026-12-26", "data_dir", "2026-12-26"},
		{"data_dir: /srv/C#/tour # comment", "data_dir", "/srv/C#/tour"},
		{"window: 010", "window", "10"},
		{"calls_max: 1_000", "calls_max", "1000"},
		{"fragment_size: 0100000", "fragment_size", "100000"},
		{"moves_per_second: 010", "moves_per_second", "10"},
		{"chain_idle: 7d", "chain_idle", "168h"},
		{"join: [a:1, b:2]", "join", "a:1,b:2"},
		{"join:\n  - a:1\n  - '[::1]:2'", "join", "a:1,[::1]:2"},
		{"join: []", "join", ""},
		{"log_level: INFO", "log_level", "info"},
		{"log_level: Warning", "log_level", "warn"},
		{"insecure: yes", "insecure", "true"},
		{"insecure: Off", "insecure", "false"},
		{"listen: &a h:1\nadvertise_listen: *a", "advertise_listen", "h:1"},
		{"<<: {window: 3}", "window", "3"},
		{"---\nwindow: 3\n---\n", "window", "3"},
		{"\ufeffwindow: 3\r\n", "window", "3"},
	} {
		s, err := loadSettings(t, words("--config %FILE%"), nil, c[0])
		require.NoError(t, err, c[0])
		require.Equal(t, c[2], s.lookup(c[1]).value.String(), c[0])
	}
}

func TestNothingInAFileIsIgnored(t *testing.T) {
	for file, want := range map[string]string{
		"window: 1\n---\ncache: 0":  "line 2: a second document",
		"---\n{}\n---\nwindow: 1":   "a second document",
		"window: 1\n'window': 2":    "already defined",
		"cache: 0\nnode_id: null":   "node_id: there is no value; give one, or remove the line (line 2)",
		"join: [a:1, ~]":            "join: there is no value",
		"join: [[a:1]]":             "join: want one value",
		"join:\n - a: 1":            "join: want one value",
		"window: {}":                "window: want one value",
		"listen:\n  port: 1":        "listen: want one value",
		"nothing: {}":               `unknown key "nothing"`,
		"nothing:":                  `unknown key "nothing"`,
		"~: 1":                      "a value has no key",
		"a: &a {b: *a}":             `unknown key "a.b"`,
		"node_id: !env NAME":        "the tag !env is not supported",
		"window:3":                  "with a space after the colon",
		"window: 0x10":              "decimal",
		"window: 1,5":               "decimal",
		"cache: 0x1p30":             "no number of bytes",
		"moves_per_second: 0x1p2":   "want 0 to 1000",
		"bootstrap: yes\nwindow: x": "(line 2)",
	} {
		_, err := loadSettings(t, words("--config %FILE%"), nil, file)
		require.ErrorContains(t, err, want, file)
	}

	s, err := loadSettings(t, words("--config %FILE% --window 2 --cache 0"), nil, "window: eight\ncache: 1GiB\nzone: a\nlease_ttl: 3s")
	require.NoError(t, err)
	require.Len(t, s.Warnings, 2)
	require.Contains(t, s.Warnings[0], "(line 1; --window overrides it)")
	require.Contains(t, s.Warnings[1], "zone has no effect")
	require.Equal(t, "2", s.lookup("window").value.String())
}

// No setting reads a leading zero as octal or 0x as hexadecimal, from any source.
func TestSettingsAreDecimal(t *testing.T) {
	for k := range New().all {
		text := map[string]string{"count": "010", "number": "010", "bytes": "033554432"}[k.value.Type()]
		if text == "" {
			continue
		}
		for _, text := range []string{text, "0x2"} {
			want := New().lookup(k.key)
			refused := text == "0x2" || want.set(text[1:]) != nil
			for _, source := range [][2]string{{"--config %FILE%", ""}, {"--" + k.flag() + "=" + text, ""}, {"", k.env() + "=" + text}} {
				s, err := loadSettings(t, words(source[0]), words(source[1]), k.key+": "+text)
				require.Equal(t, refused, err != nil, "%s %s %v: %v", k.key, text, source, err)
				if !refused {
					require.Equal(t, want.value.String(), s.lookup(k.key).value.String(), k.key)
				}
			}
		}
	}
}

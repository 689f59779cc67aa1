package config

import (
	"bytes"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/memory"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/wal"
)

// loadSettings loads settings as wpd serve does. %FILE% in an argument or a
// variable is a file with the text.
func loadSettings(t *testing.T, args, environ []string, file string) (*Settings, error) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "wpd.yaml")
	require.NoError(t, os.WriteFile(path, []byte(file), 0o600))
	named := func(all []string) (out []string) {
		for _, s := range all {
			out = append(out, strings.ReplaceAll(s, "%FILE%", path))
		}
		return out
	}
	s := New()
	var err error
	cmd := &cobra.Command{SilenceErrors: true, SilenceUsage: true, RunE: func(cmd *cobra.Command, _ []string) error {
		return s.Load(cmd, named(environ))
	}}
	s.AddFlags(cmd)
	cmd.SetFlagErrorFunc(cmdline.FlagError)
	cmd.SetArgs(append([]string{}, named(args)...))
	err = cmd.Execute()
	return s, err
}

func words(s string) []string { return strings.Fields(s) }

func TestPrecedence(t *testing.T) {
	const inFile = "--config %FILE%"
	for _, c := range []struct {
		name, args, environ, file string
		key, value, source        string
	}{
		{"nothing", "", "", "", "window", "12", "default"},
		{"file", inFile, "", "window: 3", "window", "3", "file"},
		{"file by variable", "", "WPD_CONFIG=%FILE%", "window: 3", "window", "3", "file"},
		{"file by flag, not by variable", inFile, "WPD_CONFIG=/nowhere", "window: 3", "window", "3", "file"},
		{"a file that nobody named", "", "", "window: 3", "window", "12", "default"},
		{"variable over file", inFile, "WPD_WINDOW=4", "window: 3", "window", "4", "environment"},
		{"flag over variable and file", "--window 5 " + inFile, "WPD_WINDOW=4", "window: 3", "window", "5", "flag"},
		{"flag over variable, the same value", "--window 8", "WPD_WINDOW=4", "", "window", "8", "flag"},
		{"each for itself", "--window 5 " + inFile, "", "cache: 1GiB", "cache", "1GiB", "file"},
		{"an empty variable", inFile, "WPD_WINDOW=", "window: 3", "window", "3", "file"},
		{"an empty file", inFile, "", "", "window", "12", "default"},
		{"a file of comments", inFile, "", "# window: 3\n", "window", "12", "default"},
		{"size in bytes", inFile, "", "fragment_size: 65536", "fragment_size", "64KiB", "file"},
		{"size with a fraction", "--cache 1.5GiB", "", "", "cache", "1536MiB", "flag"},
		{"no cache", inFile, "", "cache: 0", "cache", "0", "file"},
		{"time", inFile, "", "flush_interval: 1m30s", "flush_interval", "1m30s", "file"},
		{"no time", inFile, "", "flush_interval: 0", "flush_interval", "0", "file"},
		{"minutes", "", "WPD_CUT_AGE=600s", "", "cut_age", "10m", "environment"},
		{"switch", "--insecure", "", "", "insecure", "true", "flag"},
		{"switch off", "--insecure=false", "WPD_INSECURE=true", "", "insecure", "false", "flag"},
		{"switch in a file", inFile, "", "allow_bench: true", "allow_bench", "true", "file"},
		{"a number for a name", inFile, "", "node_id: 7", "node_id", "7", "file"},
		{"no HTTP", inFile, "", "http_listen: none", "http_listen", "none", "file"},
		{"what follows", "--window 64", "", "", "buffer", "544MiB", "default"},
		{"what follows, at least", "--fragment-size 64KiB", "", "", "buffer", "24MiB", "default"},
		{"what does not follow", "--buffer 1GiB --window 64", "", "", "buffer", "1GiB", "flag"},
		{"others' variables", "", "WPD_ADDR=x WPD_TEST_RUN=1 WPDX=1 WPD_SERVICE_HOST=10.0.0.1 WPD_SERVICE_PORT=7070 WPD_SERVICE_PORT_GRPC=7070 " +
			"WPD_PORT=tcp://10.0.0.1:7070 WPD_PORT_7070_TCP=tcp://10.0.0.1:7070 WPD_PORT_7070_TCP_ADDR=10.0.0.1 WPD_PROD_SERVICE_HOST=10.0.0.2 WPD_PROD_PORT_1_UDP_PROTO=udp",
			"", "window", "12", "default"},
	} {
		t.Run(c.name, func(t *testing.T) {
			s, err := loadSettings(t, words(c.args), words(c.environ), c.file)
			require.NoError(t, err)
			for _, x := range s.effective() {
				if x.Key == c.key {
					require.Equal(t, node.Setting{Key: c.key, Value: c.value, Source: c.source}, x)
					return
				}
			}
			t.Fatalf("no setting %s", c.key)
		})
	}
}

// What a node gets of it.
func TestConfigOfANode(t *testing.T) {
	s, err := loadSettings(t, words("--cache 0 --http-listen none --bucket mem:// --flush-interval 5ms --connections-max 9 --window 2"), nil, "")
	require.NoError(t, err)
	c := s.Config()
	require.EqualValues(t, -1, c.Log.CacheBytes, "0 would be the default")
	require.Empty(t, c.HTTPListen)
	require.Equal(t, 5*time.Millisecond, c.Log.FlushInterval)
	require.Equal(t, 9, c.Limits.Connections)
	require.Len(t, c.Settings, len(s.effective()))
	n, err := node.Open(t.Context(), c)
	require.NoError(t, err, "a node takes it")
	require.NoError(t, n.Close())
}

func TestConfigErrors(t *testing.T) {
	const inFile = "--config %FILE%"
	for _, c := range []struct {
		args, environ, file string
		errors              []string // must be in it
	}{
		{inFile, "", "flush_intervall: 5ms", []string{`wpd.yaml: unknown key "flush_intervall"; did you mean flush_interval?`}},
		{inFile, "", "flush-interval: 5ms", []string{"did you mean flush_interval?"}},
		{inFile, "", "Window: 5", []string{`unknown key "Window"; did you mean window?`}},
		{inFile, "", "fragment_szie: 1MiB", []string{"did you mean fragment_size?"}},
		{inFile, "", "node:\n  id: n1", []string{`unknown key "node.id"; did you mean node_id?`}},
		{inFile, "", "wal:\n  window: 1\n  cache: 1", []string{"did you mean cache?", "did you mean window?"}},
		{inFile, "", "something_else: 1", []string{`unknown key "something_else"`}},
		{inFile, "", "window: 65", []string{`wpd.yaml: window: "65": want 1 to 64`}},
		{inFile, "", "window:", []string{"window: there is no value"}},
		{inFile, "", "window: [1, 2]", []string{"window: want one value: 1 to 64"}},
		{inFile, "", "window: eight", []string{`"eight": want 1 to 64`}},
		{inFile, "", "window: -1", []string{"want 1 to 64"}},
		{inFile, "", "window: 1.5", []string{"want 1 to 64"}},
		{inFile, "", "window: 4294967297", []string{"want 1 to 64"}},
		{inFile, "", "cache: lots", []string{"no number of bytes"}},
		{inFile, "", "cache_dir_size: 10", []string{"want 0, or 1MiB to 2048GiB"}},
		{inFile, "", "cache: 1", []string{"want 0, or 1MiB to 1024GiB"}},
		{inFile, "", "buffer: 1MiB", []string{"want 0, or 24MiB to 64GiB"}},
		{inFile, "", "fragment_size: 9MiB", []string{"want 64KiB to 8MiB"}},
		{inFile, "", "cut_age: 5", []string{"want a time"}},
		{inFile, "", "cut_age: 0s", []string{"want 1s to 24h"}},
		{inFile, "", "log_level: loud", []string{"want debug, info, warn, error"}},
		{inFile, "", "insecure: perhaps", []string{"want true or false"}},
		{inFile, "", "listen: 7070", []string{"want HOST:PORT"}},
		{inFile, "", "listen: none", []string{"want HOST:PORT"}},
		{inFile, "", "node_id: a b", []string{"want 1 to 200 of"}},
		{inFile, "", "window: 1\nwindow: 2", []string{"already defined"}},
		{inFile, "", "- window", []string{"wpd.yaml is no file of settings in YAML"}},
		{inFile, "", "window: {", []string{"wpd.yaml is no file of settings in YAML"}},
		{inFile, "", "\x00\x01", []string{"wpd.yaml is no file of settings in YAML"}},
		{inFile, "", strings.Repeat("#", 1<<20+1), []string{"more than 1048576 bytes"}},
		{"--config /does/not/exist", "", "", []string{"read the configuration: open /does/not/exist: no such file"}},
		{"--config /", "", "", []string{"read the configuration: "}},
		{"--config=", "", "", []string{"--config is empty"}},
		{"", "WPD_CONFIG=/does/not/exist", "", []string{"/does/not/exist: no such file"}},
		{"", "WPD_WINDOWS=1", "", []string{"unknown variable WPD_WINDOWS; did you mean WPD_WINDOW?"}},
		{"", "WPD_FLUSHINTERVAL=1s", "", []string{"did you mean WPD_FLUSH_INTERVAL?"}},
		{"", "WPD_ELEPHANTS=1", "", []string{"unknown variable WPD_ELEPHANTS"}},
		{"", "WPD_WINDOW=0", "", []string{`WPD_WINDOW: "0": want 1 to 64`}},
		{"--window 0", "", "", []string{`"--window" flag: want 1 to 64`}},
		{"--windw 1", "", "", []string{"unknown flag: --windw; did you mean --window?"}},
		{"--elephants", "", "", []string{"unknown flag: --elephants"}},
		{inFile, "WPD_WINDOWS=1 WPD_CACHE=x", "windw: 1\nlog_level: x", []string{"WPD_WINDOWS", "windw", "log_level", "WPD_CACHE"}},
	} {
		name, _, _ := strings.Cut(c.args+c.environ+c.file, "\n")
		t.Run(name[:min(len(name), 40)], func(t *testing.T) {
			_, err := loadSettings(t, words(c.args), words(c.environ), c.file)
			require.Error(t, err)
			for _, want := range c.errors {
				require.ErrorContains(t, err, want)
			}
			if strings.HasPrefix(c.errors[0], "unknown") || strings.Contains(c.file, "something_else") {
				require.Equal(t, strings.Contains(c.errors[0], "did you mean"), strings.Contains(err.Error(), "did you mean"))
			}
		})
	}
}

// TestEveryFieldHasASetting: no field of a package's configuration is forgotten, and
// none is changed by two.
func TestEveryFieldHasASetting(t *testing.T) {
	others := map[string]bool{} // not settings, but what a process gives a node
	for name := range strings.FieldsSeq(`
		node.Store node.GoCloudBucket node.Log node.Limits node.GC node.Cluster node.TLS node.Auth node.HTTPAPI node.Encryption node.Kafka
		node.Reflection node.Version node.Commit node.Settings node.Level node.Migrated node.Logger node.Registerer node.TracerProvider node.testHooks
		encryption.Store encryption.MasterKey kafka.Listener cluster.Heartbeat wal.EncryptByDefault wal.SpareBytes wal.OnJournalBuffer`) {
		others[name] = true
	}
	s := New()
	fields := map[string]reflect.Value{}
	for room, v := range map[string]any{"node": &s.Node, "wal": &s.Node.Log, "server": &s.Node.Limits, "cluster": &s.Node.Cluster, "gc": &s.Node.GC, "tls": &s.Node.TLS, "auth": &s.Node.Auth, "encryption": &s.Node.Encryption, "http": &s.Node.HTTPAPI, "kafka": &s.Node.Kafka} {
		e := reflect.ValueOf(v).Elem()
		for i := range e.NumField() {
			if name := room + "." + e.Type().Field(i).Name; !others[name] {
				fields[name] = e.Field(i)
			}
		}
	}
	different := map[string]string{ // a value that is not the default
		"bool": "true", "address": "127.0.0.1:1", "word": "error", "time": "7s", "bytes": "9MiB", "count": "11", "dir": "/x", "URL": "mem://", "URLs": "mem://", "name": "x",
		"addresses": "127.0.0.1:1", "number": "3", "dollars": "50", "file": "/x", "origins": "https://app.test",
		"listeners": "x=127.0.0.1:1", "names": "x", "claim": "client_id", "type": "at+jwt",
	}
	changedBy := map[string]string{}
	for k := range s.all {
		before := map[string]any{}
		for name, f := range fields {
			before[name] = f.Interface()
		}
		level, format := s.LogLevel, s.LogFormat
		v := different[k.value.Type()]
		switch k.key {
		case "log_format":
			v = "json"
		case "tls_mode":
			v = "accept"
		case "tls_min_version":
			v = "1.2"
		case "fragment_size":
			v = "1MiB"
		case "kafka_group_retention":
			v = "7m"
		case "transaction_retention":
			v = "17m"
		case "journal_copies":
			v = "1"
		case "journal_size":
			v = "1GiB"
		case "bootstrap_expect", "voters":
			v = "5"
		case "buffer", "receive_buffer":
			v = "99MiB"
		}
		require.NoError(t, k.value.Set(v), k.key)
		changed := s.LogLevel != level || s.LogFormat != format
		for name, f := range fields {
			if !reflect.DeepEqual(f.Interface(), before[name]) {
				require.Empty(t, changedBy[name], "%s is changed by %s too", name, k.key)
				changedBy[name], changed = k.key, true
			}
		}
		require.True(t, changed, "%s changes nothing", k.key)
		require.NotEmpty(t, k.help, k.key)
		require.Regexp(t, `^[a-z]+(_[a-z]+)*$`, k.key)
	}
	for name := range fields {
		require.NotEmpty(t, changedBy[name], "no setting for %s", name)
	}
}

// TestDefaults: each default is one that could be given, and that of the room
// itself.
func TestDefaults(t *testing.T) {
	s := New()
	for k := range s.all {
		if k.def != "" {
			require.NoError(t, k.value.Set(k.def), "%s: its default is out of range", k.key)
		}
	}
	s.Node.Log = s.Node.Log.WithDefaults()
	want := wal.Settings{}.WithDefaults()
	require.Equal(t, want, s.Node.Log)
	require.EqualValues(t, 96<<20+96<<20+memory.Overhead, memory.Limit(wal.Settings{}))
	require.Equal(t, memory.Limit(wal.Settings{}), memory.Limit(s.Node.Log))
}

// Sizes that are not given are shown with their defaults, but reach the node unset, which fits them to its memory.
func TestSizesAreLeftToTheNode(t *testing.T) {
	s, err := loadSettings(t, words("--config %FILE%"), nil, "prefetch: 1MiB")
	require.NoError(t, err)
	log := s.Config().Log
	require.Equal(t, [4]int64{0, 0, 1 << 20, 0}, [4]int64{int64(log.Window), log.BufferBytes, log.PrefetchBytes, log.PrefetchNodeBytes})
	for key, want := range map[string]string{"window": "12", "buffer": "96MiB", "prefetch": "1MiB", "prefetch_total": "160MiB"} {
		require.Equal(t, want, s.lookup(key).shown(), key)
	}
}

// TestConfigDocs: docs/reference/configuration.md is what the settings say.
func TestConfigDocs(t *testing.T) {
	want, err := Docs()
	require.NoError(t, err)
	have, err := os.ReadFile("../../../docs/reference/configuration.md")
	require.NoError(t, err)
	require.True(t, bytes.Equal(want, have), "docs/reference/configuration.md is not current: go generate ./cmd/wpd")
}

// TestFileOfDefaults: a file that states every default works, and changes nothing.
func TestFileOfDefaults(t *testing.T) {
	defaults := New()
	file := "bucket: file:///var/lib/wpd/objects\ndata_dir: /var/lib/wpd/node\n"
	for _, group := range defaults.groups {
		for _, k := range group.settings {
			if value := k.value.String(); value != "" {
				file += k.key + ": " + value + "\n"
			}
		}
	}
	s, err := loadSettings(t, words("--config %FILE%"), nil, file)
	require.NoError(t, err)
	for i, x := range s.effective() {
		if x.Key != "bucket" && x.Key != "data_dir" {
			require.Equal(t, defaults.effective()[i].Value, x.Value, x.Key)
		}
	}
}

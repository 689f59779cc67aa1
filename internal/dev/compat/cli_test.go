package compat_test

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/dev/compat"
)

// samples has a value for each flag type that help names. Where it can, the value is
// one that a narrower type would refuse.
var samples = map[string]string{
	"bool": "true", "hidden": "true", "int": "-5000000000", "uint": "10000000000000000000", "uint32": "4000000000",
	"count": "3", "float": "1.5", "number": "1.5", "duration": "1m30s", "time": "1m30s", "bytes": "256MiB",
	"string": "text", "strings": "a,b", "stringArray": "a=b", "name": "n1", "dir": "some/dir", "FILE": "some/file",
	"URL": "file:///some/bucket", "address": "127.0.0.1:1", "addresses": "127.0.0.1:1,127.0.0.1:2",
	"file": "some/file", "origins": "https://app.example.com", "LSN": "10000000000000000000", "grant": "read:a/*", "optional": "text",
	"dollars": "100", "directory": "some/dir", "TOPIC": "clicks:0,2", "KEY": "retention.ms", "KEY=VALUE": "retention.ms=1", "position": "1/A0000000",
	"ratio": "0.5", "LOG": "orders~1", "setting": "wpd", "TIME": "-5m", "OLD=NEW": "/old=/new", "ID": "10000000000000000000",
	"BROKERS": "127.0.0.1:1,127.0.0.1:2", "NAME": "orders/new", "PATTERN": "orders*", "PERIOD": "30d", "claim": "groups=Data Analysts",
	"listeners": "external=127.0.0.1:2", "names": "external", "subject": "Order Service", "text": "some text", "type": "at+jwt",
	"URLs": "file:///some/zone-a,file:///some/zone-b",
	"word": "journal", // of --durability; the other words are settings
}

// settingSamples has a value for each setting that would refuse the sample of its type.
var settingSamples = map[string]string{
	"master_key_url":        "hashivault://name",
	"key_store":             "file:///some/keys", // it must lie outside the bucket
	"kafka_listen":          samples["address"],  // an advertised address needs a listener
	"oidc_audience_claim":   "client_id",
	"oidc_keys":             "https://127.0.0.1:1/keys",
	"oidc_issuer":           "https://127.0.0.1:1/realm",
	"transaction_retention": "15m",
}

// manFlag matches a flag in a man page: shorthand, name, and "[" if it needs no value.
var manFlag = regexp.MustCompile(`(?m)^(?:\\fB(-\w)\\fP, )?\\fB(--[\w-]+)\\fP(\[?)=`)

// TestCommands checks each released command, alias and flag. It reads the generated man
// pages and has the binary parse the flags, so the layout of help is free to change.
func TestCommands(t *testing.T) {
	t.Parallel()
	manDir := t.TempDir()
	run(t, current(t), nil, "man", manDir)
	checked := map[string]bool{}
	eachRelease(t, func(t *testing.T, r compat.Release) { checkCommands(t, r, manDir, checked) })
}

// checkCommands runs the binary only for aliases and arguments that checked lacks, and adds them.
func checkCommands(t *testing.T, r compat.Release, manDir string, checked map[string]bool) {
	isNew := func(key string) bool {
		known := checked[key]
		checked[key] = true
		return !known
	}
	settings := releasedSettings(t, r)

	flags := map[string][][]string{} // by command: name, shorthand, type
	for _, line := range released(t, r, "commands.txt", func() []string { return observeCommands(t, "wpd") }) {
		if alias, name, ok := strings.Cut(line, " = "); ok {
			if isNew(line) {
				assert.Equal(t, help(t, name), help(t, alias), "alias %s", line)
			}
			continue
		}
		name, flag, _ := strings.Cut(line, ": ")
		flags[name] = append(flags[name], strings.Fields(flag))
	}
	for name, flags := range flags {
		t.Run(name, func(t *testing.T) {
			page, err := os.ReadFile(filepath.Join(manDir, strings.ReplaceAll(name, " ", "-")+".1"))
			require.NoError(t, err, "the command is gone")
			listed := map[string][]string{}
			for _, m := range manFlag.FindAllStringSubmatch(string(page), -1) {
				listed[m[2]] = m
			}
			var args []string
			for _, f := range flags {
				flag, shorthand, kind := f[0], f[1], f[2]
				value := samples[kind]
				// A setting has a range, which the sample may be outside of.
				if v, ok := settings[strings.ReplaceAll(flag[2:], "-", "_")]; ok && slices.Contains([]string{"count", "time", "bytes", "word"}, kind) {
					value = v
				}
				if flag == "--store-profile" { // it takes only some names
					value = "s3"
				}
				require.NotEmpty(t, value, "no sample for type %s", kind)
				if arg := flag + "=" + value; isNew(name + " " + arg) {
					args = append(args, arg)
				}
				if kind == "hidden" || !assert.Contains(t, listed, flag, "the flag is gone") {
					continue
				}
				assert.Equal(t, kind == "bool" || kind == "optional", listed[flag][3] == "[", "whether %s needs no value", flag)
				if shorthand != "-" {
					assert.Equal(t, shorthand, listed[flag][1], "shorthand of %s", flag)
				}
			}
			if len(args) > 0 {
				help(t, name, args...)
			}
		})
	}
}

// help parses the flags and returns the help of a command such as "wpd log list".
func help(t *testing.T, name string, flags ...string) string {
	t.Helper()
	return run(t, current(t), nil, slices.Concat(strings.Fields(name)[1:], flags, []string{"--help"})...)
}

// observeCommands lists a command and those below it. It reads the layout of help
// of the latest release.
func observeCommands(t *testing.T, name string) (lines []string) {
	text := help(t, name)
	_, text, _ = strings.Cut(text, "\nUsage:\n")
	if !strings.HasPrefix(text, "  "+name+" ") {
		return nil // a line of an example, which looked like a command
	}
	for _, m := range regexp.MustCompile(`(?m)^  (?:(-\w),|   ) (--[\w-]+)(?: ([\w=]+))?(\[=\S+\])?  `).FindAllStringSubmatch(text, -1) {
		shorthand, kind := m[1], m[3]
		if shorthand == "" {
			shorthand = "-"
		}
		if kind == "" {
			kind = "bool"
		} else if m[4] != "" {
			kind = "optional" // a string that may be left out
		}
		lines = append(lines, fmt.Sprintf("%s: %s %s %s", name, m[2], shorthand, kind))
	}
	if strings.Contains(text, "runs an embedded node in this process") {
		lines = append(lines, name+": --unsafe-bucket-i-accept-data-loss - hidden")
	}
	if name == "wpd serve" {
		lines = append(lines, name+": --end-with-stdin - hidden")
	}
	if m := regexp.MustCompile(`\nAliases:\n  \w+, (\w+)\n`).FindStringSubmatch(text); m != nil {
		lines = append(lines, fmt.Sprintf("%s %s = %s", name[:strings.LastIndex(name, " ")], m[1], name))
	}
	for _, m := range regexp.MustCompile(`(?m)^  ([a-z-]+) +[A-Z]`).FindAllStringSubmatch(text, -1) {
		if m[1] != "help" && m[1] != "wpd" {
			lines = append(lines, observeCommands(t, name+" "+m[1])...)
		}
	}
	return lines
}

// TestSettings sets every released setting in each of the ways that wpd offers.
func TestSettings(t *testing.T) { eachRelease(t, checkSettings) }

func checkSettings(t *testing.T, r compat.Release) {
	settings := releasedSettings(t, r)
	if url, ok := settings["master_key_url"]; ok { // it excludes master_key_file
		checkWays(t, map[string]string{"master_key_url": url, "key_store": settings["key_store"]})
		delete(settings, "master_key_url")
	}
	checkWays(t, settings)
}

func checkWays(t *testing.T, settings map[string]string) {
	var yaml strings.Builder
	var env, flags []string
	for key, value := range settings {
		fmt.Fprintf(&yaml, "%s: %s\n", key, value)
		env = append(env, "WPD_"+strings.ToUpper(key)+"="+value)
		flags = append(flags, "--"+strings.ReplaceAll(key, "_", "-")+"="+value)
	}
	file := filepath.Join(t.TempDir(), "wpd.yaml")
	require.NoError(t, os.WriteFile(file, []byte(yaml.String()), 0o644))

	for _, way := range []struct {
		source     string
		env, flags []string
	}{
		{"file", nil, []string{"--config", file}},
		{"file", []string{"WPD_CONFIG=" + file}, nil},
		{"environment", env, nil},
		{"flag", nil, flags},
	} {
		shown := showConfig(t, way.env, way.flags...)
		for key, value := range settings {
			assert.Equal(t, setting{key, value, way.source}, shown[key])
		}
	}
}

type setting struct{ Key, Value, Source string }

func showConfig(t *testing.T, env []string, flags ...string) map[string]setting {
	t.Helper()
	shown := map[string]setting{}
	for line := range strings.Lines(run(t, current(t), env, append([]string{"config", "show", "-o", "json"}, flags...)...)) {
		var s setting
		require.NoError(t, json.Unmarshal([]byte(line), &s))
		shown[s.Key] = s
	}
	return shown
}

// releasedSettings returns a valid value for each released key: its default, or a sample
// where the default is empty or zero.
func releasedSettings(t *testing.T, r compat.Release) map[string]string {
	t.Helper()
	settings := map[string]string{}
	for _, line := range released(t, r, "settings.txt", func() (lines []string) {
		text := help(t, "wpd config show")
		for key, s := range showConfig(t, nil) {
			if value, ok := settingSamples[key]; ok {
				s.Value = value
			} else if s.Value == "" || s.Value == "0" {
				kind := regexp.MustCompile(`(?m)^ +--` + strings.ReplaceAll(key, "_", "-") + ` (\w+)`).FindStringSubmatch(text)[1]
				s.Value = samples[kind]
			}
			lines = append(lines, key+": "+s.Value)
		}
		return lines
	}) {
		key, value, _ := strings.Cut(line, ": ")
		settings[key] = value
	}
	return settings
}

// TestCredentialVariables covers variables that TestEnvironment cannot see, because the
// source derives their names from flags.
func TestCredentialVariables(t *testing.T) {
	dir := certificates(t)
	missing := filepath.Join(dir, "missing")
	files := []string{"WPD_TLS_CA=" + filepath.Join(dir, "ca.crt"), "WPD_TLS_CERT=" + filepath.Join(dir, "n1.crt"), "WPD_TLS_KEY=" + filepath.Join(dir, "n1.key")}
	for _, name := range []string{"WPD_TLS_CA", "WPD_TLS_CERT", "WPD_TLS_KEY", "WPD_TOKEN_FILE"} {
		out, err := command(current(t), append(files, name+"="+missing), "log", "list", "--addr=127.0.0.1:1").CombinedOutput()
		require.Error(t, err)
		assert.Contains(t, string(out), missing, name)
	}
}

// certificates returns a directory with an authority, the certificate of node n1 and a gossip key.
func certificates(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	for _, name := range []string{"cert ca", "cert node n1", "cert gossip"} {
		run(t, current(t), nil, append(strings.Fields(name), "--dir", dir)...)
	}
	return dir
}

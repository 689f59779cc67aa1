package config

import (
	"errors"
	"fmt"
	"slices"

	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/node"
)

// embeddedKeys are the settings that hold for the embedded node of a command, besides those of writing and of
// collection. The others are about listeners and clusters, which it lacks, or name the places of one particular
// node, which it takes only from flags. Without the settings of journals, it acknowledges from the bucket.
// It finds its keys as any other command does, with connect.KeysOf.
var embeddedKeys = []string{
	"read_only", "require_existing", "memory_limit", "min_free", "request_timeout", "hedge_percent", "close_timeout",
	"encrypt_new_logs", "cache", "scrub_rate", "scrub_interval", "prefetch", "prefetch_total",
}

func (s *Settings) ofEmbeddedNode() []*setting {
	settings := slices.Concat(s.writeGroup().settings, s.gcGroup().settings)
	for _, key := range embeddedKeys {
		settings = append(settings, s.lookup(key))
	}
	return settings
}

// IsEmbeddedVariable reports whether LoadEmbedded reads the variable.
func IsEmbeddedVariable(name string) bool {
	return name == configEnv || slices.ContainsFunc(New().ofEmbeddedNode(), func(k *setting) bool { return k.env() == name })
}

// LoadEmbedded returns what the environment, and the file that it names, ask of a command's embedded node.
// All other fields are zero. It also returns the source of each setting that it has found.
func LoadEmbedded(environ []string) (node.Config, []exit.Setting, error) {
	s := New()
	s.Node = node.Config{}
	found, err := s.loadSome(configVariable(environ), readEnvironment(environ), s.ofEmbeddedNode())
	return s.Node, found, err
}

// LoadFromFile returns the values of some settings in the file that the environment names, and the source of
// each that it has found. The value of any other is its default.
func LoadFromFile(environ []string, keys ...string) (values []string, _ []exit.Setting, _ error) {
	s := New()
	var settings []*setting
	for _, key := range keys {
		settings = append(settings, s.lookup(key))
	}
	found, err := s.loadSome(configVariable(environ), nil, settings)
	for _, k := range settings {
		values = append(values, k.value.String())
	}
	return values, found, err
}

// loadSome gives each of the settings the value of its variable, or else that in the file.
func (s *Settings) loadSome(path string, variables map[string]string, settings []*setting) (found []exit.Setting, _ error) {
	file, err := readConfig(path)
	if err != nil {
		return nil, exit.AdviseByDefault(fmt.Errorf("%s: %w", configEnv, err), "make that file readable, or unset "+configEnv)
	}
	errs := s.unknownInFile(configEnv+": "+path, file)
	for _, k := range settings {
		text, inEnvironment := variables[k.key]
		n, inFile := file[k.key]
		switch {
		case inEnvironment:
			found = append(found, exit.Setting{Key: k.key, Variable: k.env()})
			if err := k.set(text); err != nil {
				errs = append(errs, fmt.Errorf("%s: %w", k.env(), err))
			}
		case inFile:
			found = append(found, exit.Setting{Key: k.key, Variable: configEnv, File: path})
			if err := k.setFromFile(&n); err != nil {
				errs = append(errs, fmt.Errorf("%s: %s: %s: %w (line %d)", configEnv, path, k.key, err, n.Line))
			}
		}
	}
	if err := errors.Join(errs...); err != nil {
		return nil, adviseCorrection(err)
	}
	return found, nil
}

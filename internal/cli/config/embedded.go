package config

import (
	"errors"
	"fmt"
	"slices"

	"github.com/wpd-io/wpd/node"
)

// embeddedKeys are the settings that hold for the embedded node of a command, besides those of writing and of
// collection. The others are about listeners and clusters, which it lacks, or name the places of one particular
// node, which it takes only from flags. Without the settings of journals, it acknowledges from the bucket.
var embeddedKeys = []string{
	"read_only", "require_existing", "memory_limit", "min_free", "request_timeout", "hedge_percent", "close_timeout",
	"key_store", "master_key_file", "master_key_url", "encrypt_new_logs",
	"cache", "scrub_rate", "scrub_interval", "prefetch", "prefetch_total",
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
// All other fields are zero.
func LoadEmbedded(environ []string) (node.Config, error) {
	path := configVariable(environ)
	file, err := readConfig(path)
	if err != nil {
		return node.Config{}, err
	}
	s := New()
	s.Node = node.Config{}
	errs := s.unknownInFile(path, file)
	variables := readEnvironment(environ)
	for _, k := range s.ofEmbeddedNode() {
		text, inEnvironment := variables[k.key]
		n, inFile := file[k.key]
		switch {
		case inEnvironment:
			if err := k.set(text); err != nil {
				errs = append(errs, fmt.Errorf("%s: %w", k.env(), err))
			}
		case inFile:
			if err := k.setFromFile(&n); err != nil {
				errs = append(errs, fmt.Errorf("%s: %s: %w (line %d)", path, k.key, err, n.Line))
			}
		}
	}
	if err := errors.Join(errs...); err != nil {
		return node.Config{}, adviseCorrection(err)
	}
	return s.Node, nil
}

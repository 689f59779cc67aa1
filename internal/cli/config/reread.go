package config

import (
	"os"

	"github.com/spf13/cobra"
)

// Reread loads the file again, for ChangedInFile. The result lacks the values of flags. It is s
// itself if there is no file, or a pipe, which can be read only once.
func (s *Settings) Reread(cmd *cobra.Command, environ []string) (*Settings, error) {
	path, err := configPath(cmd, environ)
	if err != nil {
		return nil, err
	}
	if info, err := os.Stat(path); path == "" || err == nil && !info.Mode().IsRegular() {
		return s, nil
	}
	next := New()
	return next, next.Load(cmd, environ)
}

// ChangedInFile returns the keys whose values differ because the file has changed.
func (s *Settings) ChangedInFile(next *Settings) (keys []string) {
	for k := range s.all {
		inFile := s.source(k).kind == sourceFile || next.source(k).kind == sourceFile
		if inFile && k.value.String() != next.lookup(k.key).value.String() {
			keys = append(keys, k.key)
		}
	}
	return keys
}

// AdoptLogLevel takes over log_level and its source.
func (s *Settings) AdoptLogLevel(next *Settings) {
	k := s.lookup("log_level")
	s.LogLevel, s.from[k.key] = next.LogLevel, next.source(k)
}

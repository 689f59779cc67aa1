package config

import (
	"errors"
	"slices"
	"strings"

	"github.com/wpd-io/wpd/internal/cli/cmdline"
)

// unknown says which names are those of no setting, and which one each was
// meant to be.
func (s *Settings) unknown(names []string, complain func(name string) string, proper func(*setting) string) []error {
	var errs []error
	slices.Sort(names)
	for _, name := range names {
		if s.lookup(name) != nil {
			continue
		}
		text := complain(name)
		if k := s.nearest(name); k != nil {
			text += "; did you mean " + proper(k) + "?"
		}
		errs = append(errs, errors.New(text))
	}
	return errs
}

func (s *Settings) lookup(key string) *setting {
	for k := range s.all {
		if k.key == key {
			return k
		}
	}
	return nil
}

// nearest is the setting that a name was probably meant to be; nil if there is
// none. Settings are not nested, so what stands before a dot does not matter.
func (s *Settings) nearest(name string) *setting {
	last := name[strings.LastIndex(name, ".")+1:]
	whole := strings.ReplaceAll(strings.ReplaceAll(name, ".", "_"), "-", "_")
	var keys []string
	for k := range s.all {
		keys = append(keys, k.key)
	}
	return s.lookup(cmdline.NearestWord(keys, last, whole))
}

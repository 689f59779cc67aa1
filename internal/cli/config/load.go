package config

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd/internal/cli/exit"
)

const (
	envPrefix = "WPD_"
	// configEnv names the file where --config does not.
	configEnv = "WPD_CONFIG"
)

// foreign are variables that others make: those of other commands, of wpd's own
// tests, and those that Kubernetes gives every container for a service whose
// name begins with wpd.
var foreign = regexp.MustCompile(`^WPD_(ADDR|CONFIG|CONTEXT|CONTEXTS_FILE|TLS|TOKEN|TOKEN_FILE|TEST_.*|(.*_)?SERVICE_(HOST|PORT(_.*)?)|(.*_)?PORT(_\d+_(TCP|UDP|SCTP)(_(PROTO|PORT|ADDR))?)?)$`)

// IsSetting reports whether wpd serve takes the variable for one of its settings.
func IsSetting(variable string) bool {
	return strings.HasPrefix(variable, "WPD_") && !foreign.MatchString(variable)
}

// origin is where a setting came from.
type origin struct {
	kind  string // default, file, environment or flag
	where string // the file, the variable, the flag
}

const (
	sourceDefault     = "default"
	sourceFile        = "file"
	sourceEnvironment = "environment"
	sourceFlag        = "flag"
)

func (o origin) String() string {
	if o.where == "" {
		return o.kind
	}
	return o.kind + " (" + o.where + ")"
}

// Load takes in the file and the environment, below the flags that cmd was
// given. Its errors are the user's, and name all that is wrong.
func (s *Settings) Load(cmd *cobra.Command, environ []string) error {
	path, err := configPath(cmd, environ)
	if err != nil {
		return err
	}
	file, err := readConfig(path)
	if err != nil {
		return err
	}
	variables := readEnvironment(environ)
	errs := s.unknownInFile(path, file)
	errs = append(errs, s.unknown(slices.Collect(maps.Keys(variables)), func(key string) string { return "unknown variable " + envPrefix + strings.ToUpper(key) }, (*setting).env)...)
	s.NoteFlags(cmd) // their values are parsed already
	scratch := New()
	for k := range s.all {
		if text, ok := variables[k.key]; ok && !s.given(k) {
			s.from[k.key] = origin{sourceEnvironment, k.env()}
			if err := k.set(text); err != nil {
				errs = append(errs, fmt.Errorf("%s: %w", k.env(), err))
			}
		}
		switch n, ok := file[k.key]; {
		case !ok:
		case s.given(k):
			if err := scratch.lookup(k.key).setFromFile(&n); err != nil {
				s.Warnings = append(s.Warnings, fmt.Sprintf("%s: %s: %v (line %d; %s overrides it)", path, k.key, err, n.Line, s.from[k.key].where))
			}
		default:
			s.from[k.key] = origin{sourceFile, path}
			if err := k.setFromFile(&n); err != nil {
				errs = append(errs, fmt.Errorf("%s: %s: %w (line %d)", path, k.key, err, n.Line))
			}
		}
	}
	if err := errors.Join(errs...); err != nil {
		return adviseCorrection(err)
	}
	s.warnUnusedCluster()
	return nil
}

func (s *Settings) unknownInFile(path string, file configFile) []error {
	return s.unknown(s.unknownKeys(file), func(key string) string { return fmt.Sprintf("%s: unknown key %q", path, key) }, func(k *setting) string { return k.key })
}

func adviseCorrection(err error) error {
	return exit.Advise(exit.WithCode(exit.Usage, err), "correct or remove it; docs/reference/configuration.md has every setting and its values")
}

func (s *Settings) given(k *setting) bool { return s.source(k).kind != sourceDefault }

// set gives a setting the text that a file or a variable has for it.
func (k *setting) set(text string) error {
	if err := k.value.Set(text); err != nil {
		return fmt.Errorf("%q: %w", text, err)
	}
	return nil
}

func configPath(cmd *cobra.Command, environ []string) (string, error) {
	if f := cmd.Flags().Lookup("config"); f.Changed {
		if f.Value.String() == "" {
			return "", exit.Usagef(cmd, "--config is empty; want a file")
		}
		return f.Value.String(), nil
	}
	return configVariable(environ), nil
}

func configVariable(environ []string) string {
	for _, v := range environ {
		if path, ok := strings.CutPrefix(v, configEnv+"="); ok {
			return path
		}
	}
	return ""
}

// readEnvironment takes our variables out of the environment. An empty one
// counts as not there.
func readEnvironment(environ []string) map[string]string {
	variables := make(map[string]string)
	for _, v := range environ {
		name, value, _ := strings.Cut(v, "=")
		if key, ours := strings.CutPrefix(name, envPrefix); ours && key != "" && value != "" && IsSetting(name) {
			variables[strings.ToLower(key)] = value
		}
	}
	return variables
}

// WithoutSettings is an environment without wpd's own settings: what a node is to be, its
// flags say. What others made stays; that of our tests is among it.
func WithoutSettings(environ []string) []string {
	return slices.DeleteFunc(slices.Clone(environ), func(v string) bool {
		name, _, _ := strings.Cut(v, "=")
		return name == configEnv || IsSetting(name)
	})
}

// CheckRequired says what a server can't do without.
func (s *Settings) CheckRequired(cmd *cobra.Command) error {
	switch {
	case s.Node.Bucket == "":
		return exit.Usagef(cmd, "no bucket: --bucket URL, WPD_BUCKET, or bucket in the file of settings; for example file:///var/lib/wpd/objects")
	case s.Node.DataDir == "" && !s.Node.Stateless && !s.Node.ReadOnly && !strings.HasPrefix(s.Node.Bucket, "mem:"):
		return exit.Usagef(cmd, "no data directory: --data-dir DIR, WPD_DATA_DIR, or data_dir in the file of settings; for example /var/lib/wpd/node. With --stateless a node needs none")
	}
	return nil
}

// CheckPairs refuses a setting that lacks the one it depends on.
func (s *Settings) CheckPairs(cmd *cobra.Command) error {
	if s.Node.CacheDirBytes != 0 && s.Node.CacheDir == "" {
		return exit.Usagef(cmd, "cache_dir_size is set, but the disk cache has no directory: --cache-dir DIR, WPD_CACHE_DIR, or cache_dir in the file of settings")
	}
	return nil
}

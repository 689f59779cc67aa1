package config

import (
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/knadh/koanf/parsers/yaml"
	"github.com/knadh/koanf/providers/env/v2"
	"github.com/knadh/koanf/providers/posflag"
	"github.com/knadh/koanf/providers/rawbytes"
	"github.com/knadh/koanf/v2"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/wpd-io/wpd/internal/cli/exit"
)

const (
	envPrefix = "WPD_"
	// configEnv names the file where --config does not.
	configEnv = "WPD_CONFIG"
	// configBytesMax is far above what a file of settings has.
	configBytesMax = 1 << 20
)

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
	flags := koanf.New(".")
	err = flags.Load(posflag.ProviderWithFlag(cmd.Flags(), ".", nil, func(f *pflag.Flag) (string, any) {
		return strings.ReplaceAll(f.Name, "-", "_"), f.Value.String()
	}), nil)
	if err != nil {
		return err
	}
	var errs []error
	errs = append(errs, s.unknown(file.Keys(), func(key string) string { return fmt.Sprintf("%s: unknown key %q", path, key) }, func(k *setting) string { return k.key })...)
	errs = append(errs, s.unknown(variables.Keys(), func(key string) string { return "unknown variable " + envPrefix + strings.ToUpper(key) }, (*setting).env)...)
	for k := range s.all {
		switch {
		case flags.Exists(k.key): // parsed already
			s.from[k.key] = origin{sourceFlag, "--" + k.flag()}
		case variables.Exists(k.key):
			errs = append(errs, s.set(k, variables.Get(k.key), origin{sourceEnvironment, k.env()}))
		case file.Exists(k.key):
			errs = append(errs, s.set(k, file.Get(k.key), origin{sourceFile, path}))
		}
	}
	if err := errors.Join(errs...); err != nil {
		return exit.Advise(exit.WithCode(exit.Usage, err), "docs/configuration.md has every setting; wpd config show prints those in effect")
	}
	s.Derive()
	return nil
}

// set gives a setting the value that a file or a variable has for it.
func (s *Settings) set(k *setting, v any, from origin) error {
	where := from.where
	if from.kind == sourceFile {
		where += ": " + k.key
	}
	switch v.(type) {
	case nil:
		return fmt.Errorf("%s: there is no value", where)
	case map[string]any, []any:
		return fmt.Errorf("%s: want one value: %s", where, k.value.values())
	}
	if err := k.value.Set(fmt.Sprint(v)); err != nil {
		return fmt.Errorf("%s: %q: %w", where, fmt.Sprint(v), err)
	}
	s.from[k.key] = from
	return nil
}

func configPath(cmd *cobra.Command, environ []string) (string, error) {
	if f := cmd.Flags().Lookup("config"); f.Changed {
		if f.Value.String() == "" {
			return "", exit.Usagef(cmd, "--config is empty; want a file")
		}
		return f.Value.String(), nil
	}
	for _, v := range environ {
		if path, ok := strings.CutPrefix(v, configEnv+"="); ok {
			return path, nil
		}
	}
	return "", nil
}

// readConfig reads a file of settings; an empty path is an empty file.
func readConfig(path string) (*koanf.Koanf, error) {
	k := koanf.New(".")
	if path == "" {
		return k, nil
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("read the configuration: %w", err)
	}
	defer f.Close() //nolint:errcheck // it was only read
	b, err := io.ReadAll(io.LimitReader(f, configBytesMax+1))
	switch {
	case err != nil:
		return nil, fmt.Errorf("read the configuration: %w", err)
	case len(b) > configBytesMax:
		err = fmt.Errorf("more than %d bytes", configBytesMax)
	default:
		err = k.Load(rawbytes.Provider(b), yaml.Parser())
	}
	if err != nil {
		return nil, exit.Advise(exit.WithCode(exit.Usage, fmt.Errorf("%s is no file of settings in YAML: %w", path, err)),
			"one setting a line, as key: value; docs/configuration.md has all of them")
	}
	return k, nil
}

// foreign are variables that others make: those of other commands, of wpd's own
// tests, and those that Kubernetes gives every container for a service whose
// name begins with wpd.
var foreign = regexp.MustCompile(`^WPD_(ADDR|CONFIG|CONTEXT|CONTEXTS_FILE|TLS|TOKEN|TOKEN_FILE|TEST_.*|(.*_)?SERVICE_(HOST|PORT(_.*)?)|(.*_)?PORT(_\d+_(TCP|UDP|SCTP)(_(PROTO|PORT|ADDR))?)?)$`)

// readEnvironment takes our variables out of the environment. An empty one
// counts as not there.
func readEnvironment(environ []string) *koanf.Koanf {
	k := koanf.New(".")
	_ = k.Load(env.Provider("", env.Opt{ // without nesting it never fails
		Prefix: envPrefix,
		TransformFunc: func(name, value string) (string, any) {
			if value == "" || foreign.MatchString(name) {
				return "", nil
			}
			return strings.ToLower(strings.TrimPrefix(name, envPrefix)), value
		},
		EnvironFunc: func() []string { return environ },
	}), nil)
	return k
}

// WithoutSettings is an environment without wpd's own settings: what a node is to be, its
// flags say. What others made stays; that of our tests is among it.
func WithoutSettings(environ []string) []string {
	return slices.DeleteFunc(slices.Clone(environ), func(v string) bool {
		name, _, _ := strings.Cut(v, "=")
		return name == configEnv || strings.HasPrefix(name, envPrefix) && !foreign.MatchString(name)
	})
}

// CheckRequired says what a server can't do without.
func (s *Settings) CheckRequired(cmd *cobra.Command) error {
	switch {
	case s.Node.Bucket == "":
		return exit.Usagef(cmd, "no bucket: --bucket URL, WPD_BUCKET, or bucket in the file of settings; for example file:///var/lib/wpd/objects")
	case s.Node.DataDir == "" && !strings.HasPrefix(s.Node.Bucket, "mem:"):
		return exit.Usagef(cmd, "no data directory: --data-dir DIR, WPD_DATA_DIR, or data_dir in the file of settings; for example /var/lib/wpd/node")
	case s.Node.CacheDirBytes != 0 && s.Node.CacheDir == "":
		return exit.Usagef(cmd, "cache_dir_size is set, but the disk cache has no directory: --cache-dir DIR, WPD_CACHE_DIR, or cache_dir in the file of settings")
	}
	return nil
}

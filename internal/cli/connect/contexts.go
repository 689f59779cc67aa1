package connect

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd/internal/base/localdisk"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/security/certs"
)

const (
	contextEnv      = "WPD_CONTEXT"
	contextsFileEnv = "WPD_CONTEXTS_FILE"
)

// Context is a saved set of addresses and credentials. It holds paths, never secrets.
type Context struct {
	Addrs []string `json:"addrs"`
	Credentials
}

// Contexts is the content of the user's file of contexts.
type Contexts struct {
	Current string             `json:"current,omitempty"`
	All     map[string]Context `json:"contexts"`

	path string // empty: the user has no directory for configuration
}

// LoadContexts reads the user's contexts. A missing file has none.
func LoadContexts() (*Contexts, error) {
	c := &Contexts{path: os.Getenv(contextsFileEnv)}
	if dir, err := os.UserConfigDir(); err == nil && c.path == "" {
		c.path = filepath.Join(dir, "wpd", "contexts.json")
	}
	// Stat also fails for a service whose HOME is no directory that it may enter.
	if _, err := os.Stat(c.path); err == nil {
		content, err := certs.ReadFile(c.path)
		if err == nil {
			err = json.Unmarshal(content, c)
		}
		if err != nil {
			return nil, exit.Advise(exit.WithCode(exit.Usage, fmt.Errorf("read the contexts in %s: %w", c.path, err)), "repair or remove that file")
		}
	}
	if c.All == nil {
		c.All = make(map[string]Context)
	}
	return c, nil
}

// Save replaces the file in one step.
func (c *Contexts) Save() error {
	if c.path == "" {
		return exit.Advise(errors.New("there is no directory for the user's configuration"), "set HOME or "+contextsFileEnv)
	}
	content, err := json.MarshalIndent(c, "", "  ")
	if err != nil {
		return err
	}
	if err := localdisk.MkdirAll(filepath.Dir(c.path), 0o700); err != nil {
		return err
	}
	f, err := localdisk.InheritOwnerOfFile(os.CreateTemp(filepath.Dir(c.path), ".contexts-"))
	if err != nil {
		return err
	}
	_, err = f.Write(append(content, '\n'))
	if err = errors.Join(err, f.Sync(), f.Close()); err == nil {
		err = os.Rename(f.Name(), c.path)
	}
	if err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	return nil
}

// Names lists the contexts in order.
func (c *Contexts) Names() []string { return slices.Sorted(maps.Keys(c.All)) }

// Find returns a context by its name.
func (c *Contexts) Find(name string) (Context, error) {
	x, ok := c.All[name]
	if !ok {
		return x, exit.Advise(fmt.Errorf("context %q: %w", name, fs.ErrNotExist), "wpd context list shows the contexts, and wpd context add makes one")
	}
	return x, nil
}

// AddContextFlags adds the flags that NewContext reads.
func AddContextFlags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringSlice("addr", nil, "server addresses, separated by commas (required)")
	f.Bool("tls", false, "connect with TLS, and trust the system's authorities")
	for _, file := range new(Credentials).files() {
		f.String(file.name, "", file.help)
	}
}

// NewContext makes a context from flags alone, and checks its addresses and files.
func NewContext(cmd *cobra.Command) (Context, error) {
	f := cmd.Flags()
	addrs, _ := f.GetStringSlice("addr")
	t := Target{Addrs: strings.Join(addrs, ",")}
	t.credentials.TLS, _ = f.GetBool("tls")
	for _, file := range t.credentials.files() {
		if path, _ := f.GetString(file.name); path != "" {
			var err error
			if *file.path, err = filepath.Abs(path); err != nil { // the context is used from any directory
				return Context{}, err
			}
		}
	}
	err := t.load()
	if err == nil {
		err = t.ClientConfig(cmd.Context()).Check()
	}
	if err != nil {
		return Context{}, exit.UsageError(cmd, err)
	}
	return Context{t.List(), t.credentials}, nil
}

// applyContext fills in the addresses, unless there are some, and the credentials.
// The current context is left out if other servers are named, so that its token goes
// only where it was meant to.
func (t *Target) applyContext(cmd *cobra.Command) error {
	all, err := LoadContexts()
	if err != nil {
		return err
	}
	chosen, _ := cmd.Flags().GetString("context")
	name := cmp.Or(chosen, os.Getenv(contextEnv), all.Current)
	if name == "" {
		return nil
	}
	x, err := all.Find(name)
	if err != nil {
		return err
	}
	if chosen == "" && slices.ContainsFunc(t.List(), func(addr string) bool { return !slices.Contains(x.Addrs, addr) }) {
		return nil
	}
	if chosen != "" && !cmd.Flags().Changed("addr") {
		t.Addrs = "" // a flag goes before WPD_ADDR
	}
	t.Addrs, t.credentials = cmp.Or(t.Addrs, strings.Join(x.Addrs, ",")), x.Credentials
	return nil
}

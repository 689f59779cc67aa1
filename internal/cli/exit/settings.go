package exit

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/security/keys"
)

// Setting is a setting that a command has taken from elsewhere than its command line, where the user does not see it.
type Setting struct {
	Key      string // for example key_store
	Variable string // that has the value, or names File
	File     string // empty: the value is in Variable
}

// notedSettings are those of one command.
type notedSettings struct {
	mu  sync.Mutex
	all []Setting
}

type notedSettingsKey struct{}

// WithSettings returns the context for a command that may call NoteSettings.
func WithSettings(ctx context.Context) context.Context {
	return context.WithValue(ctx, notedSettingsKey{}, new(notedSettings))
}

// settingsOf returns an empty list if the command runs without WithSettings.
func settingsOf(cmd *cobra.Command) *notedSettings {
	if ctx := cmd.Context(); ctx != nil {
		if noted, ok := ctx.Value(notedSettingsKey{}).(*notedSettings); ok {
			return noted
		}
	}
	return new(notedSettings)
}

// NoteSettings makes Report say where the settings came from, if the error is about them.
func NoteSettings(cmd *cobra.Command, settings ...Setting) {
	noted := settingsOf(cmd)
	noted.mu.Lock()
	defer noted.mu.Unlock()
	for _, s := range settings {
		if !slices.Contains(noted.all, s) {
			noted.all = append(noted.all, s)
		}
	}
}

var (
	encryptionSettings = []string{"key_store", "master_key_file", "master_key_url", "encrypt_new_logs"}
	aboutKeys          = regexp.MustCompile(`key.store|master.key`)
)

// about returns the settings that the text of an error mentions. Errors name settings by their keys or their flags.
func (n *notedSettings) about(text string) []Setting {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(n.all), func(s Setting) bool {
		if slices.Contains(encryptionSettings, s.Key) {
			return !aboutKeys.MatchString(text)
		}
		namesFlag := strings.Contains(text, "--"+strings.ReplaceAll(s.Key, "_", "-"))
		namesKey := strings.Contains(s.Key, "_") && strings.Contains(text, s.Key) // a single word may mean anything
		return !namesFlag && !namesKey
	})
}

// explainSettings adds the sources of the settings that an error is about to its reason, and adapts the advice.
func explainSettings(cmd *cobra.Command, err error, why, try string) (_, _ string) {
	var variables, inFile []string
	var file string
	for _, s := range settingsOf(cmd).about(why + " " + try) {
		if !slices.Contains(variables, s.Variable) {
			variables = append(variables, s.Variable)
		}
		if s.File == "" {
			why += fmt.Sprintf("; %s is set by %s", s.Key, s.Variable)
			continue
		}
		file = fmt.Sprintf("%s (%s)", s.File, s.Variable)
		inFile = append(inFile, s.Key)
	}
	if len(inFile) > 0 {
		why += fmt.Sprintf("; %s sets %s", file, strings.Join(inFile, ", "))
	}
	lacksKeys := errors.Is(err, wpd.ErrKey) && strings.Contains(why, keys.ErrNoStore.Error())
	switch {
	case errors.Is(err, keys.ErrNotOwner) && len(variables) > 0 && try == "":
		try = "if these settings are another deployment's, do not adopt its key store, but unset " + strings.Join(variables, " and ")
	case lacksKeys && try == tryKeyStatus && cmd.Flags().Changed("bucket"):
		try = "give the --key-store and the master key that the nodes use"
	}
	return why, try
}

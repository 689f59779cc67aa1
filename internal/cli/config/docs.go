package config

import (
	"bytes"
	_ "embed"
	"fmt"
	"strings"
	"text/template"
)

// configDocs is docs/reference/configuration.md, but for the settings.
//
//go:embed docs.md
var configDocs string

// Docs makes the page from the settings themselves.
func Docs() ([]byte, error) {
	page, err := template.New("configuration").Parse(configDocs)
	if err != nil {
		return nil, err
	}
	var b bytes.Buffer
	err = page.Execute(&b, map[string]string{"Settings": New().tables()})
	return b.Bytes(), err
}

// tables lists all settings, by group.
func (s *Settings) tables() string {
	var b strings.Builder
	for _, r := range s.groups {
		fmt.Fprintf(&b, "### %s\n\n%s\n\n", r.name, r.about)
		b.WriteString("| key | flag | environment | default | values | description |\n|---|---|---|---|---|---|\n")
		for _, k := range r.settings {
			fmt.Fprintf(&b, "| `%s` | `--%s` | `%s` | %s | %s | %s |\n", k.key, k.flag(), k.env(), k.defaultText(), k.value.values(), k.help)
		}
		b.WriteString("\n")
	}
	return strings.TrimSpace(b.String())
}

// defaultText says what happens if nothing is said.
func (k *setting) defaultText() string {
	switch {
	case k.unset != "":
		return k.unset
	case k.def == "":
		return "none"
	}
	return "`" + k.def + "`"
}

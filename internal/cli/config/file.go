package config

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/wpd-io/wpd/internal/cli/exit"
)

// configBytesMax is far above what a file of settings has.
const configBytesMax = 1 << 20

// configFile holds the values of a file by key. They stay YAML nodes, because decoding would
// change their text: 010 would become 8, and 1.10 would become 1.1.
type configFile map[string]yaml.Node

// readConfig reads a file of settings; an empty path is an empty file.
func readConfig(path string) (configFile, error) {
	if path == "" {
		return nil, nil
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("read the configuration: %w", err)
	}
	defer f.Close() //nolint:errcheck // it was only read
	b, err := io.ReadAll(io.LimitReader(f, configBytesMax+1))
	if err != nil {
		return nil, fmt.Errorf("read the configuration: %w", err)
	}
	file, err := parseConfig(b)
	if err != nil {
		return nil, exit.Advise(exit.WithCode(exit.Usage, fmt.Errorf("%s is no file of settings in YAML: %w", path, err)),
			"write each setting once, on a line of its own, as key: value; docs/reference/configuration.md has all of them")
	}
	return file, nil
}

func parseConfig(b []byte) (file configFile, err error) {
	if len(b) > configBytesMax {
		return nil, fmt.Errorf("more than %d bytes", configBytesMax)
	}
	for d := yaml.NewDecoder(bytes.NewReader(b)); ; {
		var doc yaml.Node
		if err := d.Decode(&doc); errors.Is(err, io.EOF) {
			return file, nil
		} else if err != nil {
			return nil, err
		}
		root := doc.Content[0]
		switch {
		case isNull(root): // an empty document
			continue
		case file != nil:
			return nil, fmt.Errorf("line %d: a second document begins; remove the ---", doc.Line)
		case root.Kind != yaml.MappingNode:
			return nil, fmt.Errorf("line %d: want key: value, with a space after the colon", root.Line)
		}
		for i := 0; i < len(root.Content); i += 2 {
			if key := root.Content[i]; isNull(key) { // Decode would skip it
				return nil, fmt.Errorf("line %d: a value has no key", key.Line)
			}
		}
		if err := root.Decode(&file); err != nil {
			return nil, err
		}
	}
}

func isNull(n *yaml.Node) bool { return n.ShortTag() == "!!null" }

// unknownKeys lists the keys that name no setting. It joins nested ones with a dot, so that
// the setting that was meant can be suggested.
func (s *Settings) unknownKeys(file configFile) (keys []string) {
	for key, n := range file {
		switch {
		case s.lookup(key) != nil:
		case n.Kind == yaml.MappingNode && len(n.Content) > 0:
			for i := 0; i < len(n.Content); i += 2 {
				keys = append(keys, key+"."+n.Content[i].Value)
			}
		default:
			keys = append(keys, key)
		}
	}
	return keys
}

func isList(v value) bool {
	switch v.(type) {
	case *listValue, textListValue, bucketsValue:
		return true
	}
	return false
}

// setFromFile gives a setting the value of a node.
func (k *setting) setFromFile(n *yaml.Node) error {
	if n.Kind == yaml.AliasNode {
		n = n.Alias
	}
	items := []*yaml.Node{n}
	if isList(k.value) && n.Kind == yaml.SequenceNode {
		items = n.Content
	}
	texts := make([]string, len(items))
	for i, item := range items {
		if item.Kind == yaml.AliasNode {
			item = item.Alias
		}
		switch tag := item.ShortTag(); {
		case item.Kind != yaml.ScalarNode:
			return fmt.Errorf("want one value: %s", k.value.values())
		case isNull(item):
			return errors.New("there is no value; give one, or remove the line")
		case !strings.HasPrefix(tag, "!!") || tag == "!!binary":
			return fmt.Errorf("the tag %s is not supported; write the value itself", tag)
		}
		texts[i] = item.Value
	}
	return k.set(strings.Join(texts, ","))
}

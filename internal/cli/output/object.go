package output

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"unicode"

	"github.com/spf13/cobra"
	"go.yaml.in/yaml/v3"
)

// Format is what -o says: table, json or yaml.
func Format(cmd *cobra.Command) string {
	format, _ := cmd.Flags().GetString("output")
	return format
}

// WantsObjects says whether results are to be printed for programs, by
// Object: as JSON or YAML.
func WantsObjects(cmd *cobra.Command) bool { return Format(cmd) != "table" }

// Result prints v as -o wants it: as an object, or by table, for people.
// It reports a failed write even if table ignores it.
func Result(cmd *cobra.Command, v any, table func(w io.Writer, ink Ink) error) error {
	if WantsObjects(cmd) {
		return Object(cmd, v)
	}
	out := cmd.OutOrStdout()
	w := &errWriter{w: out}
	if err := table(w, InkFor(cmd, out)); err != nil {
		return err
	}
	return w.err
}

// errWriter keeps its first error, and writes nothing after it.
type errWriter struct {
	w   io.Writer
	err error
}

func (e *errWriter) Write(p []byte) (n int, _ error) {
	if e.err == nil {
		n, e.err = e.w.Write(p)
	}
	return n, e.err
}

// Object prints v to stdout, in one write, as -o wants it: as one line of
// JSON, or as a YAML document with the same keys in the same order.
func Object(cmd *cobra.Command, v any) error {
	return Streams{Out: cmd.OutOrStdout(), Format: Format(cmd)}.Object(v)
}

// JSON prints v as one line.
func JSON(w io.Writer, v any) error {
	e := json.NewEncoder(w)
	e.SetEscapeHTML(false)
	return e.Encode(v)
}

// YAML prints v as a document that starts with "---", so that documents
// may follow each other. What v is called and how, its JSON says.
func YAML(w io.Writer, v any) error {
	return AsYAML(w, func(w io.Writer) error { return JSON(w, v) })
}

// AsYAML is YAML for the value that writeJSON writes.
func AsYAML(w io.Writer, writeJSON func(io.Writer) error) error {
	var b bytes.Buffer
	if err := writeJSON(&b); err != nil {
		return err
	}
	d := json.NewDecoder(&b)
	d.UseNumber()
	n, err := yamlNode(d)
	if err != nil {
		return err
	}
	out := bytes.NewBufferString("---\n")
	e := yaml.NewEncoder(out)
	e.SetIndent(2)
	if err := e.Encode(n); err != nil {
		return err
	}
	_, err = w.Write(out.Bytes())
	return err
}

// yamlNode makes a YAML node of the next JSON value; keys keep their order.
func yamlNode(d *json.Decoder) (*yaml.Node, error) {
	token, err := d.Token()
	if err != nil {
		return nil, err
	}
	delim, ok := token.(json.Delim)
	if !ok {
		n := &yaml.Node{}
		if number, ok := token.(json.Number); ok { // as it was written
			n.Kind, n.Value = yaml.ScalarNode, number.String()
			return n, nil
		}
		if text, ok := token.(string); ok && needsQuotes(text) {
			n.Kind, n.Style, n.Value = yaml.ScalarNode, yaml.DoubleQuotedStyle, text
			return n, nil
		}
		return n, n.Encode(token)
	}
	n := &yaml.Node{Kind: yaml.SequenceNode}
	if delim == '{' {
		n.Kind = yaml.MappingNode
	}
	for d.More() {
		child, err := yamlNode(d) // of a mapping, a key and then its value
		if err != nil {
			return nil, err
		}
		n.Content = append(n.Content, child)
	}
	if _, err := d.Token(); err != nil {
		return nil, fmt.Errorf("end of %v: %w", delim, err)
	}
	return n, nil
}

// needsQuotes says whether package yaml, left to itself, may write a text so that it is not
// read back: as a block whose lines begin with a tab, say, or as the key that merges.
func needsQuotes(text string) bool {
	return text == "<<" || strings.ContainsFunc(text, func(r rune) bool { return !unicode.IsPrint(r) })
}

// Command metricdoc writes docs/reference/metrics.md. Run it with go generate ./cmd/wpd.
//
// It reads the definitions of metrics from the module's source. A scrape would miss those that
// appear with a label's first use, those of features that are off, and those of other commands
// than wpd serve. A test in internal/frontend/e2e compares the page with what running nodes export.
package main

import (
	"fmt"
	"os"
	"path/filepath"
)

const pagePath = "docs/reference/metrics.md"

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: metricdoc ROOT-OF-THE-MODULE")
		os.Exit(2)
	}
	if err := write(os.Args[1]); err != nil {
		fmt.Fprintln(os.Stderr, "metricdoc:", err)
		os.Exit(1)
	}
}

func write(root string) error {
	text, err := generate(root)
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(root, pagePath), []byte(text), 0o644)
}

func generate(root string) (string, error) {
	metrics, err := findMetrics(os.DirFS(root))
	if err != nil {
		return "", err
	}
	return render(metrics)
}

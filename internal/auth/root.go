package auth

import (
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/wpd-io/wpd/internal/auth/secret"
	"github.com/wpd-io/wpd/wal/api"
)

const (
	rootBytesMin     = 16
	rootBytesMax     = 1024
	rootFileBytesMax = 16 << 10
)

// loadRoots reads the root tokens. Calls with a token that has left the file end.
func (a *Authorizer) loadRoots() error {
	if a.cfg.RootTokenFile == "" {
		return nil
	}
	hashes, err := readRoots(a.cfg.RootTokenFile)
	if err != nil {
		return fmt.Errorf("%w: root token file %s: %v; make one with: openssl rand -hex 32", api.ErrInvalid, a.cfg.RootTokenFile, err)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	next := make(map[string]*identity)
	for _, h := range hashes {
		if next[h] = a.roots[h]; next[h] == nil {
			next[h] = &identity{kind: byRoot, name: "root", grants: everything}
		}
	}
	for h, id := range a.roots {
		if next[h] == nil {
			id.end("was removed from its file")
		}
	}
	a.roots = next
	return nil
}

// reloadRoots keeps the present tokens if the file is bad, for example while it is being replaced.
func (a *Authorizer) reloadRoots() {
	text := ""
	if err := a.loadRoots(); err != nil {
		text = err.Error()
	}
	if text != "" && text != a.rootError {
		a.cfg.Logger.Error("the previous root tokens stay valid", "err", text)
	}
	a.rootError = text
}

// readRoots returns the hashes of a file's tokens, one on each line. Its errors quote nothing of the file.
func readRoots(path string) (hashes []string, err error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close() //nolint:errcheck // it was only read
	data, err := io.ReadAll(io.LimitReader(f, rootFileBytesMax+1))
	switch {
	case err != nil:
		return nil, err
	case len(data) > rootFileBytesMax:
		return nil, fmt.Errorf("it is larger than %d bytes", rootFileBytesMax)
	}
	for i, line := range strings.Split(string(data), "\n") {
		switch line = strings.TrimSpace(line); {
		case line == "":
		case len(line) < rootBytesMin || len(line) > rootBytesMax:
			return nil, fmt.Errorf("line %d has %d characters, want %d to %d", i+1, len(line), rootBytesMin, rootBytesMax)
		case strings.ContainsFunc(line, func(r rune) bool { return r <= ' ' || r > '~' }):
			return nil, fmt.Errorf("line %d has a space, or a character that is not printable ASCII", i+1)
		default:
			hashes = append(hashes, secret.Hash(line))
		}
	}
	if len(hashes) == 0 {
		return nil, fmt.Errorf("it is empty, want a token of at least %d characters", rootBytesMin)
	}
	return hashes, nil
}

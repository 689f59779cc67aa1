package auth

import (
	"fmt"

	"github.com/wpd-io/wpd/internal/security/auth/secret"
	"github.com/wpd-io/wpd/internal/security/certs"
	"github.com/wpd-io/wpd/wal/api"
)

const (
	rootBytesMin     = 16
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
			next[h] = newIdentity(byRoot, "root", access{grants: everything})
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

// Reload reads the root tokens again, and begins a new audit log if the old one was moved. The
// present tokens stay if the file is bad, for example while it is being replaced.
func (a *Authorizer) Reload() error {
	a.reloading.Lock()
	defer a.reloading.Unlock()
	a.audit.reopenIfMoved()
	if a.rootsOnce {
		return nil
	}
	text, err := "", a.loadRoots()
	if err != nil {
		text = err.Error()
	}
	if text != "" && text != a.rootError {
		a.cfg.Logger.Error("the previous root tokens stay valid", "err", text)
	}
	a.rootError = text
	return err
}

// readRoots returns the hashes of a file's tokens. Its errors quote nothing of the file.
func readRoots(path string) (hashes []string, err error) {
	data, err := certs.ReadFile(path)
	switch {
	case err != nil:
		return nil, err
	case len(data) > rootFileBytesMax:
		return nil, fmt.Errorf("it is larger than %d bytes", rootFileBytesMax)
	}
	tokens, err := certs.ParseTokens(data, rootBytesMin)
	for _, token := range tokens {
		hashes = append(hashes, secret.Hash(token))
	}
	return hashes, err
}

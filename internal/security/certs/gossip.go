package certs

import (
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"log/slog"
	"strings"
)

const (
	// gossipKeyBytes selects AES-256.
	gossipKeyBytes = 32
	// gossipKeysMax bounds the work for a packet, on which every key is tried.
	gossipKeysMax = 8
)

// NewGossipKey returns a random key as a line of a key file.
func NewGossipKey() []byte {
	key := make([]byte, gossipKeyBytes)
	rand.Read(key)
	return append(base64.StdEncoding.AppendEncode(nil, key), '\n')
}

// WriteGossipKey creates a key file with one new key. It overwrites nothing.
func WriteGossipKey(path string) error { return create(path, NewGossipKey(), 0o600) }

// LoadGossipKeys reads a file with one key in base64 on each line. The function
// that it returns gives the current keys, and reads the file again when it changes.
func LoadGossipKeys(path string, logger *slog.Logger) (func() [][]byte, error) {
	r, err := newReloader(logger, func(b [][]byte) ([][]byte, error) { return parseGossipKeys(path, b[0]) }, path)
	if err != nil {
		return nil, err
	}
	return r.get, nil
}

// parseGossipKeys never quotes a line, which may be most of a key.
func parseGossipKeys(path string, content []byte) (keys [][]byte, _ error) {
	for i, line := range strings.Split(string(content), "\n") {
		if line = withoutComment(line); line == "" {
			continue
		}
		key, err := base64.StdEncoding.DecodeString(line)
		if err != nil || len(key) != 16 && len(key) != 24 && len(key) != gossipKeyBytes {
			return nil, fmt.Errorf("%s, line %d: want a gossip key of 16, 24 or 32 bytes in base64", path, i+1)
		}
		keys = append(keys, key)
	}
	if len(keys) == 0 || len(keys) > gossipKeysMax {
		return nil, fmt.Errorf("%s holds %d gossip keys, want 1 to %d", path, len(keys), gossipKeysMax)
	}
	return keys, nil
}

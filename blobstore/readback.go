package blobstore

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
)

// endBytes is how much of each end of an object is compared to recognize this writer's own. Different writers must
// differ there; wpd's objects have their epoch, number, nonce and checksums in those bytes.
const endBytes = 64

// keyState says what a create's key holds.
type keyState int

// The states of a key.
const (
	keyFree keyState = iota
	keyOwn
	keyOther
)

// readFunc is one attempt of a read, as [Raw.ReadRange].
type readFunc func(ctx context.Context, key string, offset, length int64) ([]byte, int64, error)

// compareStored compares what is under key with parts: length and both ends.
func compareStored(ctx context.Context, read readFunc, key string, parts [][]byte) (keyState, *ExistsError, error) {
	n := Size(parts)
	got, has, err := read(ctx, key, 0, endBytes)
	if errors.Is(err, fs.ErrNotExist) {
		return keyFree, nil, nil
	}
	if err != nil {
		return 0, nil, err
	}
	other := &ExistsError{Key: key, Size: has, Head: got}
	if has != n || !bytes.Equal(got, head(parts)) {
		return keyOther, other, nil
	}
	if n > endBytes {
		got, has, err = read(ctx, key, n-endBytes, endBytes)
		if errors.Is(err, fs.ErrNotExist) {
			return keyFree, nil, nil // deleted between the two reads
		}
		if err != nil {
			return 0, nil, err
		}
		if has != n || !bytes.Equal(got, tail(parts)) {
			return keyOther, other, nil
		}
	}
	return keyOwn, nil, nil
}

// Size is the length of the concatenation of parts, in bytes.
func Size(parts [][]byte) int64 {
	var n int64
	for _, p := range parts {
		n += int64(len(p))
	}
	return n
}

// head returns the first bytes of the concatenation, at most endBytes.
func head(parts [][]byte) []byte {
	out := make([]byte, 0, endBytes)
	for _, p := range parts {
		out = append(out, p[:min(len(p), endBytes-len(out))]...)
	}
	return out
}

// tail returns the last bytes of the concatenation, at most endBytes.
func tail(parts [][]byte) []byte {
	out := make([]byte, endBytes)
	at := endBytes
	for i := len(parts) - 1; i >= 0 && at > 0; i-- {
		p := parts[i]
		n := min(len(p), at)
		at -= n
		copy(out[at:], p[len(p)-n:])
	}
	return out[at:]
}

package wal

import (
	"context"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/security/keys"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/producers"
)

// EraseAfter destroys the key of a log after remove has deleted it. It is for the router, which
// knows where a log is deleted. Errors: those of logservice.Catalog.Erase.
func (s *Service) EraseAfter(ctx context.Context, id fragment.LogID, remove func() error) error {
	return s.keys.Erase(ctx, id, remove)
}

// KeyEraser returns what destroys the keys of deleted logs. It is for the router.
func (s *Service) KeyEraser() keys.Eraser { return s.keys }

// logCipher encrypts what a log stores. It is zero for a log that is not encrypted. Guarded by log.mu.
type logCipher struct {
	key *keys.Key
	*fragment.Encrypter
	others []*fragment.Encrypter // of the key's other versions, for retries
}

// lacksKeyLocked reports whether the log must get its key before it takes a batch.
func (l *log) lacksKeyLocked() bool {
	return !l.keyID.IsZero() && (l.cipher.key == nil || l.cipher.key.Dropped())
}

// loadKey readies an encrypted log for batches. Without wait, it returns errWouldWait rather than
// ask the key store.
func (s *Service) loadKey(ctx context.Context, l *log, wait bool) (err error) {
	key := s.keys.Cached(l.keyID)
	if key == nil && !wait {
		return errWouldWait
	}
	if key == nil {
		key, err = s.keys.Get(ctx, l.id, l.name, l.keyID)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.lacksKeyLocked() {
		return nil
	}
	if l.cipher = (logCipher{}); err != nil {
		return err
	}
	var all []*fragment.Encrypter
	for _, version := range key.Versions() {
		var e *fragment.Encrypter
		secret, err := key.SecretOf(version)
		if err == nil {
			e, err = fragment.NewEncrypter(l.id, l.keyID, version, secret)
		}
		if err != nil {
			return fmt.Errorf("log %q: %w: %v", l.name, api.ErrKey, err)
		}
		all = append(all, e)
	}
	l.cipher = logCipher{key, all[0], all[1:]}
	return nil
}

// lookUp looks for a batch in the producer table. That has a token in place of an encrypted batch's
// checksum, made with the version of the key that stored the batch. l.mu is held.
func (l *log) lookUp(b fragment.Batch) (producers.Verdict, api.Ack, error) {
	if l.keyID.IsZero() {
		return l.producers.Check(b, b.PayloadChecksum())
	}
	v, ack, err := l.producers.Check(b, l.cipher.RetryToken(b))
	for _, e := range l.cipher.others {
		if v != producers.Refused {
			break
		}
		v, ack, err = l.producers.Check(b, e.RetryToken(b))
	}
	return v, ack, err
}

// encrypt returns stamped batches as the log stores them. It runs under l.mu, because the stamps
// are authenticated: no batch can be moved within its log either.
func (l *log) encrypt(batches []fragment.Batch) (_ []fragment.Batch, err error) {
	if l.keyID.IsZero() {
		return batches, nil
	}
	encrypted := make([]fragment.Batch, len(batches))
	for i, b := range batches {
		if encrypted[i], err = l.cipher.Encrypt(b); err != nil {
			return nil, fmt.Errorf("log %q: %w: %v", l.name, api.ErrKey, err)
		}
	}
	return encrypted, nil
}

// storedBytes is the size of the write's batches in the chain.
func (w *write) storedBytes() int {
	if w.log.keyID.IsZero() {
		return w.bytes
	}
	return w.bytes + len(w.batches)*fragment.EncryptionOverhead
}

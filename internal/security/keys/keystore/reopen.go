package keystore

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/wpd-io/wpd/internal/security/keys"
)

// reopening is a Service that gets a new client after a failed call. The clients of Google and Azure keep a token that
// the service has refused until it expires, and a locked node would wait that long.
type reopening struct {
	open func(context.Context) (Service, error)

	mu     sync.Mutex
	client Service
	failed bool // the last call has failed
	closed bool
}

func (r *reopening) Encrypt(ctx context.Context, plain []byte) (ciphertext []byte, version string, err error) {
	err = r.use(ctx, func(client Service) (err error) {
		ciphertext, version, err = client.Encrypt(ctx, plain)
		return err
	})
	return ciphertext, version, err
}

func (r *reopening) Decrypt(ctx context.Context, ciphertext []byte) (plain []byte, err error) {
	err = r.use(ctx, func(client Service) (err error) {
		plain, err = client.Decrypt(ctx, ciphertext)
		return err
	})
	return plain, err
}

func (r *reopening) use(ctx context.Context, call func(Service) error) error {
	client, notReopened := r.current(ctx)
	err := call(client)
	failed := err != nil && !errors.Is(err, keys.ErrWrongMaster)
	r.mu.Lock()
	r.failed = failed
	r.mu.Unlock()
	if failed && notReopened != nil {
		return fmt.Errorf("%w; loading the credentials again: %v", err, notReopened)
	}
	return err
}

// current returns the client for a call. With an error it returns the previous one, which may still work: for example,
// a file of credentials may be a pipe, or half written.
func (r *reopening) current(ctx context.Context) (Service, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.failed || r.closed {
		return r.client, nil
	}
	client, err := r.open(ctx)
	if err != nil {
		return r.client, err
	}
	go r.client.Close() //nolint:errcheck // it only frees a connection, and may wait for a call that was given up
	r.client = client
	r.failed = false
	return client, nil
}

func (r *reopening) Close() error {
	r.mu.Lock()
	r.closed = true
	client := r.client
	r.mu.Unlock()
	return client.Close()
}

package keystore

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"path"
	"regexp"
	"slices"
	"strings"
	"time"

	"gocloud.dev/gcerrors"
	"gocloud.dev/secrets"

	"github.com/wpd-io/wpd/internal/base/release"
	"github.com/wpd-io/wpd/internal/security/keys"
)

// Service is one key of a key service. Its errors wrap keys.ErrWrongMaster if the service says that
// the key does not exist or does not fit. Any other error says nothing about the key.
type Service interface {
	// Encrypt also returns the version of the key that it used, if the service tells it.
	Encrypt(ctx context.Context, plain []byte) (ciphertext []byte, version string, err error)
	Decrypt(ctx context.Context, ciphertext []byte) ([]byte, error)
	Close() error
}

// Opener opens the key that a URL names.
type Opener = func(context.Context, *url.URL) (Service, error)

var openers = map[string]Opener{}

// Register replaces the driver of gocloud.dev/secrets for a scheme, and returns the Opener that the scheme had, or nil.
// Only init functions and tests may call it.
func Register(scheme string, open Opener) (previous Opener) {
	previous = openers[scheme]
	openers[scheme] = open
	return previous
}

// serviceSchemes are those whose URLs name a key, and do not hold it.
var serviceSchemes = []string{"awskms", "azurekeyvault", "gcpkms", "hashivault"}

// ShowURL returns the URL of a master key as it may be shown and stored.
func ShowURL(serviceURL string) string {
	switch u, err := url.Parse(serviceURL); {
	case serviceURL == "":
		return ""
	case err != nil || !strings.Contains(serviceURL, "://"):
		return "(not a URL)"
	case !slices.Contains(serviceSchemes, u.Scheme):
		return u.Scheme + "://…"
	default:
		return u.Scheme + "://" + u.Host + u.Path
	}
}

func parseServiceURL(raw string) (*url.URL, error) {
	u, err := url.Parse(raw)
	known := err == nil && (openers[u.Scheme] != nil || secrets.DefaultURLMux().ValidKeeperScheme(u.Scheme))
	switch {
	case err != nil && strings.HasPrefix(raw, "awskms://arn:"):
		return nil, errors.New("master key URL: an ARN needs three slashes, as in awskms:///arn:aws:kms:…")
	case err == nil && u.Scheme == "awskms" && openers[u.Scheme] == nil: // gocloud's driver will not do: see awsKey
		return nil, fmt.Errorf("master key URL: %w", release.NoS3.Refuse("awskms://"))
	case err == nil && slices.Contains(serviceSchemes, u.Scheme) && !known:
		return nil, fmt.Errorf(`master key URL: the program must import _ "gocloud.dev/secrets/%s"`, u.Scheme)
	case !known:
		return nil, fmt.Errorf("master key URL %s: want %s://", ShowURL(raw), strings.Join(serviceSchemes, "://, "))
	case slices.Contains(serviceSchemes, u.Scheme) && strings.Trim(u.Host+u.Path, "/") == "":
		return nil, fmt.Errorf("master key URL: no key is named after %s://", u.Scheme)
	case u.Scheme == "azurekeyvault" && strings.Count(strings.Trim(u.Path, "/"), "/") != 2:
		// Without a version Azure decrypts with the newest, which fails after its own rotation.
		return nil, fmt.Errorf("master key URL %s: want azurekeyvault://VAULT.vault.azure.net/keys/NAME/VERSION, with the version", ShowURL(raw))
	}
	// The driver would otherwise keep the engine of the URL that it opened before.
	if q := u.Query(); u.Scheme == "hashivault" && !q.Has("engine") {
		q.Set("engine", "transit")
		u.RawQuery = q.Encode()
	}
	return u, nil
}

func openService(ctx context.Context, u *url.URL) (Service, error) {
	open := func(ctx context.Context) (Service, error) { return openClient(ctx, u) }
	client, err := open(ctx)
	if err == nil && (u.Scheme == "gcpkms" || u.Scheme == "azurekeyvault") {
		client = &reopening{open: open, client: client}
	}
	return client, err
}

func openClient(ctx context.Context, u *url.URL) (Service, error) {
	if open := openers[u.Scheme]; open != nil {
		return open(ctx, u)
	}
	if u.Scheme == "gcpkms" { // Google decrypts only by the key's name
		u.Path, _, _ = strings.Cut(u.Path, "/cryptoKeyVersions/")
	}
	k, err := secrets.DefaultURLMux().OpenKeeperURL(ctx, u)
	return keeper{k}, err
}

// keeper is the Service of a driver of gocloud.dev/secrets.
type keeper struct{ *secrets.Keeper }

// vaultRefusal matches Vault's answer to a ciphertext of another key, and to a key or an engine that
// does not exist. Its driver gives no error codes.
var vaultRefusal = regexp.MustCompile(`Code: 40[04]\. Errors`)

func (k keeper) Encrypt(ctx context.Context, plain []byte) ([]byte, string, error) {
	ciphertext, err := k.Keeper.Encrypt(ctx, plain)
	if gcerrors.Code(err) == gcerrors.NotFound {
		err = WrongKey(err)
	}
	return ciphertext, "", err
}

func (k keeper) Decrypt(ctx context.Context, ciphertext []byte) ([]byte, error) {
	plain, err := k.Keeper.Decrypt(ctx, ciphertext)
	code := gcerrors.Code(err)
	refusedByCode := code == gcerrors.InvalidArgument || code == gcerrors.NotFound
	refusedByVault := err != nil && vaultRefusal.MatchString(err.Error())
	if refusedByCode || refusedByVault {
		err = WrongKey(err)
	}
	return plain, err
}

// WrongKey marks an answer of a key service as keys.ErrWrongMaster.
func WrongKey(answer error) error {
	return fmt.Errorf("%w (the key service said: %s)", keys.ErrWrongMaster, oneLine(answer))
}

// masterVersion also knows the version where the wrapping has no field for it.
func (w *wrapping) masterVersion() string {
	switch parts := strings.SplitN(string(w.Wrapped), ":", 3); {
	case strings.HasPrefix(w.Master, "azurekeyvault://"):
		return path.Base(w.Master)
	case strings.HasPrefix(w.Master, "hashivault://") && len(parts) == 3: // vault:v2:…
		return strings.TrimPrefix(parts[1], "v")
	}
	return w.MasterVersion
}

// serviceTimeout bounds one call to a key service, with the search for credentials.
const serviceTimeout = 30 * time.Second

var errNoAnswer = fmt.Errorf("no answer within %v, from it or from the token service of its credentials", serviceTimeout)

type service struct {
	name string
	key  Service
}

// ServiceMaster returns the master key of a key service, and takes over the Service.
func ServiceMaster(name string, key Service) Master { return &service{name, key} }

// KeeperMaster is ServiceMaster for a driver of gocloud.dev/secrets.
func KeeperMaster(name string, k *secrets.Keeper) Master { return &service{name, keeper{k}} }

func (m *service) Name() string { return m.name }

// Close does not wait, because a keeper closes only after a call that was given up has ended.
func (m *service) Close() error {
	go m.key.Close() //nolint:errcheck // it only frees a connection
	return nil
}

// checkExists is for Vault, which creates an unknown key when it is asked to encrypt. It decrypts
// instead, which needs no further permission.
func (m *service) checkExists(ctx context.Context) error {
	if !strings.HasPrefix(m.name, "hashivault://") {
		return nil
	}
	_, err := m.unwrap(ctx, &wrapping{Wrapped: []byte("vault:v1:AAAA")})
	switch {
	case !errors.Is(err, keys.ErrWrongMaster):
		return err
	case strings.Contains(err.Error(), "key not found"), strings.Contains(err.Error(), "Code: 404"):
		return fmt.Errorf("%w: Vault has no key %s; check the name and the engine, or create the key first", ErrNoSuchMaster, m.name)
	}
	return nil
}

// ErrNoSuchMaster: the key service has no key of that name.
var ErrNoSuchMaster = errors.New("no such master key")

func (m *service) wrap(ctx context.Context, secret []byte) ([]byte, string, error) {
	type encrypted struct {
		ciphertext []byte
		version    string
	}
	e, err := call(ctx, func(ctx context.Context) (e encrypted, err error) {
		e.ciphertext, e.version, err = m.key.Encrypt(ctx, secret)
		return e, err
	})
	switch {
	case errors.Is(err, keys.ErrWrongMaster):
		return nil, "", fmt.Errorf("%w: %s: %v", ErrNoSuchMaster, m.name, err)
	case err != nil:
		return nil, "", &serviceError{m.name, err}
	}
	return e.ciphertext, e.version, nil
}

func (m *service) unwrap(ctx context.Context, w *wrapping) ([]byte, error) {
	// A key can have several names, such as an alias, so any wrapping of the same service is tried.
	mine, _, _ := strings.Cut(m.name, ":")
	if theirs, _, _ := strings.Cut(w.Master, ":"); theirs != mine && (theirs+":" == localPrefix || slices.Contains(serviceSchemes, theirs)) {
		return nil, keys.ErrWrongMaster
	}
	secret, err := call(ctx, func(ctx context.Context) ([]byte, error) { return m.key.Decrypt(ctx, w.Wrapped) })
	if err != nil && !errors.Is(err, keys.ErrWrongMaster) {
		err = &serviceError{m.name, err}
	}
	return secret, err
}

// call guards against the driver for Vault, which ignores its context, and panics if the
// server at the address is not Vault.
func call[T any](ctx context.Context, f func(context.Context) (T, error)) (none T, _ error) {
	ctx, cancel := context.WithTimeoutCause(ctx, serviceTimeout, errNoAnswer)
	defer cancel()
	type result struct {
		out T
		err error
	}
	done := make(chan result, 1)
	go func() {
		defer func() {
			if p := recover(); p != nil {
				done <- result{err: fmt.Errorf("the answer is not that of a key service (%v)", p)}
			}
		}()
		out, err := f(ctx)
		done <- result{out, err}
	}()
	select {
	case r := <-done:
		return r.out, r.err
	case <-ctx.Done():
		return none, context.Cause(ctx)
	}
}

// serviceError is keys.ErrUnreachable for a key service.
type serviceError struct {
	name string
	err  error
}

func (e *serviceError) Error() string {
	return fmt.Sprintf("the key service of %s is unreachable, or refuses: %s", e.name, oneLine(e.err))
}

func (e *serviceError) Unwrap() error { return keys.ErrUnreachable }

func oneLine(err error) string { return strings.Join(strings.Fields(err.Error()), " ") }

package keystore

import (
	"context"
	"crypto/cipher"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"

	"gocloud.dev/gcerrors"
	"gocloud.dev/secrets"

	"github.com/wpd-io/wpd/internal/auth/certs"
	"github.com/wpd-io/wpd/internal/keys"
)

// Master is a master key. It wraps only the cluster key.
type Master interface {
	// Name identifies the key for operators. It holds no secret.
	Name() string
	Close() error

	wrap(ctx context.Context, secret []byte) ([]byte, error)
	// unwrap fails with keys.ErrWrongMaster or keys.ErrUnreachable.
	unwrap(ctx context.Context, w *wrapping) ([]byte, error)
}

// OpenMaster opens the master key of a file or of a key service. Exactly one must be given.
func OpenMaster(ctx context.Context, file, serviceURL string) (Master, error) {
	if err := CheckMaster(file, serviceURL); err != nil {
		return nil, err
	}
	if file != "" {
		return readMaster(file)
	}
	u, _ := parseServiceURL(serviceURL) // CheckMaster has accepted it
	keeper, err := secrets.DefaultURLMux().OpenKeeperURL(ctx, u)
	if err != nil {
		return nil, fmt.Errorf("master key %s: %s", ShowURL(serviceURL), strings.ReplaceAll(err.Error(), " "+u.String(), ""))
	}
	return ServiceMaster(ShowURL(serviceURL), keeper), nil
}

// CheckMaster returns the errors of OpenMaster that need neither the file nor the service.
func CheckMaster(file, serviceURL string) error {
	switch {
	case file != "" && serviceURL != "":
		return errors.New("both a master key file and a master key URL are given; want one of them")
	case file == "" && serviceURL == "":
		return errors.New("the key store needs a master key: give --master-key-file (wpd key generate writes one) or --master-key-url")
	case ShowFile(file) != file:
		return errors.New("the name of the master key file is itself a key; want the path of a file that holds it")
	case file != "":
		return nil
	}
	_, err := parseServiceURL(serviceURL)
	return err
}

// Generate returns the content of a new master key file.
func Generate() []byte { return []byte(base64.StdEncoding.EncodeToString(newSecret()) + "\n") }

// ShowFile returns the name of a master key file as it may be shown. A user may have given the key in its place.
func ShowFile(name string) string {
	if secret, err := base64.StdEncoding.DecodeString(strings.TrimSpace(name)); err == nil && len(secret) == keys.Size {
		return "(a key)"
	}
	return name
}

func readMaster(path string) (Master, error) {
	const bytesMax = 4 << 10
	f, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("read the master key: %v", err)
	}
	defer f.Close()
	content, err := io.ReadAll(io.LimitReader(f, bytesMax+1))
	if err != nil {
		return nil, fmt.Errorf("read the master key: %v", err)
	}
	secret, problem := parseMaster(content)
	if len(content) > bytesMax {
		problem = "is larger than 4 KiB"
	}
	if problem != "" {
		return nil, fmt.Errorf("the master key file %s %s; want one line with %d bytes in base64, as wpd key generate writes it", path, problem, keys.Size)
	}
	return LocalMaster(secret)
}

// parseMaster reads a key file as tolerantly as a token file. The problem quotes nothing of it.
func parseMaster(content []byte) (secret []byte, problem string) {
	lines, err := certs.ParseTokens(content, 1)
	switch {
	case err != nil && len(content) == 0:
		return nil, "is empty"
	case err != nil:
		return nil, "holds no key in base64"
	case len(lines) > 1:
		return nil, fmt.Sprintf("has %d lines", len(lines))
	}
	standard := strings.NewReplacer("-", "+", "_", "/").Replace(strings.TrimRight(lines[0], "="))
	if secret, err = base64.RawStdEncoding.DecodeString(standard); err != nil {
		return nil, "holds no key in base64"
	}
	if len(secret) != keys.Size {
		return nil, fmt.Sprintf("holds %d bytes", len(secret))
	}
	return secret, ""
}

// localPrefix begins the name of a master key that the process holds itself.
const localPrefix = "local:"

type local struct {
	name   string
	cipher cipher.AEAD
}

// LocalMaster returns the master key with these bytes.
func LocalMaster(secret []byte) (Master, error) {
	if len(secret) != keys.Size {
		return nil, fmt.Errorf("the master key has %d bytes, want %d", len(secret), keys.Size)
	}
	return &local{localPrefix + fingerprint(secret).String(), wrapper(secret)}, nil
}

func (m *local) Name() string { return m.name }
func (m *local) Close() error { return nil }

func (m *local) wrap(_ context.Context, secret []byte) ([]byte, error) {
	return m.cipher.Seal(nil, nil, secret, nil), nil
}

func (m *local) unwrap(_ context.Context, w *wrapping) ([]byte, error) {
	secret, err := m.cipher.Open(nil, nil, w.Wrapped, nil)
	if err != nil {
		return nil, keys.ErrWrongMaster
	}
	return secret, nil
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
	mux := secrets.DefaultURLMux()
	u, err := url.Parse(raw)
	switch {
	case err != nil && strings.HasPrefix(raw, "awskms://arn:"):
		return nil, errors.New("master key URL: an ARN needs three slashes, as in awskms:///arn:aws:kms:…")
	case err == nil && slices.Contains(serviceSchemes, u.Scheme) && !mux.ValidKeeperScheme(u.Scheme):
		return nil, fmt.Errorf(`master key URL: the program must import _ "gocloud.dev/secrets/%s"`, u.Scheme)
	case err != nil || !mux.ValidKeeperScheme(u.Scheme):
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

// serviceTimeout bounds one call to a key service, with the search for credentials.
const serviceTimeout = 30 * time.Second

type service struct {
	name   string
	keeper *secrets.Keeper
}

// ServiceMaster returns the master key behind a keeper, and takes over the keeper.
func ServiceMaster(name string, keeper *secrets.Keeper) Master { return &service{name, keeper} }

func (m *service) Name() string { return m.name }

// Close does not wait, because the keeper closes only after a call that was given up has ended.
func (m *service) Close() error {
	go m.keeper.Close()
	return nil
}

func (m *service) wrap(ctx context.Context, secret []byte) ([]byte, error) {
	wrapped, err := call(ctx, m.keeper.Encrypt, secret)
	if err != nil {
		return nil, &serviceError{m.name, err}
	}
	return wrapped, nil
}

func (m *service) unwrap(ctx context.Context, w *wrapping) ([]byte, error) {
	if strings.HasPrefix(w.Master, localPrefix) {
		return nil, keys.ErrWrongMaster
	}
	// A key can have several names, such as an alias, so a wrapping under another name is tried too.
	secret, err := call(ctx, m.keeper.Decrypt, w.Wrapped)
	switch {
	case err == nil:
		return secret, nil
	case w.Master != m.name, gcerrors.Code(err) == gcerrors.InvalidArgument:
		return nil, fmt.Errorf("%w (the key service said: %s)", keys.ErrWrongMaster, oneLine(err))
	}
	return nil, &serviceError{m.name, err}
}

// call guards against the driver for Vault, which ignores its context, and panics if the
// server at the address is not Vault.
func call(ctx context.Context, f func(context.Context, []byte) ([]byte, error), in []byte) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, serviceTimeout)
	defer cancel()
	type result struct {
		out []byte
		err error
	}
	done := make(chan result, 1)
	go func() {
		defer func() {
			if p := recover(); p != nil {
				done <- result{nil, fmt.Errorf("the answer is not that of a key service (%v)", p)}
			}
		}()
		out, err := f(ctx, in)
		done <- result{out, err}
	}()
	select {
	case r := <-done:
		return r.out, r.err
	case <-ctx.Done():
		return nil, context.Cause(ctx)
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

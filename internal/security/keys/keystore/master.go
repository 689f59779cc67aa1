package keystore

import (
	"context"
	"crypto/cipher"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/wpd-io/wpd/internal/security/certs"
	"github.com/wpd-io/wpd/internal/security/keys"
)

// Master is a master key. It wraps only the cluster key.
type Master interface {
	// Name identifies the key for operators. It holds no secret.
	Name() string
	Close() error

	// checkExists fails for a key that wrap would create.
	checkExists(ctx context.Context) error
	wrap(ctx context.Context, secret []byte) (wrapped []byte, version string, err error)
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
	key, err := openService(ctx, u)
	if err != nil {
		return nil, fmt.Errorf("master key %s: %s", ShowURL(serviceURL), strings.ReplaceAll(err.Error(), " "+u.String(), ""))
	}
	return ServiceMaster(ShowURL(serviceURL), key), nil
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
	defer f.Close() //nolint:errcheck // read only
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

func (m *local) checkExists(context.Context) error { return nil }

func (m *local) wrap(_ context.Context, secret []byte) ([]byte, string, error) {
	return m.cipher.Seal(nil, nil, secret, nil), "", nil
}

func (m *local) unwrap(_ context.Context, w *wrapping) ([]byte, error) {
	secret, err := m.cipher.Open(nil, nil, w.Wrapped, nil)
	if err != nil {
		return nil, keys.ErrWrongMaster
	}
	return secret, nil
}

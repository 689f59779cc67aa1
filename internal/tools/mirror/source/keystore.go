package source

import (
	"bytes"
	"cmp"
	"crypto"
	"crypto/sha1"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/pavlo-v-chernykh/keystore-go/v4"
	"github.com/youmark/pkcs8"
	"software.sslmate.com/src/go-pkcs12"

	"github.com/wpd-io/wpd/internal/security/certs"
)

func isJKS(b []byte) bool { return bytes.HasPrefix(b, []byte{0xfe, 0xed, 0xfe, 0xed}) }

func isPEM(b []byte) bool { return strings.Contains(certs.PlainText(b), "-----BEGIN ") }

var pemBoundary = regexp.MustCompile(`\s*(-----(BEGIN|END) [A-Z0-9 ]+-----)\s*`)

// pemBlocks also reads PEM whose line ends are missing or are written as \n, as in a setting's value.
func pemBlocks(b []byte) (blocks []*pem.Block) {
	text := strings.ReplaceAll(certs.PlainText(b), `\n`, "\n")
	text = pemBoundary.ReplaceAllString(text, "\n$1\n")
	for block, rest := pem.Decode([]byte(text)); block != nil; block, rest = pem.Decode(rest) {
		blocks = append(blocks, block)
	}
	return blocks
}

func parseCertificates(encoded [][]byte) (certificates []*x509.Certificate, err error) {
	for _, der := range encoded {
		certificate, parseErr := x509.ParseCertificate(der)
		if parseErr != nil {
			err = parseErr
			continue
		}
		certificates = append(certificates, certificate)
	}
	// Bundles of public authorities contain a few that Go rejects. Leaving one out trusts less, not more.
	if len(certificates) == 0 {
		return nil, err
	}
	return certificates, nil
}

func certificatesIn(blocks []*pem.Block) ([]*x509.Certificate, error) {
	var encoded [][]byte
	for _, block := range blocks {
		if block.Type == "CERTIFICATE" {
			encoded = append(encoded, block.Bytes)
		}
	}
	return parseCertificates(encoded)
}

// jksPassword encodes a password in Latin-1, because the library makes one character of each byte.
func jksPassword(password string) (b []byte) {
	for _, c := range password {
		b = append(b, byte(c))
	}
	return b
}

func loadJKS(b []byte, password string) (keystore.KeyStore, error) {
	store := keystore.New(keystore.WithOrderedAliases(), keystore.WithCaseExactAliases())
	if password == "" {
		b = withoutJKSPassword(b)
	}
	if err := store.Load(bytes.NewReader(b), jksPassword(password)); err != nil {
		return store, fmt.Errorf("the password of the JKS store is wrong, or the file is damaged: %w", err)
	}
	return store, nil
}

// withoutJKSPassword returns a store with the checksum of the empty password. The password only protects that
// checksum at the end, which Java skips if there is no password. The library always checks it.
func withoutJKSPassword(b []byte) []byte {
	const salt = "Mighty Aphrodite" // fixed by the format
	body := b[:max(len(b)-sha1.Size, 0)]
	sum := sha1.Sum(slices.Concat([]byte(salt), body))
	return slices.Concat(body, sum[:])
}

func pkcs12Error(err error) error {
	if errors.Is(err, pkcs12.ErrIncorrectPassword) {
		return errors.New("the password of the PKCS12 store is wrong or missing")
	}
	return fmt.Errorf("want PEM, JKS or PKCS12, and as PKCS12 it cannot be read: %.120s", err.Error())
}

// trustedCertificates returns the certificates of a file in PEM, DER, JKS or PKCS12. Of a key's
// chain in a store, only the key's own certificate is trusted, as in Java.
func trustedCertificates(b []byte, password string) ([]*x509.Certificate, error) {
	if isJKS(b) {
		store, err := loadJKS(b, password)
		if err != nil {
			return nil, err
		}
		var encoded [][]byte
		for _, alias := range store.Aliases() {
			if entry, err := store.GetTrustedCertificateEntry(alias); err == nil {
				encoded = append(encoded, entry.Certificate.Content)
			} else if chain, err := store.GetPrivateKeyEntryCertificateChain(alias); err == nil && len(chain) > 0 {
				encoded = append(encoded, chain[0].Content)
			}
		}
		return parseCertificates(encoded)
	}
	if isPEM(b) {
		return certificatesIn(pemBlocks(b))
	}
	if certificates, err := x509.ParseCertificates(b); err == nil {
		return certificates, nil
	}
	certificates, err := pkcs12.DecodeTrustStore(b, password)
	if err == nil {
		return certificates, nil
	}
	// One file often serves as both stores. The library does not say which of its certificates
	// are marked as trusted, so the authorities of the key's own chain count too.
	if _, own, others, keyErr := pkcs12.DecodeChain(b, password); keyErr == nil {
		return append(others, own), nil
	}
	return nil, pkcs12Error(err)
}

// openKeyStore returns the only private key of a file in PEM, JKS or PKCS12, and its certificates.
func openKeyStore(b []byte, storePassword, keyPassword string) (any, []*x509.Certificate, error) {
	if isJKS(b) {
		return openJKS(b, storePassword, cmp.Or(keyPassword, storePassword))
	}
	if !isPEM(b) {
		key, own, others, err := pkcs12.DecodeChain(b, cmp.Or(storePassword, keyPassword))
		if err != nil {
			return nil, nil, pkcs12Error(err)
		}
		return key, append([]*x509.Certificate{own}, others...), nil
	}
	blocks := pemBlocks(b)
	i := slices.IndexFunc(blocks, func(block *pem.Block) bool { return strings.HasSuffix(block.Type, "PRIVATE KEY") })
	if i < 0 {
		return nil, nil, errors.New("it has no private key")
	}
	key, err := parsePEMKey(blocks[i], keyPassword)
	if err != nil {
		return nil, nil, err
	}
	certificates, err := certificatesIn(blocks)
	return key, certificates, err
}

func openJKS(b []byte, storePassword, keyPassword string) (any, []*x509.Certificate, error) {
	store, err := loadJKS(b, storePassword)
	if err != nil {
		return nil, nil, err
	}
	aliases := slices.DeleteFunc(store.Aliases(), store.IsTrustedCertificateEntry)
	if len(aliases) != 1 {
		return nil, nil, fmt.Errorf("it has %d private keys; want one", len(aliases))
	}
	entry, err := store.GetPrivateKeyEntry(aliases[0], jksPassword(keyPassword))
	if err != nil {
		return nil, nil, fmt.Errorf("ssl.key.password is wrong or missing: %w", err)
	}
	key, err := x509.ParsePKCS8PrivateKey(entry.PrivateKey)
	if err != nil {
		return nil, nil, fmt.Errorf("want an RSA, EC or Ed25519 key: %w", err)
	}
	var encoded [][]byte
	for _, certificate := range entry.CertificateChain {
		encoded = append(encoded, certificate.Content)
	}
	certificates, err := parseCertificates(encoded)
	return key, certificates, err
}

func parsePEMKey(block *pem.Block, password string) (any, error) {
	wrongPassword := errors.New("the key is encrypted, and ssl.key.password is wrong or missing")
	if block.Type == "ENCRYPTED PRIVATE KEY" {
		key, _, err := pkcs8.ParsePrivateKey(block.Bytes, []byte(password))
		switch {
		case err == nil:
			return key, nil
		case password == "" || strings.Contains(err.Error(), "incorrect password"):
			return nil, wrongPassword
		}
		return nil, fmt.Errorf("the key's encryption is not supported (%w); convert it with openssl pkcs8 -topk8 -v2 aes256", err)
	}
	der := block.Bytes
	_, encrypted := block.Headers["DEK-Info"]
	if encrypted {
		var err error
		//lint:ignore SA1019 OpenSSL wrote keys in this form for decades, and librdkafka reads them.
		if der, err = x509.DecryptPEMBlock(block, []byte(password)); err != nil {
			return nil, wrongPassword
		}
	}
	if key, err := x509.ParsePKCS8PrivateKey(der); err == nil {
		return key, nil
	}
	if key, err := x509.ParsePKCS1PrivateKey(der); err == nil {
		return key, nil
	}
	if key, err := x509.ParseECPrivateKey(der); err == nil {
		return key, nil
	}
	if encrypted {
		return nil, wrongPassword
	}
	return nil, errors.New("the private key cannot be read; want an RSA, EC or Ed25519 key")
}

// pair puts the key's own certificate first, as TLS requires.
func pair(key any, certificates []*x509.Certificate) (*tls.Certificate, error) {
	signer, ok := key.(crypto.Signer)
	if !ok {
		return nil, errors.New("the private key cannot sign; want an RSA, EC or Ed25519 key")
	}
	own := slices.IndexFunc(certificates, func(c *x509.Certificate) bool {
		public, ok := c.PublicKey.(interface{ Equal(crypto.PublicKey) bool })
		return ok && public.Equal(signer.Public())
	})
	if own < 0 {
		return nil, errors.New("no certificate belongs to the private key")
	}
	result := &tls.Certificate{PrivateKey: key, Leaf: certificates[own], Certificate: [][]byte{certificates[own].Raw}}
	for _, certificate := range certificates {
		if !certificate.Equal(result.Leaf) {
			result.Certificate = append(result.Certificate, certificate.Raw)
		}
	}
	return result, nil
}

package certs

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"time"

	"github.com/wpd-io/wpd/internal/base/localdisk"
)

// clockSkew is how long before its issue a certificate is valid already.
const clockSkew = 5 * time.Minute

// ErrInvalid marks a name, host or lifetime that no certificate can have.
var ErrInvalid = errors.New("invalid")

var (
	validName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$`)
	validHost = regexp.MustCompile(`^(\*\.)?([A-Za-z0-9_-]{1,63}\.)*[A-Za-z0-9_-]{1,63}$`)
)

// Pair is a certificate and its private key, in PEM.
type Pair struct {
	Cert, Key []byte
	Expires   time.Time
}

// Authority issues certificates.
type Authority struct {
	Pair
	cert *x509.Certificate
	key  crypto.Signer
}

// NewAuthority makes a self-signed authority.
func NewAuthority(lifetime time.Duration) (*Authority, error) {
	// The suffix tells two authorities apart in error messages and during a rotation.
	pair, err := issue(&x509.Certificate{
		Subject: pkix.Name{CommonName: "wpd authority " + rand.Text()[:8]},
		IsCA:    true, MaxPathLenZero: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
	}, lifetime, nil)
	if err != nil {
		return nil, err
	}
	return authorityOf(pair.Cert, pair.Key)
}

// LoadAuthority reads ca.crt and ca.key in dir.
func LoadAuthority(dir string) (*Authority, error) {
	files, err := readFiles(filepath.Join(dir, "ca.crt"), filepath.Join(dir, "ca.key"))
	if err != nil {
		return nil, err
	}
	a, err := authorityOf(files[0], files[1])
	if err != nil {
		return nil, fmt.Errorf("ca.crt and ca.key in %s: %w", dir, err)
	}
	return a, nil
}

func authorityOf(cert, key []byte) (*Authority, error) {
	pair, _, err := parsePair(cert, key)
	if err != nil {
		return nil, err
	}
	signer, ok := pair.PrivateKey.(crypto.Signer)
	if !ok || !pair.Leaf.IsCA {
		return nil, errors.New("the certificate is not an authority's")
	}
	return &Authority{Pair{cert, key, pair.Leaf.NotAfter}, pair.Leaf, signer}, nil
}

// Node issues a node's certificate. hosts are the DNS names and IP addresses by
// which clients reach the node.
func (a *Authority) Node(name string, hosts []string, lifetime time.Duration) (Pair, error) {
	c, err := leaf(name, x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth)
	if err != nil {
		return Pair{}, err
	}
	c.URIs = append(c.URIs, nodeURI(name))
	for _, host := range hosts {
		switch ip := net.ParseIP(host); {
		case ip != nil && !ip.IsUnspecified():
			c.IPAddresses = append(c.IPAddresses, ip)
		case ip == nil && len(host) <= 253 && validHost.MatchString(host):
			c.DNSNames = append(c.DNSNames, host)
		default:
			return Pair{}, fmt.Errorf("%w host %.100q: want a DNS name or an IP address that clients dial, without a port", ErrInvalid, host)
		}
	}
	return issue(c, lifetime, a)
}

// Client issues a client's certificate.
func (a *Authority) Client(name string, lifetime time.Duration) (Pair, error) {
	c, err := leaf(name, x509.ExtKeyUsageClientAuth)
	if err != nil {
		return Pair{}, err
	}
	return issue(c, lifetime, a)
}

func leaf(name string, usages ...x509.ExtKeyUsage) (*x509.Certificate, error) {
	if !validName.MatchString(name) {
		return nil, fmt.Errorf("%w name %.100q: want 1 to 64 of A-Z a-z 0-9 . _ -, starting with a letter or digit", ErrInvalid, name)
	}
	return &x509.Certificate{Subject: pkix.Name{CommonName: name}, KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: usages}, nil
}

// issue signs c with a new key; by nil means self-signed. No certificate outlives
// its authority.
func issue(c *x509.Certificate, lifetime time.Duration, by *Authority) (Pair, error) {
	if lifetime <= 0 {
		return Pair{}, fmt.Errorf("%w lifetime %v: want more than 0", ErrInvalid, lifetime)
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return Pair{}, err
	}
	now := time.Now().UTC().Truncate(time.Second)
	c.NotBefore, c.NotAfter, c.BasicConstraintsValid = now.Add(-clockSkew), now.Add(lifetime), true
	if by == nil {
		by = &Authority{cert: c, key: key}
	} else if c.NotAfter.After(by.Expires) {
		c.NotAfter = by.Expires
	}
	cert, err := x509.CreateCertificate(rand.Reader, c, by.cert, key.Public(), by.key)
	if err != nil {
		return Pair{}, err
	}
	private, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return Pair{}, err
	}
	return Pair{
		Cert:    pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert}),
		Key:     pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private}),
		Expires: c.NotAfter,
	}, nil
}

// Write creates NAME.crt and NAME.key in dir, both or neither. It overwrites
// nothing: if one exists, the error matches fs.ErrExist.
func (p Pair) Write(dir, name string) error { return p.write(dir, name, create) }

// Write is Pair.Write, except that root keeps the key in another user's directory. No service needs it,
// and its holder can issue any certificate.
func (a *Authority) Write(dir, name string) error { return a.write(dir, name, createOwn) }

func (p Pair) write(dir, name string, createKey func(string, []byte, fs.FileMode) error) error {
	path := filepath.Join(dir, name)
	if err := create(path+".crt", p.Cert, 0o644); err != nil {
		return err
	}
	if err := createKey(path+".key", p.Key, 0o600); err != nil {
		return errors.Join(err, os.Remove(path+".crt"))
	}
	return nil
}

// WriteSecret durably creates a file that only its owner can read. It overwrites nothing.
func WriteSecret(path string, content []byte) error {
	if err := create(path, content, 0o600); err != nil {
		return err
	}
	dir, err := os.Open(filepath.Dir(path))
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}

// create is createOwn, but root gives the file to the owner of its directory.
func create(path string, content []byte, mode fs.FileMode) error {
	if err := createOwn(path, content, mode); err != nil {
		return err
	}
	localdisk.InheritOwner(path)
	return nil
}

// createOwn writes a new file, and its directory if that is missing.
func createOwn(path string, content []byte, mode fs.FileMode) error {
	if err := localdisk.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	if err != nil {
		return err
	}
	_, err = f.Write(content)
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		return errors.Join(err, os.Remove(path))
	}
	return nil
}

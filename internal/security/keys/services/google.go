package services

import (
	"context"
	"encoding/base64"
	"fmt"
	"net/http"
	"net/url"
	"path"
	"strings"

	kms "cloud.google.com/go/kms/apiv1"
	"cloud.google.com/go/kms/apiv1/kmspb"
	"gocloud.dev/gcp"
	"gocloud.dev/secrets/gcpkms"
	"golang.org/x/oauth2"
	"google.golang.org/api/option"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/wpd-io/wpd/internal/base/renewal"
	"github.com/wpd-io/wpd/internal/security/keys/keystore"
)

func init() {
	keystore.Register(gcpkms.Scheme, func(ctx context.Context, u *url.URL) (keystore.Service, error) { return openGoogle(ctx, u) })
}

// Google is a key in Google Cloud KMS. Unlike the driver of gocloud.dev, it tells which version has
// encrypted: for a while after a rotation, that may still be the previous one.
type Google struct {
	Client *kms.KeyManagementClient
	Name   string // of the key, or of one of its versions
	Data   []byte // additional authenticated data
}

func openGoogle(ctx context.Context, u *url.URL, options ...option.ClientOption) (_ keystore.Service, err error) {
	const dataParam = "additional_authenticated_data"
	k := &Google{Name: path.Join(u.Host, u.Path)}
	for param, values := range u.Query() {
		if param != dataParam {
			return nil, fmt.Errorf("unknown parameter %q; want only %s", param, dataParam)
		}
		if k.Data, err = base64.URLEncoding.DecodeString(values[0]); err != nil {
			return nil, fmt.Errorf("%s: %w", dataParam, err)
		}
	}
	ctx = context.WithoutCancel(ctx) // the credentials keep it, and a locked node calls again later
	// A request for a token ignores the context of its call, and all later calls wait for it.
	ctx = context.WithValue(ctx, oauth2.HTTPClient, &http.Client{Timeout: renewal.Timeout})
	credentials, err := gcp.DefaultCredentials(ctx)
	if err != nil {
		return nil, err
	}
	k.Client, err = kms.NewKeyManagementClient(ctx, append(options, option.WithTokenSource(credentials.TokenSource))...)
	return k, err
}

// Encrypt implements keystore.Service.
func (k *Google) Encrypt(ctx context.Context, plain []byte) ([]byte, string, error) {
	out, err := k.Client.Encrypt(ctx, &kmspb.EncryptRequest{Name: k.Name, Plaintext: plain, AdditionalAuthenticatedData: k.Data})
	if status.Code(err) == codes.NotFound {
		err = keystore.WrongKey(err)
	}
	_, version, _ := strings.Cut(out.GetName(), versionsPath)
	return out.GetCiphertext(), version, err
}

const versionsPath = "/cryptoKeyVersions/"

// Decrypt implements keystore.Service.
func (k *Google) Decrypt(ctx context.Context, ciphertext []byte) ([]byte, error) {
	key, _, _ := strings.Cut(k.Name, versionsPath) // the ciphertext names the version
	out, err := k.Client.Decrypt(ctx, &kmspb.DecryptRequest{Name: key, Ciphertext: ciphertext, AdditionalAuthenticatedData: k.Data})
	if code := status.Code(err); code == codes.InvalidArgument || code == codes.NotFound {
		err = keystore.WrongKey(err)
	}
	return out.GetPlaintext(), err
}

// Close implements keystore.Service.
func (k *Google) Close() error { return k.Client.Close() }

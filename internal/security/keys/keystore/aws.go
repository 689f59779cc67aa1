//go:build !wpd_no_s3

package keystore

import (
	"context"
	"fmt"
	"net/url"
	"path"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/kms/types"

	"github.com/wpd-io/wpd/blobstore/cloudcreds"
	"github.com/wpd-io/wpd/internal/base/errs"
)

func init() { Register("awskms", openAWS) }

// awsKey is a key in AWS KMS. The driver of gocloud.dev sends no key id with a ciphertext. KMS then
// uses the key that the ciphertext names, so a URL with any other name would seem to work.
type awsKey struct {
	client  *kms.Client
	id      string
	context map[string]string
}

func openAWS(ctx context.Context, u *url.URL) (Service, error) {
	k := &awsKey{id: strings.TrimPrefix(path.Join(u.Host, u.Path), "/")}
	settings := url.Values{}
	for param, values := range u.Query() {
		switch name, isContext := strings.CutPrefix(param, "context_"); {
		case !isContext:
			settings[param] = values
		case len(values) > 1:
			return nil, fmt.Errorf("%s is given %d times", param, len(values))
		case k.context == nil:
			k.context = map[string]string{name: values[0]}
		default:
			k.context[name] = values[0]
		}
	}
	config, err := cloudcreds.AWS(ctx, settings, nil)
	if err != nil {
		return nil, err
	}
	k.client = kms.NewFromConfig(config)
	return k, nil
}

// Encrypt returns the key's ARN as the version, because an alias can be moved to another key.
func (k *awsKey) Encrypt(ctx context.Context, plain []byte) ([]byte, string, error) {
	out, err := k.client.Encrypt(ctx, &kms.EncryptInput{KeyId: &k.id, Plaintext: plain, EncryptionContext: k.context})
	if errs.Has[*types.NotFoundException](err) {
		err = WrongKey(err)
	}
	if err != nil {
		return nil, "", err
	}
	return out.CiphertextBlob, aws.ToString(out.KeyId), nil
}

func (k *awsKey) Decrypt(ctx context.Context, ciphertext []byte) ([]byte, error) {
	out, err := k.client.Decrypt(ctx, &kms.DecryptInput{KeyId: &k.id, CiphertextBlob: ciphertext, EncryptionContext: k.context})
	switch {
	case err == nil:
		return out.Plaintext, nil
	case errs.Has[*types.IncorrectKeyException](err), errs.Has[*types.NotFoundException](err):
		// The alias in the wrapping may have moved, so only KMS can name the right key.
		if right, failed := k.client.Decrypt(ctx, &kms.DecryptInput{CiphertextBlob: ciphertext, EncryptionContext: k.context}); failed == nil {
			err = fmt.Errorf("%w; the key that fits is awskms:///%s", err, aws.ToString(right.KeyId))
		}
		return nil, WrongKey(err)
	case errs.Has[*types.InvalidCiphertextException](err), errs.Has[*types.InvalidKeyUsageException](err):
		return nil, WrongKey(err)
	}
	return nil, err
}

func (k *awsKey) Close() error { return nil }

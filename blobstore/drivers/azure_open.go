//go:build !wpd_no_azure

package drivers

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"strings"

	"github.com/Azure/azure-sdk-for-go/sdk/azcore/policy"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/container"
	"gocloud.dev/blob/azureblob"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/internal/base/renewal"
)

// openAzure takes the parameters and the environment of gocloud's azureblob.
func openAzure(_ context.Context, u *url.URL, log *slog.Logger) (blobstore.Raw, error) {
	fromEnv := azureblob.NewDefaultServiceURLOptions()
	service := *fromEnv
	if err := azureParams(&service, u.Query()); err != nil {
		return nil, err
	}
	s := &azureStore{transport: newTransport()}
	key, connection := os.Getenv("AZURE_STORAGE_KEY"), cmp.Or(os.Getenv("AZURE_STORAGE_CONNECTION_STRING"), os.Getenv("AZURE_STORAGEBLOB_CONNECTIONSTRING"))
	inURL := u.Query().Get("storage_account")
	if cmp.Or(inURL, os.Getenv("AZURE_STORAGE_ACCOUNT")) == "" {
		key = "" // if only a connection string names the account, use that string's credentials
	}
	if key == "" && service.SASToken == "" && connection != "" {
		if err := s.openConnection(connection, inURL, u.Host); err != nil {
			return nil, err
		}
		return s, nil
	}
	if service.AccountName == "" {
		return nil, fmt.Errorf("%w: no account: set AZURE_STORAGE_ACCOUNT, or add ?storage_account=NAME", ErrURL)
	}
	if fromEnv.AccountName == "" {
		fromEnv.AccountName = service.AccountName // the environment's token is for the URL's account then
	}
	at, err := azureEndpoint(&service)
	if err != nil {
		return nil, err
	}
	if err := sameOrigin(fromEnv, at); err != nil {
		return nil, err
	}
	if s.client, err = s.open(at.JoinPath(u.Host).String(), service.AccountName, key, service.SASToken, log); err != nil {
		return nil, err
	}
	return s, nil
}

// azureParams applies a URL's parameters, which override the environment.
func azureParams(o *azureblob.ServiceURLOptions, q url.Values) error {
	if err := checkParams(q, "domain protocol storage_account cdn localemu"); err != nil {
		return err
	}
	for name, values := range q {
		if len(values) > 1 {
			return fmt.Errorf("%w: %s= is given %d times", ErrURL, name, len(values))
		}
		value := values[0]
		var err error
		switch name {
		case "domain":
			o.StorageDomain = value
		case "protocol":
			o.Protocol = value
		case "storage_account":
			if strings.ContainsAny(value, `/\?#@:`) { // it becomes part of a host name
				return fmt.Errorf("%w: storage_account=%q: want the account's name, not a URL", ErrURL, value)
			}
			o.AccountName = value
		case "cdn":
			o.IsCDN, err = strconv.ParseBool(value)
		case "localemu":
			o.IsLocalEmulator, err = strconv.ParseBool(value)
		}
		if err != nil {
			return fmt.Errorf("%w: %s=%q: want true or false", ErrURL, name, value)
		}
	}
	return nil
}

// azureEndpoint returns the URL of an account. gocloud's own function refuses private domains and most emulators.
func azureEndpoint(o *azureblob.ServiceURLOptions) (*url.URL, error) {
	protocol := cmp.Or(o.Protocol, "https")
	if protocol != "http" && protocol != "https" {
		return nil, fmt.Errorf("%w: protocol=%q: want http or https", ErrURL, protocol)
	}
	domain := cmp.Or(o.StorageDomain, "blob.core.windows.net")
	emulated := o.IsLocalEmulator || strings.HasPrefix(domain, "127.0.0.1") || strings.HasPrefix(domain, "localhost")
	address := o.AccountName + "." + domain
	switch {
	case emulated:
		address = domain + "/" + o.AccountName
	case o.IsCDN:
		address = domain
	}
	at, err := url.Parse(protocol + "://" + address)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrURL, err)
	}
	at.RawQuery = o.SASToken
	return at, nil
}

// sameOrigin refuses to send the environment's SAS token to a different service that a bucket's URL names. The token is
// part of the service's URL.
func sameOrigin(fromEnv *azureblob.ServiceURLOptions, at *url.URL) error {
	if fromEnv.SASToken == "" {
		return nil
	}
	own, err := azureEndpoint(fromEnv)
	if err != nil {
		return err
	}
	if own.Scheme != at.Scheme || !strings.EqualFold(own.Host, at.Host) {
		return fmt.Errorf("%w: parameters may not change the service (%s) while AZURE_STORAGE_SAS_TOKEN is set", ErrURL, own.Host)
	}
	return nil
}

func (s *azureStore) clientOptions() *container.ClientOptions {
	return &container.ClientOptions{ClientOptions: policy.ClientOptions{
		Transport: s.transport,
		Retry:     policy.RetryOptions{MaxRetries: -1}, // only Bucket retries
		Telemetry: policy.TelemetryOptions{ApplicationID: agent},
	}}
}

// openConnection opens a container by a connection string. account is the one that
// the URL names, if any.
func (s *azureStore) openConnection(connection, account, name string) (err error) {
	for part := range strings.SplitSeq(connection, ";") {
		if other, ok := strings.CutPrefix(part, "AccountName="); ok && account != "" && other != account {
			return fmt.Errorf("%w: storage_account=%s, but the connection string in the environment is for the account %q", ErrURL, account, other)
		}
	}
	s.client, err = container.NewClientFromConnectionString(connection, name, s.clientOptions())
	return err
}

// open opens a container with the account's key, a SAS token, or the credentials of
// azidentity's default chain, in this order.
func (s *azureStore) open(at, account, key, sasToken string, log *slog.Logger) (*container.Client, error) {
	options := s.clientOptions()
	switch {
	case key != "":
		cred, err := azblob.NewSharedKeyCredential(account, key)
		if err != nil {
			return nil, fmt.Errorf("AZURE_STORAGE_KEY: %w", err)
		}
		return container.NewClientWithSharedKeyCredential(at, cred, options)
	case sasToken != "":
		return container.NewClientWithNoCredential(at, options)
	}
	tokens := &azureTokens{store: s.transport}
	if err := tokens.find(); err != nil {
		return nil, fmt.Errorf("credentials: %w", err)
	}
	// The SDK's policy for tokens would make a request wait for each renewal.
	authorized := &renewal.Transport{Source: renewal.New("Azure", tokens.fetch, log), Refused: azureRefusesToken}
	options.Transport = &http.Client{Transport: tlsOnly{authorized}, CheckRedirect: noRedirect}
	return container.NewClientWithNoCredential(at, options)
}

//go:build !wpd_no_gcs

package drivers

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"strings"

	"google.golang.org/api/option"
	gcs "google.golang.org/api/storage/v1"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/internal/base/renewal"
	"github.com/wpd-io/wpd/internal/security/certs"
)

// gcsParams are the parameters of gocloud's gcsblob, without grpc and zonal, because this driver uses the JSON API.
// access_id and private_key_path are for signed URLs, which wpd does not use.
const gcsParams = "anonymous access_id private_key_path universe_domain"

// openGCS takes the parameters and the environment of gocloud's gcsblob.
func openGCS(ctx context.Context, u *url.URL, log *slog.Logger) (blobstore.Raw, error) {
	q := u.Query()
	if err := checkParams(q, gcsParams); err != nil {
		return nil, err
	}
	anonymous := q.Get("access_id") == "-"
	if q.Has("anonymous") {
		on, err := strconv.ParseBool(q.Get("anonymous"))
		if err != nil {
			return nil, fmt.Errorf("%w: anonymous=%q: want true or false", ErrURL, q.Get("anonymous"))
		}
		anonymous = anonymous || on
	}
	s := &gcsStore{transport: newTransport(), bucket: u.Host}
	options, err := s.options(ctx, q.Get("universe_domain"), anonymous, log)
	if err != nil {
		return nil, err
	}
	if s.service, err = gcs.NewService(ctx, options...); err != nil {
		return nil, err
	}
	return s, nil
}

// options creates s.http, and returns the options for reaching the service: an emulator that the environment names, or
// Google with the default credentials.
func (s *gcsStore) options(ctx context.Context, universe string, anonymous bool, log *slog.Logger) ([]option.ClientOption, error) {
	s.http = s.transport.client()
	options := []option.ClientOption{option.WithUserAgent(agent)}
	if host := os.Getenv("STORAGE_EMULATOR_HOST"); host != "" {
		if !strings.Contains(host, "://") {
			host = "http://" + host
		}
		return append(options, option.WithHTTPClient(s.http), option.WithEndpoint(strings.TrimSuffix(host, "/")+"/storage/v1/")), nil
	}
	if !anonymous {
		var err error
		if universe, err = s.authorize(ctx, universe, log); err != nil {
			return nil, fmt.Errorf("credentials: %w", err)
		}
	}
	if universe != "" {
		options = append(options, option.WithUniverseDomain(universe))
	}
	return append(options, option.WithHTTPClient(s.http)), nil
}

// authorize makes s.http send the default credentials. It returns universe, or if that is empty, the credentials' own.
func (s *gcsStore) authorize(ctx context.Context, universe string, log *slog.Logger) (string, error) {
	load := func([][]byte) (http.RoundTripper, error) {
		creds, err := findGoogleCredentials(nil)
		if err != nil {
			return nil, err
		}
		if universe == "" { // only the first time
			if universe, err = creds.UniverseDomain(ctx); err != nil {
				return nil, err
			}
		}
		tokens := &googleTokens{store: s.transport, universe: universe, found: creds}
		return &renewal.Transport{Source: renewal.New("Google Cloud", tokens.fetch, log), Refused: googleRefusesToken}, nil
	}
	// The SDK reads a key file only once. One that is half written is not JSON, and leaves the previous key in use.
	file := os.Getenv("GOOGLE_APPLICATION_CREDENTIALS")
	if !certs.Rereadable(file) {
		file = ""
	}
	current, err := certs.Follow(log, load, file)
	if err != nil {
		return "", err
	}
	s.http.Transport = currentTransport(current)
	return universe, nil
}

// currentTransport sends each request through the transport that it returns at that time.
type currentTransport func() http.RoundTripper

func (t currentTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	return t().RoundTrip(req)
}

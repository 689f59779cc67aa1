package cloudcreds

import (
	"log/slog"

	"github.com/aws/aws-sdk-go-v2/aws"
)

// WithSessions returns a configuration that signs with the credentials from create, and renews them by the rule of
// package renewal. end cancels a renewal, and waits for it.
//
// Its requests do not touch the credentials of cfg. So they never wait for those, and their success does not count as
// proof that a replaced key is valid.
func WithSessions(cfg aws.Config, create aws.CredentialsProviderFunc, logger *slog.Logger) (_ aws.Config, end func()) {
	sessions := newRenewing(create, logger)
	cfg.APIOptions = nil
	return signedBy(cfg, sessions), sessions.source.Close
}

// WithSigningName returns a configuration that signs for a service, if its URL has an endpoint. The SDK chooses the
// name only for the endpoints that it resolves itself.
func WithSigningName(cfg aws.Config, name string) aws.Config {
	//lint:ignore SA1019 see withEndpoint
	resolver := cfg.EndpointResolverWithOptions
	if resolver == nil {
		return cfg
	}
	//lint:ignore SA1019 the same
	cfg.EndpointResolverWithOptions = aws.EndpointResolverWithOptionsFunc(func(service, region string, options ...any) (aws.Endpoint, error) {
		endpoint, err := resolver.ResolveEndpoint(service, region, options...)
		endpoint.SigningName = name
		return endpoint, err
	})
	return cfg
}

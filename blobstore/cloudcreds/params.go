package cloudcreds

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"strconv"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/ratelimit"
	"github.com/aws/aws-sdk-go-v2/aws/retry"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/smithy-go/middleware"
)

// settings holds the parameters of a URL. They are those of gocloud, whose loader takes no options for the clients of
// token services.
type settings struct {
	sdk               config.LoadOptions
	role              string
	endpoint          string
	hostnameImmutable bool
	retryTokens       int64
}

func parseSettings(params url.Values) (*settings, error) {
	s := new(settings)
	for name := range params {
		if err := s.set(name, params.Get(name)); err != nil {
			return nil, fmt.Errorf("%s=%q: %w", name, params.Get(name), err)
		}
	}
	return s, nil
}

func (s *settings) set(name, value string) (err error) {
	switch name {
	case "region":
		s.sdk.Region = value
	case "profile":
		s.sdk.SharedConfigProfile = value
	case "endpoint":
		s.endpoint = value
	case "role":
		if !strings.HasPrefix(value, "arn:") {
			return errors.New("want an ARN, like arn:aws:iam::123456789012:role/NAME")
		}
		s.role = value
	case "hostname_immutable":
		return setIf(value, &s.hostnameImmutable, true)
	case "dualstack":
		return setIf(value, &s.sdk.UseDualStackEndpoint, aws.DualStackEndpointStateEnabled)
	case "fips":
		return setIf(value, &s.sdk.UseFIPSEndpoint, aws.FIPSEndpointStateEnabled)
	case "anonymous":
		return setIf[aws.CredentialsProvider](value, &s.sdk.Credentials, aws.AnonymousCredentials{})
	case "request_checksum_calculation":
		return setWhen(value, &s.sdk.RequestChecksumCalculation, aws.RequestChecksumCalculationWhenSupported, aws.RequestChecksumCalculationWhenRequired)
	case "response_checksum_validation":
		return setWhen(value, &s.sdk.ResponseChecksumValidation, aws.ResponseChecksumValidationWhenSupported, aws.ResponseChecksumValidationWhenRequired)
	case "rate_limiter_capacity":
		if s.retryTokens, err = strconv.ParseInt(value, 10, 32); err != nil {
			return errors.New("want a number")
		}
	case "awssdk": // it once chose the SDK's version
	default:
		return errors.New("unknown query parameter")
	}
	return nil
}

// setIf sets a field if value is true. False leaves the choice to the environment.
func setIf[T any](value string, field *T, to T) error {
	on, err := strconv.ParseBool(value)
	if err != nil {
		return errors.New("want true or false")
	}
	if on {
		*field = to
	}
	return nil
}

// setWhen sets a field that says when checksums are used.
func setWhen[T any](value string, field *T, supported, required T) error {
	switch strings.ToLower(value) {
	case "when_supported":
		*field = supported
	case "when_required":
		*field = required
	default:
		return errors.New("want when_supported or when_required")
	}
	return nil
}

// load reads the environment and the SDK's files. The result has neither the role nor the endpoint.
func (s *settings) load(ctx context.Context) (aws.Config, error) {
	var limiter retry.RateLimiter = ratelimit.None
	if s.retryTokens > 0 {
		limiter = ratelimit.NewTokenRateLimit(uint(s.retryTokens))
	}
	cfg, err := config.LoadDefaultConfig(ctx, func(o *config.LoadOptions) error {
		*o = s.sdk
		o.APIOptions = []func(*middleware.Stack) error{endWithFetch}
		o.Retryer = func() aws.Retryer {
			return retry.NewStandard(func(o *retry.StandardOptions) { o.RateLimiter = limiter })
		}
		return nil
	})
	cfg.APIOptions = nil // only the clients of token services, which exist by now, need them
	return cfg, err
}

// withEndpoint returns cfg with the endpoint of the URL, if that has one.
func (s *settings) withEndpoint(cfg aws.Config) aws.Config {
	if s.endpoint == "" {
		return cfg
	}
	//lint:ignore SA1019 BaseEndpoint has no hostname_immutable, and refuses fips and dualstack
	cfg.EndpointResolverWithOptions = aws.EndpointResolverWithOptionsFunc(func(_, region string, _ ...any) (aws.Endpoint, error) {
		//lint:ignore SA1019 the same
		return aws.Endpoint{URL: s.endpoint, HostnameImmutable: s.hostnameImmutable, PartitionID: "aws", SigningRegion: region}, nil
	})
	return cfg
}

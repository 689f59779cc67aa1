//go:build !wpd_no_s3

package drivers

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net/url"
	"strconv"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/aws/smithy-go/logging"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/cloudcreds"
)

// s3Params are the parameters of gocloud's s3blob, and unsigned_payload.
const s3Params = "region endpoint hostname_immutable use_path_style s3ForcePathStyle disable_https accelerate dualstack fips " +
	"profile role anonymous ssetype kmskeyid rate_limiter_capacity request_checksum_calculation response_checksum_validation awssdk " +
	"unsigned_payload"

// openS3 opens a bucket of S3. It uses its own transport, with the certificates that the SDK has loaded from
// AWS_CA_BUNDLE or the profile's ca_bundle.
func openS3(ctx context.Context, u *url.URL, log *slog.Logger) (blobstore.Raw, error) {
	q := u.Query()
	s := &s3Store{transport: newTransport(), bucket: u.Host, directory: isDirectoryBucket(u)}
	options := []func(*s3.Options){func(o *s3.Options) {
		o.HTTPClient = s.transport
		o.Retryer = aws.NopRetryer{} // only Bucket retries
		o.AppID = agent
		o.Logger = sdkLogger(log)
		o.DisableLogOutputChecksumValidationSkipped = true
	}}
	if err := checkParams(q, s3Params); err != nil {
		return nil, err
	}
	flags, err := s3Flags(q)
	if err != nil {
		return nil, err
	}
	options = append(options, flags...)
	if s.unsignedPayload, _, err = takeBool(q, "unsigned_payload"); err != nil {
		return nil, err
	}
	if s.sse, err = s3Encryption(take(q, "ssetype")); err != nil {
		return nil, err
	}
	if id := take(q, "kmskeyid"); id != "" {
		s.kmsKey = &id
	}
	cfg, err := s3Config(ctx, q, log)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrURL, err)
	}
	s.trails = cfg.RequestChecksumCalculation == aws.RequestChecksumCalculationWhenSupported
	if c, ok := cfg.HTTPClient.(*awshttp.BuildableClient); ok {
		if sdk := c.GetTransport().TLSClientConfig; sdk != nil && sdk.RootCAs != nil {
			s.http.TLSClientConfig = &tls.Config{RootCAs: sdk.RootCAs}
		}
	}
	if s.directory {
		s.connectDirectory(cfg, options, log)
	} else {
		s.client = s3.NewFromConfig(cfg, options...)
	}
	return s, nil
}

// s3Config loads the SDK's configuration. The parameters override the environment, which overrides the profile.
func s3Config(ctx context.Context, q url.Values, log *slog.Logger) (aws.Config, error) {
	cfg, err := cloudcreds.AWS(ctx, q, log)
	if err != nil {
		return aws.Config{}, err
	}
	if cfg.Region == "" {
		return aws.Config{}, errors.New("no region: add ?region=NAME, or set AWS_REGION; any name does for a server that has no regions")
	}

	// The SDK's checksums are off unless the user asks for them: ours cover the bytes
	// from the writer to the reader.
	requests, responses := q.Has("request_checksum_calculation"), q.Has("response_checksum_validation")
	for _, source := range cfg.ConfigSources {
		switch c := source.(type) {
		case config.EnvConfig:
			requests, responses = requests || c.RequestChecksumCalculation != 0, responses || c.ResponseChecksumValidation != 0
		case config.SharedConfig:
			requests, responses = requests || c.RequestChecksumCalculation != 0, responses || c.ResponseChecksumValidation != 0
		}
	}
	if !requests {
		cfg.RequestChecksumCalculation = aws.RequestChecksumCalculationWhenRequired
	}
	if !responses {
		cfg.ResponseChecksumValidation = aws.ResponseChecksumValidationWhenRequired
	}
	return cfg, nil
}

// s3Flags takes the boolean parameters from q.
func s3Flags(q url.Values) ([]func(*s3.Options), error) {
	var options []func(*s3.Options)
	for name, set := range map[string]func(o *s3.Options, on bool){
		"accelerate":       func(o *s3.Options, on bool) { o.UseAccelerate = on },
		"use_path_style":   func(o *s3.Options, on bool) { o.UsePathStyle = on },
		"s3ForcePathStyle": func(o *s3.Options, on bool) { o.UsePathStyle = on },
		"disable_https":    func(o *s3.Options, on bool) { o.EndpointOptions.DisableHTTPS = on },
	} {
		on, given, err := takeBool(q, name)
		if err != nil {
			return nil, err
		}
		if given {
			options = append(options, func(o *s3.Options) { set(o, on) })
		}
	}
	return options, nil
}

// takeBool is take for a boolean parameter.
func takeBool(q url.Values, name string) (on, given bool, _ error) {
	value := take(q, name)
	if value == "" {
		return false, false, nil
	}
	on, err := strconv.ParseBool(value)
	if err != nil {
		return false, false, fmt.Errorf("%w: %s=%q: want true or false", ErrURL, name, value)
	}
	return on, true, nil
}

// s3Encryption finds a kind of server-side encryption; "" is none.
func s3Encryption(name string) (types.ServerSideEncryption, error) {
	if name == "" {
		return "", nil
	}
	for _, known := range types.ServerSideEncryption("").Values() {
		if strings.EqualFold(string(known), name) {
			return known, nil
		}
	}
	return "", fmt.Errorf("%w: ssetype=%q: want one of %v", ErrURL, name, types.ServerSideEncryption("").Values())
}

// take removes a parameter and returns its first value; "" if there is none.
func take(q url.Values, name string) string {
	value := q.Get(name)
	q.Del(name)
	return value
}

// sdkLogger sends the SDK's messages to log. The SDK would otherwise print them.
func sdkLogger(log *slog.Logger) logging.Logger {
	return logging.LoggerFunc(func(c logging.Classification, format string, v ...any) {
		level := slog.LevelDebug
		if c == logging.Warn {
			level = slog.LevelWarn
		}
		log.Log(context.Background(), level, "s3: "+fmt.Sprintf(format, v...))
	})
}

// Package cloudcreds loads the configuration of AWS's clients. It renews their credentials, and follows a credentials
// file that is replaced. The SDK reads that file only once.
package cloudcreds

import (
	"context"
	"errors"
	"log/slog"
	"net/url"
	"os"
	"slices"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials/stscreds"
	"github.com/aws/aws-sdk-go-v2/service/sts"
	"github.com/aws/smithy-go/middleware"

	"github.com/wpd-io/wpd/internal/security/certs"
)

// AWS loads the SDK's configuration. params are those of gocloud's URLs. They override the environment, which
// overrides the profile. logger may be nil.
func AWS(ctx context.Context, params url.Values, logger *slog.Logger) (aws.Config, error) {
	s, err := parseSettings(params)
	if err != nil {
		return aws.Config{}, err
	}
	cfg, err := s.load(ctx)
	if err != nil {
		return aws.Config{}, err
	}
	signing := cfg
	switch files, rereadable := sharedFiles(); {
	case aws.IsCredentialsProvider(cfg.Credentials, aws.AnonymousCredentials{}):
	case rereadable && keysAreInFile(cfg):
		r, err := follow(context.WithoutCancel(ctx), s, files, logger)
		if err != nil {
			return aws.Config{}, err
		}
		signing = signedBy(cfg, r)
	default:
		signing = signedBy(cfg, newRenewing(cfg.Credentials, logger))
	}
	if s.role != "" {
		role := stscreds.NewAssumeRoleProvider(sts.NewFromConfig(signing), s.role)
		signing = signedBy(cfg, newRenewing(role, logger))
	}
	return s.withEndpoint(signing), nil
}

// signer chooses the credentials of each request, and sees the response.
type signer interface {
	aws.CredentialsProvider
	send(context.Context, middleware.FinalizeInput, middleware.FinalizeHandler) (middleware.FinalizeOutput, middleware.Metadata, error)
}

// signedBy returns cfg with s before the steps of a request that get the credentials and sign.
func signedBy(cfg aws.Config, s signer) aws.Config {
	cfg.Credentials = s
	cfg.APIOptions = append(slices.Clip(cfg.APIOptions), func(stack *middleware.Stack) error {
		return stack.Finalize.Add(middleware.FinalizeMiddlewareFunc("wpd:credentials", s.send), middleware.Before)
	})
	return cfg
}

// keysAreInFile reports whether the credentials are a profile's keys, or a role that is assumed with such keys.
// All other kinds come from a token service, except those of the environment, which cannot change.
func keysAreInFile(cfg aws.Config) bool {
	provider, ok := cfg.Credentials.(aws.CredentialProviderSource)
	return ok && slices.Contains(provider.ProviderSources(), aws.CredentialSourceProfile)
}

// follow returns credentials that are loaded again whenever one of the SDK's files changes.
func follow(ctx context.Context, s *settings, files []string, logger *slog.Logger) (*rotation, error) {
	if logger == nil {
		logger = slog.New(slog.DiscardHandler)
	}
	load := func([][]byte) (*renewing, error) {
		cfg, err := s.load(ctx)
		if err != nil {
			return nil, err
		}
		if !keysAreInFile(cfg) { // the SDK would go on to the machine's role, which is another identity
			return nil, errors.New("the AWS profile has no access key and secret")
		}
		return newRenewing(cfg.Credentials, logger), nil
	}
	newest, err := certs.Follow(logger, load, files...)
	if err != nil {
		return nil, err
	}
	return &rotation{newest: newest, working: newest(), logger: logger}, nil
}

// sharedFiles returns the SDK's readable files. ok is false if there is none, or if one is a pipe, which the SDK
// cannot read again.
func sharedFiles() (files []string, ok bool) {
	paths := slices.Concat(
		namedOr("AWS_SHARED_CREDENTIALS_FILE", config.DefaultSharedCredentialsFiles),
		namedOr("AWS_CONFIG_FILE", config.DefaultSharedConfigFiles),
	)
	for _, path := range paths {
		f, err := os.Stat(path)
		if err == nil && f.Mode()&os.ModeNamedPipe != 0 {
			return nil, false
		}
		if _, err := certs.ReadFile(path); err == nil && certs.Rereadable(path) { // the SDK too skips a file that it cannot read
			files = append(files, path)
		}
	}
	return files, len(files) > 0
}

func namedOr(variable string, defaults []string) []string {
	if path := os.Getenv(variable); path != "" {
		return []string{path}
	}
	return defaults
}

// Package cloudcreds loads the configuration of AWS's clients, and follows a credentials file that is replaced.
// The SDK reads that file only once.
package cloudcreds

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/url"
	"os"
	"slices"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials/stscreds"
	"github.com/aws/aws-sdk-go-v2/service/sts"
	gcaws "gocloud.dev/aws"

	"github.com/wpd-io/wpd/internal/security/certs"
)

// AWS loads the SDK's configuration. params are those of gocloud's URLs. They override the environment, which
// overrides the profile. logger may be nil.
func AWS(ctx context.Context, params url.Values, logger *slog.Logger) (aws.Config, error) {
	hasRole, role := params.Has("role"), params.Get("role")
	if hasRole && !strings.HasPrefix(role, "arn:") {
		return aws.Config{}, fmt.Errorf("role=%q: want an ARN, like arn:aws:iam::123456789012:role/NAME", role)
	}
	// gocloud would drop all other settings when it assumes a role.
	params = maps.Clone(params)
	params.Del("role")
	cfg, err := gcaws.V2ConfigFromURLParams(ctx, params)
	if err != nil {
		return aws.Config{}, err
	}
	signing := cfg.Copy()
	if files, ok := sharedFiles(); ok && keysAreInFile(cfg) {
		r, err := follow(context.WithoutCancel(ctx), params, files, logger)
		if err != nil {
			return aws.Config{}, err
		}
		signing.Credentials = r
		signing.APIOptions = append(slices.Clip(cfg.APIOptions), r.install)
	}
	if !hasRole {
		return signing, nil
	}
	//lint:ignore SA1019 gocloud puts endpoint= there, which is not that of STS
	signing.EndpointResolverWithOptions = nil
	cfg.Credentials = aws.NewCredentialsCache(stscreds.NewAssumeRoleProvider(sts.NewFromConfig(signing), role))
	return cfg, nil
}

// keysAreInFile reports whether the credentials are a profile's keys, or a role that is assumed with such keys.
// The SDK renews all other kinds itself, except those of the environment, which cannot change.
func keysAreInFile(cfg aws.Config) bool {
	provider, ok := cfg.Credentials.(aws.CredentialProviderSource)
	return ok && slices.Contains(provider.ProviderSources(), aws.CredentialSourceProfile)
}

// follow returns credentials that are loaded again whenever one of the SDK's files changes.
func follow(ctx context.Context, params url.Values, files []string, logger *slog.Logger) (*rotation, error) {
	if logger == nil {
		logger = slog.New(slog.DiscardHandler)
	}
	load := func([][]byte) (*version, error) {
		cfg, err := gcaws.V2ConfigFromURLParams(ctx, params)
		if err != nil {
			return nil, err
		}
		if !keysAreInFile(cfg) { // the SDK would go on to the machine's role, which is another identity
			return nil, errors.New("the AWS profile has no access key and secret")
		}
		return &version{cfg.Credentials}, nil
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

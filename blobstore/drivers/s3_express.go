//go:build !wpd_no_s3

package drivers

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/cloudcreds"
)

// connectDirectory makes the client of a directory bucket, whose requests are signed with a session.
//
// The SDK would renew a session under the context of the request that finds it old. That context ends with the
// request, so under short requests no renewal finishes, and all requests wait once the session has expired.
func (s *s3Store) connectDirectory(cfg aws.Config, options []func(*s3.Options), log *slog.Logger) {
	cfg = cloudcreds.WithSigningName(cfg, "s3express")
	base := s3.NewFromConfig(cfg, options...)
	if aws.ToBool(base.Options().DisableS3ExpressSessionAuth) {
		s.client = base
		return
	}
	create := func(ctx context.Context) (aws.Credentials, error) { return s.createSession(ctx, base) }
	cfg, s.endSessions = cloudcreds.WithSessions(cfg, create, log)
	options = append(options, func(o *s3.Options) { o.ExpressCredentials = sessionProvider{cfg.Credentials} })
	s.client = s3.NewFromConfig(cfg, options...)
}

// createSession asks for a session. S3 refuses a create whose encryption differs from its session's.
func (s *s3Store) createSession(ctx context.Context, base *s3.Client) (aws.Credentials, error) {
	out, err := base.CreateSession(ctx, &s3.CreateSessionInput{Bucket: &s.bucket, ServerSideEncryption: s.sse, SSEKMSKeyId: s.kmsKey})
	if err != nil {
		return aws.Credentials{}, fmt.Errorf("s3express:CreateSession: %w", blobstore.Classify(err))
	}
	c := out.Credentials
	if c == nil || c.AccessKeyId == nil || c.SecretAccessKey == nil || c.SessionToken == nil || c.Expiration == nil {
		return aws.Credentials{}, errors.New("the response to CreateSession is not a session; check the endpoint and any proxy")
	}
	return aws.Credentials{
		AccessKeyID: *c.AccessKeyId, SecretAccessKey: *c.SecretAccessKey, SessionToken: *c.SessionToken,
		CanExpire: true, Expires: *c.Expiration,
	}, nil
}

// sessionProvider is the s3.ExpressCredentialsProvider of a client that has only one bucket.
type sessionProvider struct{ sessions aws.CredentialsProvider }

func (p sessionProvider) Retrieve(ctx context.Context, _ string) (aws.Credentials, error) {
	return p.sessions.Retrieve(ctx)
}

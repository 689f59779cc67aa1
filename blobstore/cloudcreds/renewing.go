package cloudcreds

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/smithy-go/middleware"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"github.com/wpd-io/wpd/internal/base/renewal"
	"github.com/wpd-io/wpd/internal/base/retry"
)

// renewing signs requests with the credentials of one provider, and renews them by the rule of package renewal.
type renewing struct {
	source *renewal.Source[aws.Credentials]
}

// newRenewing takes over a provider. If that has a cache, its clients need [endWithFetch].
func newRenewing(provider aws.CredentialsProvider, logger *slog.Logger) *renewing {
	fetch := func(ctx context.Context, _ bool) (aws.Credentials, time.Time, error) {
		if cache, ok := provider.(*aws.CredentialsCache); ok {
			cache.Invalidate()
			// If the cache returned before its request has ended, the next fetch would join that request.
			// A credential_process keeps the SDK's limit of a minute, because it may prompt a user.
			ctx = retry.WithCutoff(context.WithoutCancel(ctx), ctx)
		}
		credentials, err := provider.Retrieve(ctx)
		if err != nil || !credentials.CanExpire {
			return credentials, time.Time{}, withoutProcessOutput(err)
		}
		return credentials, credentials.Expires, nil
	}
	return &renewing{renewal.New("AWS", fetch, logger)}
}

// endWithFetch ends a request to a token service at the deadline of its fetch. The SDK's cache removes deadlines from
// a context, and keeps its values.
func endWithFetch(stack *middleware.Stack) error {
	bound := func(ctx context.Context, in middleware.InitializeInput, next middleware.InitializeHandler) (middleware.InitializeOutput, middleware.Metadata, error) {
		ctx, cancel := retry.Detach(ctx, renewal.TimeoutMax)
		defer cancel()
		return next.HandleInitialize(ctx, in)
	}
	return stack.Initialize.Add(middleware.InitializeMiddlewareFunc("wpd:deadline", bound), middleware.Before)
}

// withoutProcessOutput replaces the error in which the SDK quotes all that a credential_process has printed.
func withoutProcessOutput(err error) error {
	if err != nil && strings.Contains(err.Error(), "parse failed of process output") {
		return errors.New("the output of the profile's credential_process is not valid; want only the JSON object with the keys")
	}
	return err
}

// chosenKey holds the credentials that a request is signed with.
type chosenKey struct{}

// Retrieve implements aws.CredentialsProvider.
func (r *renewing) Retrieve(ctx context.Context) (aws.Credentials, error) {
	if credentials, chosen := ctx.Value(chosenKey{}).(aws.Credentials); chosen {
		return credentials, nil
	}
	return r.source.Get(ctx)
}

// send sends a request, and once more if it is refused and there are newer credentials. A refused request has had no
// effect, so that is safe for a create too.
func (r *renewing) send(ctx context.Context, in middleware.FinalizeInput, next middleware.FinalizeHandler) (middleware.FinalizeOutput, middleware.Metadata, error) {
	request, isHTTP := in.Request.(*smithyhttp.Request)
	if !isHTTP {
		return next.HandleFinalize(ctx, in)
	}
	sendWith := func(credentials aws.Credentials) (middleware.FinalizeOutput, middleware.Metadata, error) {
		in.Request = request.Clone()
		return next.HandleFinalize(context.WithValue(ctx, chosenKey{}, credentials), in)
	}
	first, err := r.source.Get(ctx)
	if err != nil {
		return middleware.FinalizeOutput{}, middleware.Metadata{}, err
	}
	out, metadata, err := sendWith(first)
	if !keysRefused(err) {
		return out, metadata, err
	}
	second, failure := r.source.Replace(ctx, first)
	if failure != nil {
		return out, metadata, fmt.Errorf("%w; %w", err, failure)
	}
	if second == first || request.RewindStream() != nil {
		return out, metadata, err
	}
	return sendWith(second)
}

package cloudcreds

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"sync"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/smithy-go/middleware"
	smithyhttp "github.com/aws/smithy-go/transport/http"
)

// retryRefusedAfter is how long new keys rest after the service has refused them. A key that was just created may
// become valid a little later.
const retryRefusedAfter = time.Minute

// rotation signs requests with the newest keys of the files, and keeps the previous ones until the service has
// accepted the new. Only the service can tell: a file that is cut off inside a secret looks whole. A version is the
// credentials of one content of the files.
type rotation struct {
	newest func() *renewing
	logger *slog.Logger

	mu        sync.Mutex
	working   *renewing // the last that the service accepted, or the first
	refused   *renewing // the last that the service refused while it accepted working
	refusedAt time.Time
}

// Retrieve implements aws.CredentialsProvider.
func (r *rotation) Retrieve(ctx context.Context) (aws.Credentials, error) {
	first, _ := r.choose()
	return first.Retrieve(ctx)
}

// choose returns the version to try first, and the one to try if that is refused; nil if there is no other.
func (r *rotation) choose() (first, second *renewing) {
	newest := r.newest()
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case newest == r.working:
		return newest, nil
	case newest == r.refused && time.Since(r.refusedAt) < retryRefusedAfter:
		return r.working, newest
	}
	return newest, r.working
}

// accepted records that the service has accepted v. refused is the version that it refused for the same request, if any.
func (r *rotation) accepted(v, refused *renewing) {
	newest := r.newest()
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case v == newest:
		r.working = v
	case refused == newest:
		if r.refused != newest {
			r.logger.Warn("AWS refuses the keys in the credentials file; the previous ones stay in use")
		}
		r.refused = newest
		r.refusedAt = time.Now()
	}
}

// send sends a request, and once more with the other keys if it is refused. A refused request has had no effect, so
// that is safe for a create too.
func (r *rotation) send(ctx context.Context, in middleware.FinalizeInput, next middleware.FinalizeHandler) (middleware.FinalizeOutput, middleware.Metadata, error) {
	first, second := r.choose()
	request, isHTTP := in.Request.(*smithyhttp.Request)
	if second == nil || !isHTTP {
		return first.send(ctx, in, next)
	}
	out, metadata, err := first.send(ctx, in, next)
	if keysAccepted(err) {
		r.accepted(first, nil)
	}
	if !keysRefused(err) || request.RewindStream() != nil {
		return out, metadata, err
	}
	out, metadata, err = second.send(ctx, in, next)
	if keysAccepted(err) {
		r.accepted(second, first)
	}
	return out, metadata, err
}

// keysRefused reports whether a request may have failed for its keys. KMS, and S3 for a bad token, say so with 400.
func keysRefused(err error) bool {
	status := statusOf(err)
	return status == http.StatusBadRequest || status == http.StatusUnauthorized || status == http.StatusForbidden
}

// keysAccepted reports whether the result of a request shows that its keys are valid.
func keysAccepted(err error) bool {
	status := statusOf(err)
	return err == nil || status == http.StatusNotFound || status == http.StatusPreconditionFailed
}

// statusOf returns the HTTP status in an error of the SDK; 0 if it has none.
func statusOf(err error) int {
	if e, ok := errors.AsType[*smithyhttp.ResponseError](err); ok && e.Response != nil {
		return e.Response.StatusCode
	}
	return 0
}

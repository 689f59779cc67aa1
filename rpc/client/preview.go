package client

import (
	"context"

	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
)

func previewsOf(c *conn) logv1.PreviewServiceClient { return logv1.NewPreviewServiceClient(c) }

// PreviewChange says what a change would release, or what it would be refused with. It changes nothing.
// A node of an earlier release fails it with ErrInvalid.
func (a *Admin) PreviewChange(ctx context.Context, r *logv1.PreviewChangeRequest) (*logv1.PreviewChangeResponse, error) {
	return ask(ctx, poolOf(a.pool), idempotent, r, previewsOf, logv1.PreviewServiceClient.PreviewChange)
}

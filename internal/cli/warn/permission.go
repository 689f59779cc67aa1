package warn

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
)

// CheckPermission makes a dry run fail as the real one would without a permission, or at a read-only instance. on is
// a log or a group, or empty for the cluster.
func CheckPermission(ctx context.Context, a *client.Admin, need auth.Permission, on string) error {
	needed := &logv1.NeededPermission{Permission: need.String(), On: on}
	answer, err := a.PreviewChange(ctx, &logv1.PreviewChangeRequest{Change: &logv1.PreviewChangeRequest_Permission{Permission: needed}})
	if err != nil {
		return err
	}
	return rpc.FromError(answer.GetRefusal())
}

// CheckAdmin is CheckPermission for admin on the cluster, with a connection of its own. An embedded node checks no permissions.
func CheckAdmin(ctx context.Context, cmd *cobra.Command) error {
	t, err := connect.TargetOf(cmd)
	if err != nil || t.Bucket != "" {
		return err
	}
	a, err := t.DialAdmin(ctx)
	if err != nil {
		return err
	}
	defer a.Close() //nolint:errcheck // nothing is under way
	return CheckPermission(ctx, a, auth.Admin, "")
}

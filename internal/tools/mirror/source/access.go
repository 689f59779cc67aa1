package source

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// HiddenGroups returns a warning if the source may have groups that it does not list to the login, and otherwise "".
// No request tells their names or their number.
func HiddenGroups(ctx context.Context, client kmsg.Requestor) string {
	const consequence = "so groups that it may not describe are left out, and cannot be named"
	switch authorized := clusterOperations(ctx, client); {
	case authorized < 0:
		return "the source does not tell whether the login has Describe on the cluster; if not, it lists only some groups, " + consequence
	case authorized&(1<<kmsg.ACLOperationDescribe) == 0:
		return "the login at the source lacks Describe on the cluster (in wpd: group:* or describe:*), " + consequence
	}
	return ""
}

// clusterOperations returns the login's operations on the cluster as a set, or a negative number if the source does not tell.
func clusterOperations(ctx context.Context, client kmsg.Requestor) int32 {
	request := kmsg.NewPtrDescribeClusterRequest()
	request.IncludeClusterAuthorizedOperations = true
	if response, err := request.RequestWith(ctx, client); err == nil && response.ErrorCode == 0 {
		return response.ClusterAuthorizedOperations
	}
	// Before Kafka 2.8, they are a part of the metadata.
	older := kmsg.NewPtrMetadataRequest()
	older.Topics = []kmsg.MetadataRequestTopic{}
	older.IncludeClusterAuthorizedOperations = true
	response, err := older.RequestWith(ctx, client)
	if err != nil {
		return -1
	}
	return response.AuthorizedOperations
}

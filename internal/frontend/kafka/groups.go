package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// groupAPIs lists the APIs of consumer groups.
func (s *Server) groupAPIs() []*endpoint { return nil }

// groupCoordinator answers FindCoordinator for one group.
func (s *Server) groupCoordinator(_ context.Context, _ *request, group string) kmsg.FindCoordinatorResponseCoordinator {
	return noCoordinator(group, kerr.GroupAuthorizationFailed, "this node serves no consumer groups: assign partitions instead")
}

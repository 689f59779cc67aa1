package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd/internal/service/groups"
	"github.com/wpd-io/wpd/internal/service/txncoordinator"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/topics"
)

// adminHandler serves the APIs with which tools describe and change topics and brokers.
type adminHandler struct {
	topics       topics.Service
	logs         logservice.Router
	cursors      logservice.Cursors
	offsets      *offsetHandler
	groups       *groups.Service         // for its settings
	transactions *txncoordinator.Service // for the open transactions of a partition

	// As in Config.
	moveLog    func(ctx context.Context, log, node string) (from string, _ error)
	autoCreate bool
	partitions int
}

func (h *adminHandler) apis() []*endpoint {
	return []*endpoint{
		handle(0, 7, h.createTopics),
		handle(0, 3, h.createPartitions),
		handle(0, 6, h.deleteTopics),
		handle(0, 2, h.deleteRecords),

		handle(0, 4, h.describeConfigs),
		handle(0, 2, h.alterConfigs),
		handle(0, 1, h.incrementalAlterConfigs),
		handle(0, 1, h.listConfigResources),

		handle(0, 0, h.describeProducers),
		handle(0, 4, h.describeLogDirs),
		handle(0, 2, h.alterReplicaLogDirs),

		handle(0, 2, h.electLeaders),
		handle(0, 1, h.reassign),
		stateless(0, func(*kmsg.ListPartitionReassignmentsRequest, *kmsg.ListPartitionReassignmentsResponse) {}),
	}
}

package kafka

import (
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/wal/topics"
)

// setFactor gives settings a replication factor.
func setFactor(v topics.Values, factor int) error {
	if factor < 1 || factor > topics.ReplicasMax {
		return refuse(kerr.InvalidReplicationFactor, "the replication factor is %d; want 1 to %d", factor, topics.ReplicasMax)
	}
	v[topics.ReplicationFactor] = strconv.Itoa(factor)
	return nil
}

func checkReplicaCount(partition int32, replicas []int32, factor int) error {
	if len(replicas) == 0 || len(replicas) != factor {
		return refuse(kerr.InvalidReplicaAssignment, "partition %d is to have %d replicas; want 1 or more, and the same number for all partitions", partition, len(replicas))
	}
	return nil
}

// reassign changes a replication factor, or else moves leaders. No data moves, so a reassignment is complete when it is
// answered, and ListPartitionReassignments never has one to list.
func (h *adminHandler) reassign(ctx context.Context, r *request, req *kmsg.AlterPartitionAssignmentsRequest) (*kmsg.AlterPartitionAssignmentsResponse, error) {
	ctx, cancel := adminContext(ctx, req.TimeoutMillis)
	defer cancel()
	resp := kmsg.NewPtrAlterPartitionAssignmentsResponse()
	resp.AllowReplicationFactorChange = req.AllowReplicationFactorChange
	for asked, twice := range distinct(req.Topics, func(t kmsg.AlterPartitionAssignmentsRequestTopic) string { return t.Topic }) {
		err := h.administer(ctx, r, auth.Admin, asked.Topic, false, func(ctx context.Context, call *auth.Call) error {
			if twice {
				return errTwice
			}
			t, err := h.topics.Describe(ctx, asked.Topic)
			if err != nil {
				return err
			}
			layout := h.topics.Layout(logsOf(t))
			factor, err := reassignedFactor(t, layout, asked.Partitions)
			switch {
			case err != nil:
				return err
			case factor == layout.Factor(t.Config):
				return h.moveLeaders(ctx, call, t, layout, asked.Partitions)
			case !req.AllowReplicationFactorChange:
				return refuse(kerr.InvalidReplicationFactor, "the replication factor would change from %d to %d, and the request forbids that", layout.Factor(t.Config), factor)
			}
			call.Audit("replication_factor", factor)
			_, err = h.topics.Configure(ctx, t.Name, func(c *topics.Config) error { return setFactor(c.Settings, factor) }, false)
			return err
		})
		code, message := r.explain(err)
		out := kmsg.AlterPartitionAssignmentsResponseTopic{Topic: asked.Topic}
		for _, p := range asked.Partitions {
			out.Partitions = append(out.Partitions, kmsg.AlterPartitionAssignmentsResponseTopicPartition{Partition: p.Partition, ErrorCode: code, ErrorMessage: message})
		}
		resp.Topics = append(resp.Topics, out)
	}
	return resp, nil
}

// reassignedFactor returns the factor that a reassignment gives a topic.
func reassignedFactor(t *topics.Topic, layout topics.Layout, asked []kmsg.AlterPartitionAssignmentsRequestTopicPartition) (int, error) {
	old := layout.Factor(t.Config)
	factor := old
	named := make(map[int32]bool)
	for _, p := range asked {
		partition, err := partitionOf(t, p.Partition)
		if err != nil {
			return 0, err
		}
		if p.Replicas == nil {
			return 0, refuse(kerr.NoReassignmentInProgress, "partition %d has no reassignment to cancel", p.Partition)
		}
		if err := checkReplicaCount(p.Partition, p.Replicas, len(asked[0].Replicas)); err != nil {
			return 0, err
		}
		factor = len(p.Replicas)
		named[p.Partition] = true
		for i, id := range p.Replicas {
			// Tools send back the replicas that Metadata lists, and those may be down or removed.
			down := slices.ContainsFunc(layout.Down, func(b topics.Broker) bool { return b.ID == id })
			lacking := id != topics.NoBroker && slices.Contains(layout.Lacking[partition.Log], id)
			offlineFollower := i > 0 && (down || lacking)
			if nodeOf(layout, id) == "" && !offlineFollower {
				return 0, refuse(kerr.InvalidReplicaAssignment, "partition %d is to have a replica at broker %d, and no such broker runs", p.Partition, id)
			}
		}
	}
	if factor != old && len(named) < len(t.Partitions) {
		return 0, refuse(kerr.InvalidReplicaAssignment, "all %d partitions of the topic have one replication factor; name them all to change it, not %d", len(t.Partitions), len(named))
	}
	return factor, nil
}

// nodeOf returns the name of a broker's node; empty if no such broker runs.
func nodeOf(layout topics.Layout, id int32) string {
	for _, b := range layout.Brokers {
		if b.ID == id {
			return b.Node
		}
	}
	return ""
}

// moveLeaders makes each partition's first replica its leader. The other replicas follow from that.
func (h *adminHandler) moveLeaders(ctx context.Context, call *auth.Call, t *topics.Topic, layout topics.Layout, asked []kmsg.AlterPartitionAssignmentsRequestTopicPartition) error {
	moved := make(map[int32]string)
	defer call.Audit("moved", moved)
	for _, p := range asked {
		if p.Replicas[0] == layout.Leaders[p.Partition] {
			continue
		}
		if !call.IsAdmin() {
			return refuse(kerr.ClusterAuthorizationFailed, "moving a leader needs the permission admin:*")
		}
		node := nodeOf(layout, p.Replicas[0])
		if _, err := h.moveLog(ctx, t.Partitions[p.Partition].Name, node); err != nil {
			return fmt.Errorf("move partition %d to node %s, after %d others: %w", p.Partition, node, len(moved), err)
		}
		moved[p.Partition] = node
	}
	return nil
}

// electLeaders changes nothing: a leader is always its partition's first replica, and so the preferred
// one. As in Kafka, a request for all partitions leaves out those that need no election.
func (h *adminHandler) electLeaders(ctx context.Context, r *request, req *kmsg.ElectLeadersRequest) (*kmsg.ElectLeadersResponse, error) {
	const preferred, unclean = 0, 1
	ctx, cancel := adminContext(ctx, req.TimeoutMillis)
	defer cancel()
	resp := kmsg.NewPtrElectLeadersResponse()
	leaderless, ok := map[int8]*kerr.Error{preferred: kerr.PreferredLeaderNotAvailable, unclean: kerr.EligibleLeadersNotAvailable}[req.ElectionType]
	if !ok {
		resp.ErrorCode = r.code(refuse(kerr.InvalidRequest, "the election type is %d; want 0 or 1", req.ElectionType))
		return resp, nil
	}
	for _, asked := range req.Topics {
		out := kmsg.ElectLeadersResponseTopic{Topic: asked.Topic}
		find := r.partitionsOf(ctx, auth.Any, asked.Topic)
		for _, n := range asked.Partitions {
			rp := kmsg.ElectLeadersResponseTopicPartition{Partition: n, ErrorCode: kerr.ElectionNotNeeded.Code}
			if log, err := find(n); err != nil {
				rp.ErrorCode, rp.ErrorMessage = r.explain(err)
			} else if h.topics.Layout([]fragment.LogID{log}).Leaders[0] == topics.NoBroker {
				rp.ErrorCode = leaderless.Code
			}
			out.Partitions = append(out.Partitions, rp)
		}
		resp.Topics = append(resp.Topics, out)
	}
	return resp, nil
}

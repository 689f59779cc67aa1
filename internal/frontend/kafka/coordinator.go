package kafka

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/service/groups"
	"github.com/wpd-io/wpd/internal/service/txncoordinator"
)

// The kinds of coordinators.
const (
	ofGroup       = 0
	ofTransaction = 1
	ofShare       = 2
)

// coordinatorHandler tells clients which broker coordinates a group or a transactional id.
type coordinatorHandler struct {
	groups       *groups.Service
	transactions *txncoordinator.Service
}

func (h *coordinatorHandler) apis() []*endpoint {
	return []*endpoint{handle(0, 6, h.findCoordinator)}
}

func (h *coordinatorHandler) findCoordinator(ctx context.Context, r *request, req *kmsg.FindCoordinatorRequest) (*kmsg.FindCoordinatorResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	keys := req.CoordinatorKeys
	if req.Version < 4 {
		keys = []string{req.CoordinatorKey}
	}
	resp := kmsg.NewPtrFindCoordinatorResponse()
	for _, key := range keys {
		var c kmsg.FindCoordinatorResponseCoordinator
		switch req.CoordinatorType {
		case ofGroup:
			c = h.groupCoordinator(ctx, r, key)
		case ofTransaction:
			c = h.transactionCoordinator(ctx, r, key)
		case ofShare:
			c = noCoordinator(key, kerr.InvalidRequest, "wpd has no share groups: use a consumer group")
		default:
			c = noCoordinator(key, kerr.InvalidRequest, fmt.Sprintf("the coordinator type is %d, want 0 for a group or 1 for a transaction", req.CoordinatorType))
		}
		resp.Coordinators = append(resp.Coordinators, c)
		resp.ErrorCode, resp.ErrorMessage = c.ErrorCode, c.ErrorMessage
		resp.NodeID = c.NodeID
		resp.Host, resp.Port = c.Host, c.Port
	}
	return resp, nil
}

// groupCoordinator answers FindCoordinator for one group.
func (h *coordinatorHandler) groupCoordinator(ctx context.Context, r *request, group string) kmsg.FindCoordinatorResponseCoordinator {
	var log fragment.LogID
	err := r.call.AllowDescribeGroup(group)
	if err == nil {
		log, err = h.groups.Locate(ctx, group)
	}
	return h.coordinatorAt(r, "group", group, log, err)
}

// transactionCoordinator answers FindCoordinator for one id.
func (h *coordinatorHandler) transactionCoordinator(ctx context.Context, r *request, id string) kmsg.FindCoordinatorResponseCoordinator {
	var log fragment.LogID
	err := r.call.AllowTransaction(id)
	if err == nil {
		log, err = h.transactions.Locate(ctx, id)
	}
	return h.coordinatorAt(r, "transaction", id, log, ofTxnError(kmsg.FindCoordinator, 0, err))
}

// coordinatorAt names the writer of a shard's log, unless there is an error.
func (h *coordinatorHandler) coordinatorAt(r *request, noun, key string, log fragment.LogID, err error) kmsg.FindCoordinatorResponseCoordinator {
	if err == nil {
		layout := r.layout(log)
		for _, b := range layout.Brokers {
			if b.ID == layout.Leaders[0] {
				host, port := hostPort(b.Addr)
				return kmsg.FindCoordinatorResponseCoordinator{Key: key, NodeID: b.ID, Host: host, Port: port}
			}
		}
		err = errors.New("the " + noun + "'s coordinator is a node that does not serve Kafka clients: give all nodes --kafka-listen")
		if unreachable := r.checkReachable(layout, layout.Leaders[0]); unreachable != nil {
			err = errors.New(unreachable.Error()) // clients know only COORDINATOR_NOT_AVAILABLE here
		}
		r.warn("cannot name a "+noun+"'s coordinator", noun, key, "err", err)
	}
	c := kmsg.FindCoordinatorResponseCoordinator{Key: key, NodeID: -1, Port: -1}
	c.ErrorCode, c.ErrorMessage = r.explain(r.ofGroupError(err))
	return c
}

func noCoordinator(key string, code *kerr.Error, why string) kmsg.FindCoordinatorResponseCoordinator {
	return kmsg.FindCoordinatorResponseCoordinator{Key: key, NodeID: -1, Port: -1, ErrorCode: code.Code, ErrorMessage: &why}
}

package kafka

import (
	"cmp"
	"context"
	"errors"
	"net"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/limits/memlimit"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/topics"
)

// lookupTimeout bounds the work of a request that names no timeout. It is below the clients'
// own timeouts, so they get an error for the slow item and answers for the others.
const lookupTimeout = 8 * time.Second

// hostPort splits an advertised address, which its node has validated.
func hostPort(addr string) (string, int32) {
	host, text, _ := net.SplitHostPort(addr)
	port, _ := strconv.ParseUint(text, 10, 16)
	return host, int32(port)
}

func rackOf(b topics.Broker) *string {
	if b.Zone == "" {
		return nil
	}
	return &b.Zone
}

// controllerOf names a broker for administrative requests. Any will do.
func controllerOf(l topics.Layout) int32 {
	if l.Self == topics.NoBroker && len(l.Brokers) > 0 {
		return l.Brokers[0].ID
	}
	return l.Self
}

// metadataHandler serves the APIs with which clients find brokers, topics and leaders.
type metadataHandler struct {
	topics     topics.Service
	logs       logservice.Router
	autoCreate bool // see Config
	partitions int  // of a topic that is created automatically
}

func (h *metadataHandler) apis() []*endpoint {
	return []*endpoint{
		handle(0, 13, h.metadata),
		handle(0, 2, h.describeCluster),
		handle(0, 0, h.describeTopicPartitions),
	}
}

func (h *metadataHandler) metadata(ctx context.Context, r *request, req *kmsg.MetadataRequest) (*kmsg.MetadataResponse, error) {
	lookup, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	resp := kmsg.NewPtrMetadataResponse()
	var found []*topics.Topic // for each of resp.Topics; nil after an error
	add := func(rt kmsg.MetadataResponseTopic, t *topics.Topic) {
		if t != nil {
			rt.Topic = &t.Name
			rt.TopicID = t.ID
			rt.IsInternal = topics.Reserved(t.Name)
			if req.IncludeTopicAuthorizedOperations {
				rt.AuthorizedOperations = operationsOn(r.call, t.Log)
			}
		}
		resp.Topics = append(resp.Topics, rt)
		found = append(found, t)
	}
	if req.Topics == nil || req.Version == 0 && len(req.Topics) == 0 {
		all, err := r.visibleTopics(lookup)
		if err != nil {
			return nil, err
		}
		for _, t := range all {
			add(kmsg.NewMetadataResponseTopic(), t)
		}
	}
	r.noteMissing(lookup, req.Topics)
	seen := make(map[topics.ID]bool) // or a small request could have a huge response
	for _, asked := range req.Topics {
		rt := kmsg.NewMetadataResponseTopic()
		rt.Topic, rt.TopicID = asked.Topic, asked.TopicID
		var t *topics.Topic
		var err error
		if asked.Topic == nil || *asked.Topic == "" && asked.TopicID != [16]byte{} {
			t, err = r.topicByID(lookup, asked.TopicID)
			if req.Version < 12 {
				rt.Topic = new("")
			}
		} else {
			t, err = h.findOrCreate(lookup, r, *asked.Topic, req.Version < 4 || req.AllowAutoTopicCreation)
		}
		rt.ErrorCode = r.code(err)
		if err != nil {
			add(rt, nil)
		} else if !seen[t.ID] {
			seen[t.ID] = true
			add(rt, t)
		}
	}
	layout := r.layout(logsOf(found...)...)
	size := 0
	for _, t := range found {
		if t != nil {
			size += len(t.Partitions) * 2 * (elementBytes + 4*layout.Factor(t.Config))
		}
	}
	if err := takeMemory(ctx, &r.response, size); err != nil {
		return nil, err
	}
	if req.IncludeClusterAuthorizedOperations {
		resp.AuthorizedOperations = clusterOperations(r.call)
	}
	resp.ClusterID, resp.ControllerID = &layout.Cluster, controllerOf(layout)
	for _, b := range r.conn.listener.recent.with(layout.Brokers) {
		host, port := hostPort(b.Addr)
		resp.Brokers = append(resp.Brokers, kmsg.MetadataResponseBroker{NodeID: b.ID, Host: host, Port: port, Rack: rackOf(b)})
	}
	leaders := layout.Leaders
	for i, t := range found {
		if t != nil {
			resp.Topics[i].Partitions = r.describePartitions(t, leaders[:len(t.Partitions)], layout, req.Version)
			leaders = leaders[len(t.Partitions):]
		}
	}
	return resp, nil
}

// Kafka has no pages for a list of all topics, and every log is one. A list of more than manyTopics needs the node's
// free memory, about listedTopicBytes for each.
const (
	manyTopics       = 20_000
	listedTopicBytes = 1 << 10
)

// visibleTopics returns all topics that the caller may see.
func (r *request) visibleTopics(ctx context.Context) (all []*topics.Topic, _ error) {
	var full error
	err := r.conn.server.cfg.Topics.Walk(ctx, topics.Listing{}, func(t *topics.Topic) bool {
		if !r.call.Sees(t.Log) {
			return true
		}
		all = append(all, t)
		if len(all)%manyTopics == 0 {
			full = memlimit.Admit("list of all topics", int64(len(all))*listedTopicBytes)
		}
		return full == nil
	})
	if err := cmp.Or(full, err); err != nil {
		return nil, err
	}
	return all, nil
}

// logsOf returns the partitions of the topics that are not nil.
func logsOf(all ...*topics.Topic) (logs []fragment.LogID) {
	for _, t := range all {
		if t != nil {
			for _, p := range t.Partitions {
				logs = append(logs, p.Log)
			}
		}
	}
	return logs
}

// describePartitions reports no leader epochs. Clients use them to detect truncation, and an offset
// never changes its meaning here.
func (r *request) describePartitions(t *topics.Topic, leaders []int32, layout topics.Layout, version int16) []kmsg.MetadataResponseTopicPartition {
	const listenerNotFoundSince = 6 // the version of Metadata
	all := make([]kmsg.MetadataResponseTopicPartition, len(leaders))
	factor := layout.Factor(t.Config)
	replicas := make(map[int32][]int32)
	for i, leader := range leaders {
		if replicas[leader] == nil {
			replicas[leader] = layout.Replicas(leader, factor)
		}
		p := kmsg.MetadataResponseTopicPartition{Partition: int32(i), Leader: leader, LeaderEpoch: -1}
		p.Replicas, p.ISR, p.OfflineReplicas = layout.InSync(t.Partitions[i].Log, replicas[leader])
		unreachable := r.checkReachable(layout, leader)
		if unreachable != nil {
			r.warn("cannot name a partition's leader", "topic", t.Name, "partition", i, "err", unreachable)
			p.Leader = topics.NoBroker
		}
		switch {
		case unreachable != nil && version >= listenerNotFoundSince:
			p.ErrorCode = kerr.ListenerNotFound.Code
		case p.Leader == topics.NoBroker:
			p.ErrorCode = kerr.LeaderNotAvailable.Code
		}
		all[i] = p
	}
	return all
}

// topicByID does not tell a topic that the caller may not see from one that does not exist.
func (r *request) topicByID(ctx context.Context, id topics.ID) (*topics.Topic, error) {
	t, err := r.conn.server.cfg.Topics.FindID(ctx, id)
	if errors.Is(err, api.ErrNotFound) || err == nil && !r.call.Sees(t.Log) {
		return nil, refuse(kerr.UnknownTopicID, "no topic has the id %x", id)
	}
	return t, err
}

// lookupsAtOnce is how many topics noteMissing looks up at a time.
const lookupsAtOnce = 256

// noteMissing looks up all named topics at the same time. The node must confirm its metadata before it says that a
// topic is missing, and concurrent lookups share one confirmation.
func (r *request) noteMissing(ctx context.Context, asked []kmsg.MetadataRequestTopic) {
	if len(asked) < 2 {
		return
	}
	r.missing = make(map[string]error)
	var mu sync.Mutex
	var g errgroup.Group
	g.SetLimit(lookupsAtOnce)
	for _, t := range asked {
		if t.Topic == nil {
			continue
		}
		g.Go(func() error {
			if _, err := r.conn.server.cfg.Topics.Find(ctx, *t.Topic); errors.Is(err, api.ErrNotFound) {
				mu.Lock()
				defer mu.Unlock()
				r.missing[*t.Topic] = err
			}
			return nil
		})
	}
	_ = g.Wait() // no lookup returns an error
}

func (h *metadataHandler) findOrCreate(ctx context.Context, r *request, name string, create bool) (*topics.Topic, error) {
	t, err := r.topic(ctx, auth.Any, name)
	if !create || !h.autoCreate || topics.Reserved(name) || !errors.Is(err, api.ErrNotFound) {
		return t, err
	}
	err = r.audited("create_topic", name, func(call *auth.Call) error {
		if err = allow(call, auth.Create, name); err == nil {
			err = checkUnambiguous(ctx, h.logs, call, name)
		}
		if err == nil {
			t, err = h.createDefault(auth.With(ctx, call), name)
		}
		return err
	})
	if errors.Is(err, api.ErrExists) || errors.Is(err, api.ErrUncertain) {
		return h.topics.Find(ctx, name)
	}
	return t, err
}

// clusterOperations returns the caller's ACL operations on the cluster. In Kafka, Describe means that ListGroups is complete.
func clusterOperations(call *auth.Call) int32 {
	var set int32 = 1<<kmsg.ACLOperationDescribeConfigs | 1<<kmsg.ACLOperationIdempotentWrite
	if call.SeesGroup("") { // only a grant on all groups covers the empty name
		set |= 1 << kmsg.ACLOperationDescribe
	}
	return set
}

// operationsOn returns the caller's permissions as a set of Kafka's ACL operations.
func operationsOn(call *auth.Call, log string) (set int32) {
	set = 1<<kmsg.ACLOperationDescribe | 1<<kmsg.ACLOperationDescribeConfigs
	for _, permission := range call.Describe(log).Can {
		switch permission {
		case auth.Read.String():
			set |= 1 << kmsg.ACLOperationRead
		case auth.Append.String():
			set |= 1 << kmsg.ACLOperationWrite
		case auth.Create.String():
			set |= 1 << kmsg.ACLOperationCreate
		case auth.Delete.String():
			set |= 1 << kmsg.ACLOperationDelete
		case auth.Admin.String():
			set |= 1<<kmsg.ACLOperationAlter | 1<<kmsg.ACLOperationAlterConfigs
		}
	}
	return set
}

func (h *metadataHandler) describeCluster(_ context.Context, r *request, req *kmsg.DescribeClusterRequest) (*kmsg.DescribeClusterResponse, error) {
	const brokers = 1
	resp := kmsg.NewPtrDescribeClusterResponse()
	if req.Version >= 1 && req.EndpointType != brokers {
		resp.ErrorCode, resp.ErrorMessage = r.explain(refuse(kerr.MismatchedEndpointType, "wpd has no controllers: connect to its nodes as brokers"))
		return resp, nil
	}
	layout := r.layout()
	resp.ClusterID, resp.ControllerID = layout.Cluster, controllerOf(layout)
	for _, b := range layout.Brokers {
		host, port := hostPort(b.Addr)
		resp.Brokers = append(resp.Brokers, kmsg.DescribeClusterResponseBroker{NodeID: b.ID, Host: host, Port: port, Rack: rackOf(b)})
	}
	if req.IncludeClusterAuthorizedOperations {
		resp.ClusterAuthorizedOperations = clusterOperations(r.call)
	}
	return resp, nil
}

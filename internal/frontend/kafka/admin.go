package kafka

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/changelog"
	"github.com/wpd-io/wpd/wal/logcall"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/topics"
)

// adminContext applies a request's timeout. For Kafka a timeout of 0 means "start it, and do not
// wait", so a short one must not cancel the change.
func adminContext(ctx context.Context, millis int32) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, max(time.Duration(millis)*time.Millisecond, lookupTimeout))
}

// errTwice refuses all mentions of a topic, because they may contradict each other.
var errTwice = refuse(kerr.InvalidRequest, "the request names the topic more than once")

// distinct yields the first item with each key, and whether there are more with that key.
func distinct[T any, K comparable](items []T, key func(T) K) iter.Seq2[T, bool] {
	return func(yield func(T, bool) bool) {
		count := make(map[K]int)
		for _, item := range items {
			count[key(item)]++
		}
		for _, item := range items {
			n := count[key(item)]
			delete(count, key(item))
			if n > 0 && !yield(item, n > 1) {
				return
			}
		}
	}
}

// administer runs f if the caller has the permission on a topic, and audits the result.
// It refuses an ambiguous name.
func (h *adminHandler) administer(ctx context.Context, r *request, need auth.Permission, topic string, checkOnly bool, f func(context.Context, *auth.Call) error) error {
	return r.audited("topic", topic, func(call *auth.Call) error {
		if checkOnly {
			call.Audit("validate_only", true)
		}
		if err := allow(call, need, topic); err != nil {
			return err
		}
		if err := checkUnambiguous(ctx, h.logs, call, topic); err != nil {
			return err
		}
		return f(auth.With(changelog.WithOrigin(ctx, "kafka", r.conn.peer), call), call)
	})
}

// checkUnambiguous refuses a topic's name with two dots if it may also stand for another log. The
// caller may mean that log, and the call would change or create the topic's.
func checkUnambiguous(ctx context.Context, logs logservice.Router, call *auth.Call, topic string) error {
	log, err := topics.LogName(topic)
	if err != nil {
		return err
	}
	other, err := topics.OtherLog(topic, func(prefix string) (string, error) {
		// The caller cannot mean a log that it may not see.
		found, err := logcall.List(ctx, call, logs, logservice.Listing{Prefix: prefix, Limit: 1, AllowStale: true})
		if len(found) == 0 {
			return "", err
		}
		return found[0].Name, err
	})
	if other != "" {
		return refuse(kerr.InvalidTopicException, "%s is ambiguous: it is Kafka's name for the log %s, and may mean the log %s; use wpd topic for %[2]s, or wpd log for %[3]s", topic, log, other)
	}
	return err
}

// asConfigError blames the settings if the logs refuse a topic for no other reason.
func asConfigError(err error) error {
	if errors.Is(err, api.ErrInvalid) && !errors.Is(err, topics.ErrName) && !errors.Is(err, topics.ErrPartitions) {
		return refuse(kerr.InvalidConfig, "%v", err)
	}
	return err
}

func (h *adminHandler) createTopics(ctx context.Context, r *request, req *kmsg.CreateTopicsRequest) (*kmsg.CreateTopicsResponse, error) {
	ctx, cancel := adminContext(ctx, req.TimeoutMillis)
	defer cancel()
	resp := kmsg.NewPtrCreateTopicsResponse()
	defaults := sync.OnceValues(func() (topics.Defaults, error) { return h.topics.Defaults(ctx) })
	for asked, twice := range distinct(req.Topics, func(t kmsg.CreateTopicsRequestTopic) string { return t.Topic }) {
		out := kmsg.NewCreateTopicsResponseTopic()
		out.Topic = asked.Topic
		err := h.administer(ctx, r, auth.Create, asked.Topic, req.ValidateOnly, func(ctx context.Context, call *auth.Call) error {
			if twice {
				return errTwice
			}
			if len(resp.Topics) >= describedMax {
				return refuse(kerr.InvalidRequest, "a request can create at most %d topics", describedMax)
			}
			d, err := defaults()
			if err != nil {
				return err
			}
			partitions, v, err := wantedTopic(asked, cmp.Or(d.Partitions(), h.partitions))
			if err != nil {
				return err
			}
			call.Audit("partitions", partitions)
			call.Audit("settings", v)
			r.warnOfSettings(asked.Topic, v)
			c := newTopicConfig(d, v)
			t, err := h.topics.Create(ctx, asked.Topic, partitions, c, req.ValidateOnly)
			if err != nil {
				return asConfigError(err)
			}
			out.NumPartitions = int32(partitions)
			layout := h.topics.Layout(nil)
			out.ReplicationFactor = int16(layout.Factor(c))
			if out.ReplicationFactor == 1 && c.Durability == api.DurabilityJournal && layout.Journals > 1 {
				r.warn("a topic with replication factor 1 never shows as under-replicated, even if its journals lack a member", "topic", asked.Topic)
			}
			if !req.ValidateOnly {
				out.TopicID = t.ID
			}
			for _, d := range describeTopic(c) {
				out.Configs = append(out.Configs, kmsg.CreateTopicsResponseTopicConfig{Name: d.Name, Value: d.Value, Source: int8(d.Source)})
			}
			return nil
		})
		out.ErrorCode, out.ErrorMessage = r.explain(err)
		resp.Topics = append(resp.Topics, out)
	}
	return resp, nil
}

// wantedTopic takes only the numbers of partitions and replicas from an assignment.
func wantedTopic(asked kmsg.CreateTopicsRequestTopic, defaultPartitions int) (partitions int, _ topics.Values, _ error) {
	factor := int(asked.ReplicationFactor)
	partitions = int(asked.NumPartitions)
	switch {
	case len(asked.ReplicaAssignment) > 0 && partitions != -1:
		return 0, nil, refuse(kerr.InvalidRequest, "give the number of partitions or their assignment, not both")
	case len(asked.ReplicaAssignment) > 0:
		partitions, factor = len(asked.ReplicaAssignment), len(asked.ReplicaAssignment[0].Replicas)
	case partitions == -1:
		partitions = defaultPartitions
	}
	for p, twice := range distinct(asked.ReplicaAssignment, func(p kmsg.CreateTopicsRequestTopicReplicaAssignment) int32 { return p.Partition }) {
		if twice || p.Partition < 0 || int(p.Partition) >= partitions {
			return 0, nil, refuse(kerr.InvalidReplicaAssignment, "the assignment has partition %d; want each of 0 to %d once", p.Partition, partitions-1)
		}
		if err := checkReplicaCount(p.Partition, p.Replicas, factor); err != nil {
			return 0, nil, err
		}
	}
	v := make(topics.Values)
	if factor != -1 {
		if err := setFactor(v, factor); err != nil {
			return 0, nil, err
		}
	}
	for _, c := range asked.Configs {
		if err := changeSetting(v, kmsg.IncrementalAlterConfigOpSet, c.Name, c.Value); err != nil {
			return 0, nil, err
		}
	}
	return partitions, v, nil
}

func (h *adminHandler) createPartitions(ctx context.Context, r *request, req *kmsg.CreatePartitionsRequest) (*kmsg.CreatePartitionsResponse, error) {
	ctx, cancel := adminContext(ctx, req.TimeoutMillis)
	defer cancel()
	resp := kmsg.NewPtrCreatePartitionsResponse()
	for asked, twice := range distinct(req.Topics, func(t kmsg.CreatePartitionsRequestTopic) string { return t.Topic }) {
		out := kmsg.CreatePartitionsResponseTopic{Topic: asked.Topic}
		err := h.administer(ctx, r, auth.Admin, asked.Topic, req.ValidateOnly, func(ctx context.Context, call *auth.Call) error {
			if twice {
				return errTwice
			}
			call.Audit("partitions", asked.Count)
			if n := len(asked.Assignment); n > 0 {
				t, err := h.topics.Describe(ctx, asked.Topic)
				if err != nil {
					return err
				}
				if added := int(asked.Count) - len(t.Partitions); added > 0 && added != n {
					return refuse(kerr.InvalidReplicaAssignment, "the request adds %d partitions, and assigns %d", added, n)
				}
			}
			_, err := h.topics.Grow(ctx, asked.Topic, int(asked.Count), req.ValidateOnly)
			return err
		})
		out.ErrorCode, out.ErrorMessage = r.explain(err)
		resp.Topics = append(resp.Topics, out)
	}
	return resp, nil
}

// deletion is one topic of a DeleteTopics request.
type deletion struct {
	asked kmsg.DeleteTopicsRequestTopic
	name  *string // nil: the id is unknown
	err   error
}

func (r *request) deletionOf(ctx context.Context, asked kmsg.DeleteTopicsRequestTopic) deletion {
	d := deletion{asked: asked, name: asked.Topic}
	if asked.Topic == nil {
		var t *topics.Topic
		if t, d.err = r.topicByID(ctx, asked.TopicID); d.err == nil {
			d.name = &t.Name
		}
	} else if asked.TopicID != (topics.ID{}) {
		d.err = refuse(kerr.InvalidRequest, "give the topic's name or its id, not both")
	}
	return d
}

func (d deletion) key() any {
	if d.name == nil {
		return d.asked.TopicID
	}
	return *d.name
}

func (h *adminHandler) deleteTopics(ctx context.Context, r *request, req *kmsg.DeleteTopicsRequest) (*kmsg.DeleteTopicsResponse, error) {
	ctx, cancel := adminContext(ctx, req.TimeoutMillis)
	defer cancel()
	for _, name := range req.TopicNames {
		req.Topics = append(req.Topics, kmsg.DeleteTopicsRequestTopic{Topic: &name})
	}
	resp := kmsg.NewPtrDeleteTopicsResponse()
	// Ids are resolved first, because a request may name a topic in both ways.
	all := make([]deletion, len(req.Topics))
	for i, asked := range req.Topics {
		all[i] = r.deletionOf(ctx, asked)
	}
	for d, twice := range distinct(all, deletion.key) {
		asked, err := d.asked, d.err
		out := kmsg.DeleteTopicsResponseTopic{Topic: d.name, TopicID: asked.TopicID}
		if twice {
			err = errTwice
		}
		if err == nil {
			err = h.administer(ctx, r, auth.Delete, *out.Topic, false, func(ctx context.Context, _ *auth.Call) error {
				if asked.Topic == nil { // this node may not know yet that the name has a new topic
					if t, err := h.topics.Describe(ctx, *out.Topic); err != nil {
						return err
					} else if t.ID != asked.TopicID {
						return refuse(kerr.UnknownTopicID, "no topic has the id %x", asked.TopicID)
					}
				}
				return h.topics.Delete(ctx, *out.Topic)
			})
		}
		out.ErrorCode, out.ErrorMessage = r.explain(err)
		resp.Topics = append(resp.Topics, out)
	}
	return resp, nil
}

func (h *adminHandler) deleteRecords(ctx context.Context, r *request, req *kmsg.DeleteRecordsRequest) (*kmsg.DeleteRecordsResponse, error) {
	ctx, cancel := adminContext(ctx, req.TimeoutMillis)
	defer cancel()
	resp := kmsg.NewPtrDeleteRecordsResponse()
	for _, asked := range req.Topics {
		rt := kmsg.DeleteRecordsResponseTopic{Topic: asked.Topic}
		for _, p := range asked.Partitions {
			out := kmsg.DeleteRecordsResponseTopicPartition{Partition: p.Partition, LowWatermark: -1}
			err := h.administer(ctx, r, auth.Trim, asked.Topic, false, func(ctx context.Context, call *auth.Call) error {
				call.Audit("partition", p.Partition)
				call.Audit("offset", p.Offset)
				first, err := h.trim(ctx, asked.Topic, p.Partition, p.Offset)
				if err == nil {
					out.LowWatermark = int64(first) - 1
				}
				return err
			})
			out.ErrorCode = r.code(err)
			rt.Partitions = append(rt.Partitions, out)
		}
		resp.Topics = append(resp.Topics, rt)
	}
	return resp, nil
}

// trim drops a partition's records before an offset, and returns the first LSN left.
func (h *adminHandler) trim(ctx context.Context, topic string, partition int32, offset int64) (fragment.LSN, error) {
	t, err := h.topics.Describe(ctx, topic) // the policy may just have changed at another node
	if err != nil {
		return 0, err
	}
	p, err := partitionOf(t, partition)
	before := fragment.LSN(offset) + 1
	switch {
	case err != nil:
	case !t.Config.Deletes():
		err = refuse(kerr.PolicyViolation, "the cleanup.policy of topic %s is compact; deleting its records needs compact,delete", topic)
	case offset == latest:
		before, _, err = h.offsets.position(ctx, p.Log, latest)
	case offset < 0:
		err = refuse(kerr.OffsetOutOfRange, "the offset is %d; want 0 or more, or -1 for the end", offset)
	}
	if err == nil {
		err = h.logs.Trim(ctx, logservice.Trim{Log: p.Log, Before: before})
	}
	if err != nil {
		return 0, err
	}
	first, _, err := h.offsets.position(ctx, p.Log, earliest) // it is below before if the trim has kept a large value
	return first, err
}

package kafka

import (
	"context"
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/wal/api"
)

const (
	// logDir is the one log directory of each broker. The bucket's URL is not for every token to see.
	logDir = "/bucket"
	// sizesAtOnce bounds the partitions whose indexes one request reads at a time.
	sizesAtOnce = 16
)

// describeLogDirs lists a partition only at its leader. The bucket holds it once, and tools add up
// the sizes of all brokers. As in Kafka, partitions that do not exist are left out.
func (h *adminHandler) describeLogDirs(ctx context.Context, r *request, req *kmsg.DescribeLogDirsRequest) (*kmsg.DescribeLogDirsResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	dir := kmsg.NewDescribeLogDirsResponseDir()
	sizes, err := h.sizes(ctx, r, req.Topics)
	dir.Dir = logDir
	dir.ErrorCode = r.code(err)
	if err == nil {
		dir.Topics = sizes
	}
	return &kmsg.DescribeLogDirsResponse{Dirs: []kmsg.DescribeLogDirsResponseDir{dir}}, nil
}

// sizes returns the stored bytes of the partitions that this node leads; with nil, of all.
func (h *adminHandler) sizes(ctx context.Context, r *request, asked []kmsg.DescribeLogDirsRequestTopic) (sizes []kmsg.DescribeLogDirsResponseDirTopic, _ error) {
	wanted := make(map[string][]int32)
	for _, t := range asked {
		wanted[t.Topic] = append(wanted[t.Topic], t.Partitions...)
	}
	all, err := r.visibleTopics(ctx)
	if err != nil {
		return nil, err
	}
	logs := logsOf(all...)
	if err := takeMemory(ctx, &r.response, len(logs)*elementBytes); err != nil {
		return nil, err
	}
	layout := h.topics.Layout(logs)
	next := 0
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(sizesAtOnce)
	for _, t := range all {
		var led []kmsg.DescribeLogDirsResponseDirTopicPartition
		for n := range int32(len(t.Partitions)) {
			if layout.Leaders[next] == layout.Self && (asked == nil || slices.Contains(wanted[t.Name], n)) {
				led = append(led, kmsg.DescribeLogDirsResponseDirTopicPartition{Partition: n})
			}
			next++
		}
		for i := range led {
			g.Go(func() error {
				info, err := h.logs.Info(ctx, t.Partitions[led[i].Partition].Log, api.WithSizes)
				if errors.Is(err, api.ErrNotFound) {
					return nil // deleted meanwhile, so it has no bytes
				}
				led[i].Size = int64(info.Bytes - info.TrimmedBytes)
				return err
			})
		}
		if len(led) > 0 {
			sizes = append(sizes, kmsg.DescribeLogDirsResponseDirTopic{Topic: t.Name, Partitions: led})
		}
	}
	return sizes, g.Wait()
}

// alterReplicaLogDirs answers as a broker with one log directory does.
func (h *adminHandler) alterReplicaLogDirs(ctx context.Context, r *request, req *kmsg.AlterReplicaLogDirsRequest) (*kmsg.AlterReplicaLogDirsResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	resp := kmsg.NewPtrAlterReplicaLogDirsResponse()
	for _, dir := range req.Dirs {
		for _, asked := range dir.Topics {
			out := kmsg.AlterReplicaLogDirsResponseTopic{Topic: asked.Topic}
			find := r.partitionsOf(ctx, auth.Admin, asked.Topic)
			for _, n := range asked.Partitions {
				_, err := find(n)
				if err == nil && dir.Dir != logDir {
					err = refuse(kerr.LogDirNotFound, "the only log directory is %s, not %.100q", logDir, dir.Dir)
				}
				out.Partitions = append(out.Partitions, kmsg.AlterReplicaLogDirsResponseTopicPartition{Partition: n, ErrorCode: r.code(err)})
			}
			resp.Topics = append(resp.Topics, out)
		}
	}
	return resp, nil
}

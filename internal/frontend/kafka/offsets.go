package kafka

import (
	"context"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

// The timestamps of ListOffsets that are no time. The last three are for tiered storage, and are
// answered as by a broker without it: a partition has one tier.
const (
	latest                = -1
	earliest              = -2
	largest               = -3
	earliestLocal         = -4
	latestTiered          = -5
	earliestPendingUpload = -6
)

// specialSince has the first version of ListOffsets that knows each of them.
var specialSince = map[int64]int16{latest: 0, earliest: 0, largest: 7, earliestLocal: 8, latestTiered: 9, earliestPendingUpload: 11}

// timeoutSince is the first version of ListOffsets that has a timeout.
const timeoutSince = 10

// offsetHandler serves the APIs that look up offsets in a partition. The offsets that groups
// commit belong to groupHandler.
type offsetHandler struct {
	logs  logservice.Router
	times *timeSearcher
}

// newOffsetHandler returns a handler whose searches by time hold at most so many slices of logs,
// which the cache may have dropped.
func newOffsetHandler(logs logservice.Router, index TimeIndex, slicesMax int) *offsetHandler {
	return &offsetHandler{logs: logs, times: &timeSearcher{logs: logs, index: index, reads: make(slots, slicesMax)}}
}

func (h *offsetHandler) apis() []*endpoint {
	return []*endpoint{
		handle(0, 11, h.listOffsets),
		handle(0, 4, h.offsetForLeaderEpoch),
	}
}

func (h *offsetHandler) listOffsets(ctx context.Context, r *request, req *kmsg.ListOffsetsRequest) (*kmsg.ListOffsetsResponse, error) {
	timeout := lookupTimeout
	if req.Version >= timeoutSince {
		timeout = max(timeout, time.Duration(req.TimeoutMillis)*time.Millisecond)
	}
	ctx, cancel := context.WithTimeout(auth.With(ctx, r.call), timeout)
	defer cancel()
	resp := kmsg.NewPtrListOffsetsResponse()
	var wg sync.WaitGroup
	running := make(slots, readsAtOnce)
	for _, asked := range req.Topics {
		t, refused := r.topic(ctx, auth.Any, asked.Topic)
		rt := kmsg.ListOffsetsResponseTopic{Topic: asked.Topic, Partitions: make([]kmsg.ListOffsetsResponseTopicPartition, len(asked.Partitions))}
		resp.Topics = append(resp.Topics, rt)
		for i, p := range asked.Partitions {
			rp := &rt.Partitions[i]
			*rp = kmsg.ListOffsetsResponseTopicPartition{Partition: p.Partition, Offset: -1, Timestamp: -1, LeaderEpoch: -1}
			if refused != nil {
				rp.ErrorCode = r.code(refused)
				continue
			}
			partition, err := partitionOf(t, p.Partition)
			if err == nil {
				err = checkTimestamp(p.Timestamp, req.Version)
			}
			if err == nil && (p.Timestamp >= 0 || p.Timestamp == largest) {
				err = r.call.Allow(auth.Read|auth.Describe, t.Log) // the answer has a record's timestamp
			}
			if err == nil {
				err = running.enter(ctx)
			}
			rp.ErrorCode = r.code(err)
			if err != nil {
				continue
			}
			wg.Go(func() {
				defer running.leave()
				lsn, timestamp, err := h.isolatedPosition(ctx, partition.Log, p.Timestamp, req.IsolationLevel)
				if req.Version == 0 && err == nil && lsn == 0 { // it asks where to begin, and cannot be told "none"
					lsn, _, err = h.position(ctx, partition.Log, latest)
				}
				rp.ErrorCode = r.code(err)
				if err == nil {
					rp.Offset, rp.Timestamp = int64(lsn)-1, timestamp
					if p.MaxNumOffsets > 0 {
						rp.OldStyleOffsets = []int64{rp.Offset}
					}
				}
			})
		}
	}
	wg.Wait()
	return resp, nil
}

// checkTimestamp refuses a negative timestamp that means nothing in a version of ListOffsets.
func checkTimestamp(at int64, version int16) error {
	if since, ok := specialSince[at]; at < 0 && !ok {
		return refuse(kerr.UnsupportedVersion, "the timestamp is %d; want a time, or %d to %d", at, latest, earliestPendingUpload)
	} else if version < since {
		return refuse(kerr.UnsupportedVersion, "the timestamp %d needs version %d of ListOffsets, and the request has %d", at, since, version)
	}
	return nil
}

// position finds the record that a timestamp of ListOffsets stands for. LSN 0 means none.
func (h *offsetHandler) position(ctx context.Context, log fragment.LogID, at int64) (_ fragment.LSN, timestamp int64, err error) {
	var found timedRecord
	switch at {
	case latest:
		tail, _, err := h.logs.Tail(ctx, log, api.Level{Linearizable: true})
		return tail, -1, err
	case earliest, earliestLocal:
		stream, err := h.logs.Read(ctx, api.ReadRequest{Log: log})
		if err != nil {
			return 0, -1, err
		}
		return stream.Position(), -1, stream.Close()
	case latestTiered, earliestPendingUpload: // none
	case largest:
		found, err = h.times.Largest(ctx, log)
	default:
		found, err = h.times.First(ctx, log, at)
	}
	if found.LSN == 0 {
		return 0, -1, err
	}
	return found.LSN, found.Millis, err
}

// isolatedPosition is position for a consumer with an isolation level.
func (h *offsetHandler) isolatedPosition(ctx context.Context, log fragment.LogID, at int64, isolation int8) (fragment.LSN, int64, error) {
	mayBeUnstable := at >= 0 || at == latest || at == largest
	if isolation != readCommitted || !mayBeUnstable {
		return h.position(ctx, log, at)
	}
	stable, _, err := h.logs.Tail(ctx, log, api.Level{Linearizable: true, Stable: true})
	if err != nil || at == latest {
		return stable, -1, err
	}
	lsn, timestamp, err := h.position(ctx, log, at)
	if lsn >= stable && err == nil { // the log may have grown meanwhile
		stable, _, err = h.logs.Tail(ctx, log, api.Level{Linearizable: true, Stable: true})
		if lsn >= stable {
			return 0, -1, err
		}
	}
	return lsn, timestamp, err
}

// offsetForLeaderEpoch lets every epoch end at the tail, because a new leader truncates nothing.
// Consumers ask if their committed offset has an epoch, for example from another cluster.
func (h *offsetHandler) offsetForLeaderEpoch(ctx context.Context, r *request, req *kmsg.OffsetForLeaderEpochRequest) (*kmsg.OffsetForLeaderEpochResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	resp := kmsg.NewPtrOffsetForLeaderEpochResponse()
	for _, asked := range req.Topics {
		out := kmsg.OffsetForLeaderEpochResponseTopic{Topic: asked.Topic}
		find := r.partitionsOf(ctx, auth.Any, asked.Topic)
		for _, p := range asked.Partitions {
			var tail fragment.LSN
			log, err := find(p.Partition)
			if err == nil {
				tail, _, err = h.position(ctx, log, latest)
			}
			rp := kmsg.OffsetForLeaderEpochResponseTopicPartition{Partition: p.Partition, ErrorCode: r.code(err), LeaderEpoch: -1, EndOffset: -1}
			if err == nil {
				rp.LeaderEpoch, rp.EndOffset = p.LeaderEpoch, int64(tail)-1
			}
			out.Partitions = append(out.Partitions, rp)
		}
		resp.Topics = append(resp.Topics, out)
	}
	return resp, nil
}

package bench

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/wpd-io/wpd/blobstore/requestbudget"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/devcluster"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
)

// metadataLookEvery is how often a phase looks for new objects, which the nodes may delete again before its end.
const metadataLookEvery = 10 * time.Second

// statusAt asks one node, and no other.
func statusAt(ctx context.Context, c *devcluster.Cluster, node int) (*adminv1.GetStatusResponse, error) {
	a, err := connect.AdminAt(ctx, c.Nodes[node].GRPC)
	if err != nil {
		return nil, err
	}
	s, err := a.Status(ctx)
	return s, errors.Join(err, a.Close())
}

// stats asks every node for its counters.
func (r *metadataRun) stats(ctx context.Context) (all []*adminv1.Stats, err error) {
	for i := range r.cluster.Nodes {
		s, err := statusAt(ctx, r.cluster, i)
		if err != nil {
			return nil, err
		}
		all = append(all, s.GetStats())
	}
	return all, nil
}

// measureMemory measures the nodes after the creation.
func (r *metadataRun) measureMemory(ctx context.Context) (err error) {
	if err := r.rest(ctx); err != nil {
		return err
	}
	x := r.result
	if x.RSSNodes, x.HeapNodes, err = r.sampleMemory(ctx, "after the creation"); err != nil {
		return err
	}
	x.RSS = slices.Max(x.RSSNodes)
	x.Heap = slices.Max(x.HeapNodes)
	for i := range r.cluster.Nodes {
		s, err := statusAt(ctx, r.cluster, i)
		if err != nil {
			return err
		}
		x.RaftIndex = max(x.RaftIndex, s.GetRaftIndex())
	}
	return nil
}

// sampleMemory returns the RSS and the live heap of each node, and notes their peak.
func (r *metadataRun) sampleMemory(ctx context.Context, when string) (rss, heap []int64, err error) {
	stats, err := r.stats(ctx)
	if err != nil {
		return nil, nil, err
	}
	for i, x := range r.cluster.Nodes {
		live, err := liveHeap(ctx, x)
		if err != nil {
			return nil, nil, fmt.Errorf("measure the heap of node %s: %w", x.Name, err)
		}
		peak := int64(stats[i].GetRssPeakBytes())
		r.result.RSSPeak = max(r.result.RSSPeak, peak)
		rss = append(rss, int64(stats[i].GetRssBytes()))
		heap = append(heap, live)
		r.say("node %s %s: RSS %s, peak %s, live heap %s", x.Name, when, output.Size(rss[i]), output.Size(peak), output.Size(live))
	}
	return rss, heap, nil
}

// liveHeap has a node collect its heap, and returns what is left.
func liveHeap(ctx context.Context, x *devcluster.Node) (int64, error) {
	if _, err := getFrom(ctx, x, "/debug/pprof/heap?gc=1"); err != nil {
		return 0, err
	}
	metrics, err := getFrom(ctx, x, "/metrics")
	if err != nil {
		return 0, err
	}
	live, err := sumMetric(bytes.NewReader(metrics), "go_memstats_heap_alloc_bytes", "")
	return int64(live), err
}

// getFrom asks a node's HTTP listener. It has no timeout, because the answer may take longer with more logs.
func getFrom(ctx context.Context, x *devcluster.Node, path string) ([]byte, error) {
	response, err := connect.Target{}.Get(ctx, x.HTTP, path)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close() //nolint:errcheck // it was read only
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("GET %s: %s", path, response.Status)
	}
	return io.ReadAll(response.Body)
}

// measureIdle measures the nodes while no client uses them.
func (r *metadataRun) measureIdle(ctx context.Context) (err error) {
	if err := r.rest(ctx); err != nil {
		return err
	}
	r.say("idle for %s", output.Duration(r.idleTime()))
	x := r.result
	if x.WhileIdle, err = r.observe(ctx, r.idleTime()); err != nil {
		return err
	}
	x.IdleCPU = slices.Max(x.WhileIdle.CPU)
	r.report(x.WhileIdle.field("while idle"))
	rss, heap, err := r.sampleMemory(ctx, "when idle")
	if err != nil {
		return err
	}
	x.IdleRSS = slices.Max(rss)
	x.IdleHeap = slices.Max(heap)
	return nil
}

// observe waits for d, and returns what the nodes have used meanwhile.
func (r *metadataRun) observe(ctx context.Context, d time.Duration) (u phaseUsage, err error) {
	before, err := r.stats(ctx)
	if err != nil {
		return u, err
	}
	begin := time.Now()
	bucket := os.DirFS(r.cluster.Objects)
	checkpoints, indexes := objectSizes{}, objectSizes{}
	for left := d; left > 0; left = d - time.Since(begin) {
		if err := retry.Sleep(ctx, min(left, metadataLookEvery)); err != nil {
			return u, err
		}
		err := errors.Join(
			checkpoints.add(bucket, begin, checkpoint.Prefix, checkpoint.PartsPrefix, checkpoint.InterimPrefix),
			indexes.add(bucket, begin, "index/"))
		if err != nil {
			return u, err
		}
	}
	after, err := r.stats(ctx)
	if err != nil {
		return u, err
	}
	u = phaseUsage{Seconds: output.Round(time.Since(begin).Seconds()), Checkpoints: checkpoints.sum(""), Indexes: indexes.sum("")}
	for i, s := range after {
		cpu := float64(s.GetCpuMicros() - before[i].GetCpuMicros())
		u.CPU = append(u.CPU, output.Round(100*cpu/float64(s.GetNowMicros()-before[i].GetNowMicros())))
		u.Requests = u.Requests.plus(requestsOf(s).minus(requestsOf(before[i])))
	}
	return u, nil
}

func requestsOf(s *adminv1.Stats) requestCounts {
	r := s.GetRequests()
	return requestCounts{Create: r.GetCreate(), Read: r.GetRead(), List: r.GetList(), Delete: r.GetDelete()}
}

// objectSizes has the sizes of objects by key.
type objectSizes map[string]int64

// add notes the objects in directories of a bucket that were written since a moment.
func (o objectSizes) add(bucket fs.FS, since time.Time, prefixes ...string) error {
	visit := func(key string, entry fs.DirEntry, err error) error {
		var info fs.FileInfo
		if err == nil {
			info, err = entry.Info()
		}
		switch {
		case errors.Is(err, fs.ErrNotExist): // not written yet, or just deleted
		case err != nil:
			return fmt.Errorf("look at the bucket: %w", err)
		case !info.IsDir() && !info.ModTime().Before(since):
			o[key] = info.Size()
		}
		return nil
	}
	for _, prefix := range prefixes {
		if err := fs.WalkDir(bucket, strings.TrimSuffix(prefix, "/"), visit); err != nil {
			return err
		}
	}
	return nil
}

// sum adds up the objects whose keys contain a text.
func (o objectSizes) sum(text string) (w objectsWritten) {
	for key, size := range o {
		if strings.Contains(key, text) {
			w.Objects++
			w.Bytes += size
		}
	}
	return w
}

// measureCheckpoint measures the newest checkpoint, unless that is older than the logs. A node writes one when it stops.
func (r *metadataRun) measureCheckpoint() error {
	all := objectSizes{}
	if err := all.add(os.DirFS(r.cluster.Objects), r.began, checkpoint.Prefix, checkpoint.PartsPrefix); err != nil {
		return err
	}
	x := r.result
	newest := ""
	for key := range all {
		if id, isManifest := checkpoint.ParseKey(key); isManifest && id.Index >= x.RaftIndex {
			newest = max(newest, key)
		}
	}
	if newest != "" {
		w := all.sum(strings.TrimPrefix(newest, checkpoint.Prefix))
		x.CheckpointBytes = w.Bytes
		x.CheckpointObjects = w.Objects
		prices, _ := requestbudget.PricesOrS3("")
		cycles := requestbudget.HoursPerMonth / node.GCConfig{}.WithDefaults().Interval.Hours()
		x.CheckpointDollars = requestbudget.RoundDollars(prices.Requests(cycles*float64(w.Objects), 0, 0, 0))
	}
	r.report(x.checkpointField())
	return nil
}

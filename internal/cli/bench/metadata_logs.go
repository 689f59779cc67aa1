package bench

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/cli/devcluster"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
	"github.com/wpd-io/wpd/wal/logservice"
)

// A log's name and first entry follow from its number, so bench metadata keeps nothing for an idle log.
const (
	metadataTenants = 1000
	// metadataConnections each have metadataCalls creations in flight. Both stay below a node's default limits.
	metadataConnections = 3
	metadataCalls       = 256
	// metadataTries is how often a creation is tried. Each try goes on for minutes.
	metadataTries = 3
	// metadataPages pages of metadataPage logs are timed and checked. They cover all of 20,000 logs.
	metadataPages = 20
	metadataPage  = 1000
	// metadataRead is how many idle logs are read back.
	metadataRead = 1000
	// metadataSayEvery is the time between two lines about the progress of the creation.
	metadataSayEvery = 10 * time.Second
)

func metadataLog(i int) string {
	return fmt.Sprintf("%s/orders/%06d", metadataTenant(i%metadataTenants), i)
}

func metadataTenant(i int) string { return fmt.Sprintf("tenant-%03d", i) }

// firstEntry returns a log's first entry, and the stream that it begins.
func firstEntry(i int) ([]byte, *stream) {
	s := &stream{log: uint32(i)}
	p := payloads{pool: make([]byte, payloadHeaderBytes), size: payloadHeaderBytes}
	entry := p.next(s, 0)
	s.ack(s.seq, 1)
	return entry, s
}

// scattered returns up to n of the numbers below total, one from each of n equal ranges.
func scattered(n, total int, seed uint64) []int {
	random := rand.New(rand.NewPCG(seed, 0))
	picked := make([]int, min(n, total))
	for k := range picked {
		from, to := k*total/len(picked), (k+1)*total/len(picked)
		picked[k] = from + random.IntN(to-from)
	}
	return picked
}

// createWithEntry creates a log with its first entry.
func createWithEntry(ctx context.Context, c *wpd.Client, i int) error {
	entry, _ := firstEntry(i)
	a := wpd.Conditional{Entries: []wpd.Entry{{Data: entry}}, IfTail: 1, ID: fmt.Sprint(i), Create: &wpd.LogConfig{}}
	for try := 1; ; try++ {
		_, err := c.AppendIf(ctx, metadataLog(i), a)
		if err == nil {
			return nil
		}
		transient := errors.Is(err, wpd.ErrUncertain) || errors.Is(err, wpd.ErrUnavailable)
		if !transient || try == metadataTries {
			return fmt.Errorf("create log %s: %w", metadataLog(i), err)
		}
		if err := retry.Sleep(ctx, time.Second); err != nil {
			return err
		}
	}
}

// leader returns the node that leads.
func (r *metadataRun) leader(ctx context.Context) (*devcluster.Node, error) {
	nodes, err := r.cluster.Settled(ctx)
	if err != nil {
		return nil, err
	}
	leads := slices.IndexFunc(nodes, func(n *adminv1.Node) bool { return n.GetRole() == "leader" })
	i, err := r.cluster.Index(nodes[leads].GetNodeId())
	return r.cluster.Nodes[i], err
}

// dialLeader connects to the leader. Another node would ask it several times for each creation, so a run
// would be slower, and its times would depend on the election.
func (r *metadataRun) dialLeader(ctx context.Context) (*wpd.Client, error) {
	leader, err := r.leader(ctx)
	if err != nil {
		return nil, err
	}
	return wpd.Dial(ctx, leader.GRPC)
}

// createBulk creates logs as fast as it goes. The leader spreads them over the nodes.
func (r *metadataRun) createBulk(ctx context.Context) (err error) {
	clients := make([]*wpd.Client, metadataConnections)
	for i := range clients {
		if clients[i], err = r.dialLeader(ctx); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, clients[i].Close()) }()
	}
	r.say("creating %s logs", output.Count(r.logs))
	begin := time.Now()
	var next, created atomic.Int64
	g, ctx := errgroup.WithContext(ctx)
	for worker := range len(clients) * metadataCalls {
		g.Go(func() error {
			for {
				i := int(next.Add(1)) - 1
				if i >= r.bulk() {
					return nil
				}
				if err := createWithEntry(ctx, clients[worker%len(clients)], i); err != nil {
					return err
				}
				created.Add(1)
			}
		})
	}
	ended := make(chan error, 1)
	go func() { ended <- g.Wait() }()
	if err := r.sayCreated(&created, ended); err != nil {
		return fmt.Errorf("after %s logs: %w", output.Count(created.Load()), err)
	}
	took := time.Since(begin)
	r.result.MakeSeconds = output.Round(took.Seconds())
	r.result.MakeRate = output.Round(output.PerSecond(float64(r.bulk()), took))
	r.report(r.result.creationField())
	return nil
}

// sayCreated reports the recent rate until the creation has ended, so that one that slows down shows.
func (r *metadataRun) sayCreated(created *atomic.Int64, ended <-chan error) error {
	tick := time.NewTicker(metadataSayEvery)
	defer tick.Stop()
	var before int64
	for {
		select {
		case err := <-ended:
			return err
		case <-tick.C:
			n := created.Load()
			r.say("created %s, lately %.0f a second", output.Count(n), output.PerSecond(float64(n-before), metadataSayEvery))
			before = n
		}
	}
}

// timeCalls times creations and pages of the listing.
func (r *metadataRun) timeCalls(ctx context.Context) (err error) {
	c, err := r.dialLeader(ctx)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	if err := r.createSingles(ctx, c); err != nil {
		return err
	}
	return r.timePages(ctx, c)
}

// createSingles creates the remaining logs one at a time.
func (r *metadataRun) createSingles(ctx context.Context, c *wpd.Client) error {
	times := newStretch(1)
	for i := r.bulk(); i < r.logs; i++ {
		begin := time.Now()
		if err := createWithEntry(ctx, c, i); err != nil {
			return err
		}
		times.all = append(times.all, int64(time.Since(begin)))
	}
	w := times.waits()
	r.result.CreateP50 = w.P50
	r.result.CreateP99 = w.P99
	r.report(r.result.singlesField())
	return nil
}

// timePages lists pages that are spread over all names.
func (r *metadataRun) timePages(ctx context.Context, c *wpd.Client) error {
	var times []float64
	for page := range metadataPages {
		begin := time.Now()
		if _, err := listPage(ctx, c, page); err != nil {
			return err
		}
		times = append(times, msSince(begin))
	}
	r.result.PageP50 = output.Round(median(times))
	r.result.PageMax = most(times)
	r.report(r.result.pageField())
	return nil
}

func firstTenantOf(page int) int { return page * metadataTenants / metadataPages }

// listPage returns the names of one of the sampled pages. A node may answer with fewer logs than it was asked for.
func listPage(ctx context.Context, c *wpd.Client, page int) (names []string, err error) {
	after := ""
	if page > 0 {
		after = metadataTenant(firstTenantOf(page))
	}
	for len(names) < metadataPage {
		logs, err := c.Service().List(ctx, logservice.Listing{After: after, Limit: metadataPage - len(names), AllowStale: true})
		if err != nil {
			return nil, fmt.Errorf("list the logs after %q: %w", after, err)
		}
		if len(logs) == 0 {
			break
		}
		for _, l := range logs {
			names = append(names, l.Name)
			after = l.Name
		}
	}
	return names, nil
}

// checkPage compares a page of the listing with the logs that were created.
func checkPage(ctx context.Context, c *wpd.Client, page, logs int) error {
	got, err := listPage(ctx, c, page)
	if err != nil {
		return err
	}
	at := 0
	for tenant := firstTenantOf(page); tenant < metadataTenants; tenant++ {
		for i := tenant; i < logs && at < metadataPage; i += metadataTenants {
			switch want := metadataLog(i); {
			case at == len(got) || got[at] > want:
				return fmt.Errorf("the listing lacks log %s", want)
			case got[at] < want:
				return fmt.Errorf("the listing has log %s, which was not created", got[at])
			}
			at++
		}
	}
	if at < len(got) {
		return fmt.Errorf("the listing has log %s, which was not created", got[at])
	}
	return nil
}

// checkMetadataLogs checks pages of the listing, and reads the active logs and a sample of the others.
func checkMetadataLogs(ctx context.Context, c *wpd.Client, logs int, active map[int]*stream) error {
	for page := range metadataPages {
		if err := checkPage(ctx, c, page, logs); err != nil {
			return err
		}
	}
	sample := map[int]*stream{}
	for _, i := range scattered(metadataRead, logs, 2) {
		_, sample[i] = firstEntry(i)
	}
	maps.Copy(sample, active)
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(verifyAtOnce)
	for i, s := range sample {
		g.Go(func() error {
			log, err := c.Log(ctx, metadataLog(i))
			if err != nil {
				return err
			}
			return verifyStreams(ctx, []*wpd.Log{log}, []*stream{s})
		})
	}
	return g.Wait()
}

package sim

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/testcluster"
)

const (
	// quietBound is how long a probe may take, whatever the neighbours do. It allows for several requests in a row
	// from the slow end of the model of S3.
	quietBound = 3 * time.Second
	probePause = 500 * time.Millisecond

	// quietBytes is the size of the quiet tenant's entries and snapshot. It is more than a link with a wrong MTU carries.
	quietBytes = 12 << 10

	// sharedLog is the only log of the quiet tenant that neighbours use.
	sharedLog = "shared"
)

// probe is a small call that the quiet tenant makes over and over.
type probe struct {
	name        string
	needsBucket bool
	call        func(context.Context) error
}

// openProbes creates the quiet tenant's logs. All probes of the Go API share one client.
func (c *contention) openProbes(ctx context.Context) []probe {
	app := c.app
	archive := app.createLog("archive", c.entry, wpd.DurabilityBucket)
	content := make([]byte, quietBytes)
	out := app.openWriter(archive)
	lsn, err := out.Append(ctx, content)
	c.must("append to the archive", errors.Join(err, out.Close()))
	_, err = archive.SaveSnapshot(ctx, wpd.Through(lsn), bytes.NewReader(content), wpd.SnapshotOptions{})
	c.must("save a snapshot", err)
	c.shared = app.createLog(sharedLog, c.entry, wpd.DurabilityBucket)

	probes := []probe{
		c.appendProbe("journal", c.entry, wpd.DurabilityJournal),
		{"a cold read", true, func(ctx context.Context) error {
			_, err := archive.Get(ctx, lsn)
			return err
		}},
		{"the load of a snapshot", true, app.loadArchive},
		{"an append with a new Writer", true, func(ctx context.Context) error { return c.takeProducerSlots(ctx, 1) }},
		{"a new Kafka connection", false, func(ctx context.Context) error { return app.kafka(ctx, askVersions) }},
	}
	for _, i := range c.All() {
		probes = append(probes, c.appendProbe("quiet-"+name(i), i, wpd.DurabilityBucket))
	}
	for _, p := range probes {
		c.must(p.name, p.call(ctx))
	}
	return probes
}

// appendProbe appends to a log of node i, with a Writer that stays open.
func (c *contention) appendProbe(log string, i int, durability wpd.Durability) probe {
	out := c.app.openWriter(c.app.createLog(log, i, durability))
	var seq uint64
	call := func(ctx context.Context) error {
		seq++
		c.mu.Lock()
		nonce := c.nonces.Uint64()
		c.mu.Unlock()
		a := c.ledger.Intend(testcluster.Append{Nonce: nonce, Log: log, Producer: fmt.Sprint("probe-", seq), Seq: 1, Count: 1, Bytes: quietBytes})
		lsn, err := out.Append(ctx, a.Entry(c.seed, 0).Data())
		c.ledger.Settle(nonce, lsn, err)
		return err
	}
	return probe{"an append to log " + log, durability == wpd.DurabilityBucket, call}
}

func (t *tenant) loadArchive(ctx context.Context) error {
	stream, err := logv1.NewTransferServiceClient(t.conn).ReadSnapshot(t.authorize(ctx), &logv1.ReadSnapshotRequest{Log: "archive"})
	for err == nil {
		_, err = stream.Recv()
	}
	if err == io.EOF {
		return nil
	}
	return err
}

func askVersions(conn *kafkatest.Conn) error {
	_, err := conn.Do(&kmsg.ApiVersionsRequest{})
	return err
}

// repeat calls a probe until ctx ends, and fails the run if a call is late. It reports the first such call on the
// well cluster, and the first during the trouble.
func (c *contention) repeat(ctx context.Context, p probe) {
	for retry.Sleep(ctx, probePause) == nil {
		began := time.Now()
		due, troubled := c.deadline(began)
		if troubled && p.needsBucket && c.trouble.outage {
			return
		}
		limited, cancel := context.WithDeadline(ctx, due)
		err := untilSuccess(limited, p.call)
		cancel()
		if took := time.Since(began); took > quietBound/2 {
			c.logf("%s took %v", p.name, took)
		}
		switch {
		case err == nil:
			c.did(quietCalls, 1)
		case ctx.Err() != nil:
		case troubled:
			c.Errorf("%v into %s, %s has not succeeded for %v: %v", time.Since(c.troubleAt), c.trouble.name, p.name, time.Since(began), err)
			return
		default:
			c.Errorf("on a well cluster, %s has not succeeded for %v: %v", p.name, time.Since(began), err)
			_ = retry.Sleep(ctx, time.Until(c.troubleAt)) // the loop notices the end
		}
	}
}

// deadline returns when a probe that begins at some time must have succeeded, and whether it may meet the trouble.
func (c *contention) deadline(began time.Time) (due time.Time, troubled bool) {
	due = began.Add(quietBound)
	troubled = due.After(c.troubleAt)
	graceEnds := c.loadAt.Add(burstGrace)
	if troubled {
		due = due.Add(c.trouble.slack)
		graceEnds = c.troubleAt.Add(c.trouble.grace)
	}
	if graceEnds.After(due) {
		due = graceEnds
	}
	return due, troubled
}

// takeProducerSlots appends to the shared log with n Writers that are open together.
func (c *contention) takeProducerSlots(ctx context.Context, n int) error {
	var sent []*wpd.Pending
	for range n {
		out, err := c.shared.Writer(ctx)
		if err != nil {
			return err
		}
		defer c.closeLater(out)
		sent = append(sent, out.AppendAsync(ctx, wpd.Entry{Data: []byte("a visit")}))
	}
	for _, p := range sent {
		if _, err := p.Wait(ctx); err != nil {
			return err
		}
	}
	return nil
}

// checkQuietLogs compares the quiet tenant's logs with the ledger.
func (c *contention) checkQuietLogs(ctx context.Context) {
	var all []testcluster.Contents
	for _, name := range c.ledger.Logs() {
		log, err := c.app.Log(ctx, name)
		c.must("open log "+name, err)
		contents, err := testcluster.ReadBack(ctx, log, name, c.ledger)
		c.must("read back log "+name, err)
		all = append(all, contents)
	}
	if err := testcluster.Check(c.ledger, all, testcluster.Expect{AcknowledgedMin: len(all)}).Err(); err != nil {
		c.Errorf("%v", err)
	}
}

package chaos

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/wal/api"
)

// callerPatience is how long callers wait for an answer before they take it for
// none.
const callerPatience = 60 * time.Second

// callers use a node through the Go API and the raw gRPC client while its store is out.
// They have a log of their own.
type callers struct {
	client *wpd.Client
	log    *wpd.Log
	writer *wpd.Writer // with room for one entry

	wire     *client.Service
	producer api.Opened
	seq      uint64

	apiSaid, wireSaid error
	wireAfter         time.Duration
}

func (c *callers) open(ctx context.Context, addr string) (err error) {
	if c.client, err = wpd.Dial(ctx, addr); err != nil {
		return err
	}
	if c.log, err = c.client.Create(ctx, "callers", wpd.LogConfig{}); err != nil {
		return err
	}
	if c.writer, err = c.log.Writer(ctx, wpd.InFlight(1)); err != nil {
		return err
	}
	for i := range 3 {
		if _, err = c.writer.Append(ctx, fmt.Append(nil, i)); err != nil {
			return err
		}
	}
	if c.wire, err = client.Dial(ctx, client.Config{Addrs: []string{addr}}); err != nil {
		return err
	}
	c.producer, err = c.wire.OpenProducer(ctx, api.OpenRequest{Log: c.log.ID()})
	return err
}

func (c *callers) close() {
	_ = c.wire.Close() // the audit does not read its log
	_ = c.client.Close()
}

// ask checks what the callers get during the outage. With reads, cached entries must be
// readable; without it, reads must be refused. With refuses, appends must be refused too.
// alone means that no other client fills the node's buffer.
func (c *callers) ask(reads, refuses, alone bool) error {
	ctx, cancel := context.WithTimeout(context.Background(), callerPatience)
	defer cancel()
	n := 0
	var err error
	for e, rerr := range c.log.Read(ctx, wpd.Earliest, wpd.To(4)) {
		if err = rerr; err != nil {
			break
		}
		if n++; string(e.Data) != fmt.Sprint(n-1) {
			return fmt.Errorf("read %q as entry %d", e.Data, n)
		}
	}
	switch {
	case reads && (err != nil || n != 3):
		return fmt.Errorf("read %d entries that the cache has, want 3: %w", n, err)
	case !reads && (n != 0 || hinted(err) != nil):
		return fmt.Errorf("read %d entries without a cache: %w (%w)", n, err, hinted(err))
	case !refuses:
		return nil
	}
	if err := c.askAPI(ctx); err != nil {
		return err
	}
	batches := fragment.InFlightMax
	if alone {
		batches = 28 // of almost 1 MiB: the node has room for 24 MiB
	}
	return c.askWire(ctx, batches)
}

// askAPI appends by the Go API: one entry waits, the next has no room.
func (c *callers) askAPI(ctx context.Context) error {
	c.writer.AppendAsync(ctx, wpd.Entry{Data: []byte("waits")})
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	_, c.apiSaid = c.writer.Append(ctx, []byte("has no room"))
	if err := hinted(c.apiSaid); err != nil || !errors.Is(c.apiSaid, context.DeadlineExceeded) {
		return fmt.Errorf("an append without room: %w (%w)", c.apiSaid, err)
	}
	return nil
}

// askWire sends batches as any client may, until one is refused. Those before it were
// taken, and wait.
func (c *callers) askWire(ctx context.Context, batches int) error {
	began := time.Now()
	refused := make(chan error, batches)
	for range batches {
		c.seq++
		var b fragment.BatchBuilder
		if err := b.Add(nil, make([]byte, 1<<20-1<<10)); err != nil {
			return err
		}
		r := api.AppendRequest{Log: c.log.ID(), Batch: b.Finish(fragment.BatchMeta{
			Producer: c.producer.ID, ProducerEpoch: c.producer.Epoch, FirstSeq: c.seq, LowestSeq: 1,
		})}
		if err := c.wire.Append(ctx, r, func(_ api.Ack, err error) { refused <- err }); err != nil {
			return fmt.Errorf("hand a batch over: %w", err)
		}
	}
	select {
	case c.wireSaid = <-refused:
	case <-ctx.Done():
		return fmt.Errorf("no batch was refused within %v", callerPatience)
	}
	c.wireAfter = time.Since(began)
	if err := hinted(c.wireSaid); err != nil {
		return fmt.Errorf("a batch without room: %w (%w)", c.wireSaid, err)
	}
	return nil
}

// hinted says what is missing in the error of something that was not done, since the
// store is out.
func hinted(err error) error {
	busy, ok := errors.AsType[*wpd.BusyError](err)
	switch {
	case !errors.Is(err, wpd.ErrUnavailable) || errors.Is(err, wpd.ErrUncertain):
		return errors.New("want ErrUnavailable")
	case !ok || busy.RetryAfter <= 0:
		return errors.New("want a hint when to try again")
	}
	return nil
}

func (c *callers) told() string {
	return fmt.Sprintf("callers are told %q, and on the wire, after %v, %q", c.apiSaid, c.wireAfter.Round(time.Millisecond), c.wireSaid)
}

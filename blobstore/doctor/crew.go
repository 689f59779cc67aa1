package doctor

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync"
	"time"

	"github.com/wpd-io/wpd/blobstore"
)

// round tells each process to run one race per key, all at the same time. It is sent as one line of JSON, and so is the
// answer, which has the claims for each key.
type round struct {
	Name    string        `json:"name"` // of the process
	Keys    []string      `json:"keys"`
	Each    int           `json:"each"`  // creates of a key
	Bytes   int           `json:"bytes"` // of an object
	Timeout time.Duration `json:"timeout_ns"`
}

// run takes part in the races.
func (h round) run(ctx context.Context, raw blobstore.Raw) [][]blobstore.RaceClaim {
	ctx, cancel := context.WithTimeout(ctx, h.Timeout)
	defer cancel()
	create := func(ctx context.Context, key string, parts [][]byte) error {
		err := raw.Create(ctx, key, parts)
		if status, _, _ := blobstore.Told(err); status == http.StatusTooManyRequests {
			return blobstore.ErrTooFrequent
		}
		return err
	}
	claims := make([][]blobstore.RaceClaim, len(h.Keys))
	var wg sync.WaitGroup
	for i, key := range h.Keys {
		wg.Go(func() { claims[i] = blobstore.Race(ctx, create, key, h.Name, h.Each, h.Bytes) })
	}
	wg.Wait()
	return claims
}

// Crew is another process that takes part in the races. It runs [Serve].
type Crew struct {
	in  io.Writer
	out *bufio.Reader
}

// NewCrew makes a Crew from another process's input and output.
func NewCrew(in io.Writer, out io.Reader) *Crew { return &Crew{in, bufio.NewReader(out)} }

// race runs a round in the process. It has no timeout: the code that started the process must end it, and thereby its
// output, when its context ends.
func (c *Crew) race(h round) ([][]blobstore.RaceClaim, error) {
	if err := json.NewEncoder(c.in).Encode(h); err != nil {
		return nil, fmt.Errorf("another process of the race: %w", err)
	}
	line, err := c.out.ReadBytes('\n')
	if err != nil {
		return nil, fmt.Errorf("another process of the race has ended: %w", err)
	}
	var claims [][]blobstore.RaceClaim
	if err := json.Unmarshal(line, &claims); err != nil {
		return nil, fmt.Errorf("another process of the race says %.200q: %w", line, err)
	}
	if len(claims) != len(h.Keys) {
		return nil, fmt.Errorf("another process of the race reports %d races instead of %d", len(claims), len(h.Keys))
	}
	return claims, nil
}

// Serve runs in a Crew's process. It takes part in the races that are requested on in, and answers on out, until in
// ends. Neither that nor the end of ctx is an error. The end of ctx stops a race, and Serve then returns at the next
// line or the end of in.
func Serve(ctx context.Context, bucket *blobstore.Bucket, in io.Reader, out io.Writer) error {
	lines := json.NewDecoder(in)
	answers := json.NewEncoder(out)
	for {
		var h round
		switch err := lines.Decode(&h); {
		case errors.Is(err, io.EOF), ctx.Err() != nil:
			return nil
		case err != nil:
			return fmt.Errorf("what to race for: %w", err)
		}
		if err := answers.Encode(h.run(ctx, bucket.Raw())); err != nil {
			return fmt.Errorf("announce a race: %w", err)
		}
	}
}

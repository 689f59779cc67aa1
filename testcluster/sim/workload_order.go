package sim

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
)

const valuesBehindBatches = "values of a named producer behind more batches than fit in flight" // a key of Result.Space

// orderedCalls is a log's only writer. It pipelines batches with IfTail, and appends a large value without waiting for them.
// A Writer keeps the order of its calls, so every condition must hold.
var orderedCalls = workload{
	name: "ordered-calls", rounds: 8, shows: []string{valuesBehindBatches, siteTakeovers},
	withClient: func(w *world, client *wpd.Client) round { return (&pipeliner{w: w, client: client}).round },
}

type pipeliner struct {
	w      *world
	client *wpd.Client
	terms  terms
}

func (p *pipeliner) round(ctx context.Context, rnd *rand.Rand) error {
	log, err := p.client.CreateOrOpen(ctx, "pipelined", wpd.LogConfig{EntryBytesMax: valueEntryBytes})
	if err != nil {
		return err
	}
	producer := drawProducer(rnd)
	out, err := p.terms.open(ctx, log, wpd.ProducerID(producer))
	if err != nil {
		return err
	}
	defer p.w.closeLater(out)
	first, err := log.Tail(ctx, wpd.Linearizable())
	if err != nil {
		return err
	}

	batches := oneOf(rnd, 1, 1, 2*fragment.InFlightDeepMax) + rnd.IntN(fragment.InFlightMax/4)
	next := first
	for range batches {
		out.AppendBatchAsync(ctx, []wpd.Entry{{Data: []byte("batch")}}, wpd.IfTail(next))
		next++
	}
	var options []wpd.AppendOption
	if rnd.IntN(2) == 0 {
		options = append(options, wpd.IfTail(next))
	}
	data := largeValue(rnd)
	lsn, err := out.AppendValue(ctx, bytes.NewReader(data), nil, options...)
	err = errors.Join(err, out.Flush(ctx))
	if producer != "" && batches > fragment.InFlightDeepMax {
		p.w.did(valuesBehindBatches, 1)
	}
	if errs.Has[*wpd.TailError](err) {
		p.w.Errorf("the only writer has sent %d batches from LSN %d on and then a value, and got: %v", batches, first, err)
		return nil
	}
	if err != nil {
		return err
	}
	stored, err := readValue(ctx, log, lsn)
	if err == nil && (lsn < next || !bytes.Equal(stored, data)) {
		err = fmt.Errorf("the value at LSN %d has changed, or lies among the batches before LSN %d", lsn, next)
	}
	return err
}

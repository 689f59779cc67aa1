//go:build unix

package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"

	"github.com/wpd-io/wpd"
)

// This file has the Go driver's operations that append.

func (c *goCall) openWriter() (fields, error) {
	options := []wpd.WriterOption{wpd.ProducerID(c.Producer), wpd.InFlight(c.MaxBufferBytes)}
	if c.Term != nil {
		options = append(options, wpd.ExclusiveAt64(*c.Term))
	}
	if isTrue(c.StopOnError) {
		options = append(options, wpd.StopOnError())
	}
	if isFalse(c.StopOnError) {
		options = append(options, wpd.ContinueOnError())
	}
	var err error
	if c.writer, err = c.log.Writer(c.ctx, options...); err != nil {
		return nil, err
	}
	c.keep()
	return fields{"stored": decimal(c.writer.Stored())}, nil
}

// append on a log opens a Writer for the request, which is Go's short way.
func (c *goCall) append() (fields, error) {
	results := make([]result, len(c.Entries))
	writer := c.writer
	if writer == nil {
		var err error
		if writer, err = c.log.Writer(c.ctx); err != nil {
			for i := range results {
				results[i].Error = describeGoError(err)
			}
			return fields{"results": results}, nil
		}
		defer writer.Close() //nolint:errcheck // the results have each error
	}
	var appends []*wpd.Pending
	for _, e := range c.entries() {
		appends = append(appends, writer.AppendAsync(c.ctx, e))
	}
	if isFalse(c.Wait) {
		return nil, nil
	}
	for i, pending := range appends {
		lsn, err := pending.Wait(c.ctx)
		results[i].LSN = lsn
		if err != nil {
			results[i].Error = describeGoError(err)
		}
	}
	return fields{"results": results}, nil
}

// flood waits for room without a timeout, as the libraries do. An entry that gave up would leave a gap.
func (c *goCall) flood() (fields, error) {
	ctx := context.WithoutCancel(c.ctx)
	for i := range c.Count {
		c.writer.AppendAsync(ctx, wpd.Entry{Data: []byte(padded(decimal(i), c.Size))}) // Flush reports a failure
	}
	return nil, c.writer.Flush(ctx)
}

func (c *goCall) ended() (fields, error) {
	if c.worker != nil {
		<-c.worker.ended
		return nil, c.worker.err
	}
	<-c.writer.Done()
	return nil, c.writer.Err()
}

func (c *goCall) appendValue() (fields, error) {
	if c.Writer != "" {
		lsn, err := c.driver.objects[c.Writer].writer.AppendValue(c.ctx, c.source(), c.Headers)
		return fields{"lsn": decimal(lsn)}, err
	}
	writer, err := c.log.Writer(c.ctx)
	if err != nil {
		return nil, err
	}
	lsn, err := writer.AppendValue(c.ctx, c.source(), c.Headers)
	return fields{"lsn": decimal(lsn)}, errors.Join(err, writer.Close())
}

func (c *goCall) appendIf() (fields, error) {
	name := c.Name
	conditional := wpd.Conditional{Entries: c.entries(), IfTail: c.ExpectedTail, ID: cmp.Or(c.ID, rand.Text())}
	if c.log != nil {
		name = c.log.Name()
		conditional.IfLog = c.log.ID()
	}
	if c.Create != nil {
		var given settings
		if string(c.Create) != "true" {
			if err := json.Unmarshal(c.Create, &given); err != nil {
				return nil, err
			}
		}
		conditional.Create = &wpd.LogConfig{}
		given.apply(conditional.Create)
	}
	ack, err := c.client.AppendIf(c.ctx, name, conditional)
	return fields{"fromLsn": decimal(ack.From), "toLsn": decimal(ack.To)}, err
}

func (c *goCall) appendAtomic() (fields, error) {
	atomic := wpd.Atomic{ID: c.ID, Sequence: c.Sequence}
	for _, part := range c.Parts {
		log := c.driver.objects[part.Log].log
		atomic.Parts = append(atomic.Parts, wpd.Part{Log: log, Entries: goEntries(part.Entries), IfTail: part.IfTail})
	}
	acks, err := c.client.AppendAtomic(c.ctx, atomic)
	var results []result
	for _, ack := range acks {
		results = append(results, result{FromLSN: ack.From, ToLSN: ack.To})
	}
	return fields{"results": results}, err
}

//go:build unix

package main

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"time"

	"github.com/wpd-io/wpd"
)

// This file has the Go driver's operations that read. They wait without a timeout, as the libraries' followers do.

type goReader struct {
	*wpd.Reader
	cursor        *wpd.CursorReader // nil without a cursor
	taken         int
	caughtUpAfter []int
}

type goPrefixReader struct {
	*wpd.PrefixReader
	unread   []entry // of the last page
	pageEnd  string
	position string // of the last page that has no unread entries
}

func (c *goCall) read() (fields, error) {
	start, err := c.start()
	if err != nil {
		return nil, err
	}
	r := &goReader{}
	options := c.readOptions()
	if c.OnCaughtUp {
		options = append(options, wpd.OnCaughtUp(func(wpd.LSN) { r.caughtUpAfter = append(r.caughtUpAfter, r.taken) }))
	}
	if c.Cursor == "" {
		r.Reader, err = c.log.Reader(c.ctx, start, options...)
	} else {
		r.cursor, err = c.log.CursorReader(c.ctx, c.Cursor, start, options...)
	}
	if err != nil {
		return nil, err
	}
	if r.cursor != nil {
		r.Reader = r.cursor.Reader
	}
	c.reader = r
	c.keep()
	return nil, nil
}

func (r *goRequest) readOptions() []wpd.ReadOption {
	options := []wpd.ReadOption{wpd.LargeValues(), wpd.To(r.To), wpd.Limit(r.Limit), wpd.Where(r.Where)}
	if r.UntilMs != nil {
		options = append(options, wpd.Until(time.UnixMilli(*r.UntilMs)))
	}
	if r.Backward {
		options = append(options, wpd.Backward())
	}
	if r.Follow {
		options = append(options, wpd.Follow())
	}
	if isTrue(r.Linearizable) {
		options = append(options, wpd.Linearizable())
	}
	if isFalse(r.Linearizable) {
		options = append(options, wpd.AllowStale())
	}
	if isFalse(r.Strict) {
		options = append(options, wpd.AllowIncomplete())
	}
	return options
}

func (c *goCall) next() (fields, error) {
	take := c.takeEntry
	if c.prefix != nil {
		take = c.takePrefixEntry
	}
	var entries []entry
	var err error
	for len(entries) < c.Count && err == nil {
		var e entry
		if e, err = take(); err == nil {
			entries = append(entries, e)
		}
	}

	answer := fields{"entries": entries}
	if r := c.reader; r != nil {
		place := position{LogID: c.log.ID(), NextLSN: r.Position()}
		answer["position"] = goPosition{position: place, TombstonesFrom: r.TombstonesFrom(), Origin: r.Origin()}
		answer["caughtUpAfter"] = r.caughtUpAfter
	} else {
		answer["position"] = c.prefix.position
	}
	if errors.Is(err, io.EOF) {
		answer["done"] = true
		return answer, nil
	}
	return answer, err
}

func (c *goCall) takeEntry() (entry, error) {
	e, err := c.reader.Next(context.Background())
	if err != nil {
		return entry{}, err
	}
	c.reader.taken++
	return describeEntry(c.log, e)
}

// describeEntry converts to the protocol's form. It reads a large value from the log.
func describeEntry(log *wpd.Log, e wpd.Entry) (entry, error) {
	described := entry{LSN: e.LSN, TimeMs: float64(e.Time.UnixMilli()), Data: e.Data, Tombstone: e.IsTombstone()}
	headers := e.Headers
	if key, ok := e.Key(); ok {
		described.Key = append([]byte{}, key...)
		headers = headers[1:] // the cases put it first
	}
	for _, h := range headers {
		described.Headers = append(described.Headers, header(h.Key, string(h.Value)))
	}
	if _, large := e.LargeValue(); !large {
		return described, nil
	}
	value, err := log.OpenValue(context.Background(), e.LSN)
	if err != nil {
		return entry{}, err
	}
	described.Data, err = io.ReadAll(value)
	return described, errors.Join(err, value.Close())
}

func (c *goCall) readPrefix() (fields, error) {
	options := wpd.PrefixOptions{From: c.From, Follow: c.Follow, AllowIncomplete: isFalse(c.Strict)}
	if c.Position != nil {
		if err := json.Unmarshal(c.Position, &options.From); err != nil {
			return nil, err
		}
	}
	reader, err := c.client.ReadPrefix(c.ctx, c.Prefix, options)
	if err != nil {
		return nil, err
	}
	c.prefix = &goPrefixReader{PrefixReader: reader, position: reader.Position()}
	c.keep()
	return nil, nil
}

func (c *goCall) takePrefixEntry() (entry, error) {
	r := c.prefix
	for len(r.unread) == 0 {
		page, entries, err := c.takePage()
		if err != nil {
			return entry{}, err
		}
		r.unread = entries
		r.pageEnd = page.Position
		if len(entries) == 0 {
			r.position = r.pageEnd
		}
	}
	e := r.unread[0]
	r.unread = r.unread[1:]
	if len(r.unread) == 0 {
		r.position = r.pageEnd
	}
	return e, nil
}

func (c *goCall) takePage() (wpd.PrefixPage, []entry, error) {
	page, err := c.prefix.Next(context.Background())
	if err != nil {
		return page, nil, err
	}
	entries := make([]entry, len(page.Entries))
	for i, e := range page.Entries {
		var log *wpd.Log
		if _, large := e.LargeValue(); large {
			if log, err = c.client.Log(c.ctx, e.Log); err != nil {
				return page, nil, err
			}
		}
		if entries[i], err = describeEntry(log, e.Entry); err != nil {
			return page, nil, err
		}
		entries[i].Log = e.Log
		entries[i].LogID = e.LogID
	}
	return page, entries, nil
}

func (c *goCall) nextPage() (fields, error) {
	page, entries, err := c.takePage()
	if errors.Is(err, io.EOF) {
		return fields{"done": true}, nil
	}
	if err != nil {
		return nil, err
	}
	var deleted, trimmed []missed
	for _, log := range page.DeletedLogs {
		deleted = append(deleted, missed{Log: log.Name, LogID: log.Log})
	}
	for _, trim := range page.Trimmed {
		trimmed = append(trimmed, missed{Log: trim.Name, LogID: trim.Log, ToLSN: trim.To})
	}
	return fields{
		"entries":       entries,
		"position":      page.Position,
		"caughtUp":      page.CaughtUp,
		"deletedLogs":   deleted,
		"trimmed":       trimmed,
		"mayHaveMissed": page.MayHaveMissed,
		"mayRepeat":     page.MayRepeat,
	}, nil
}

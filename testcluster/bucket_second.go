package testcluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/security/keys"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/testcluster/decoder"
)

// ReadSecond is ReadBucket by a decoder that shares no code with wpd's: package decoder.
func ReadSecond(ctx context.Context, store segment.Store, names []string, l *Ledger) ([]Contents, error) {
	logs, err := readSecond(ctx, store, l.Keys)
	if err != nil {
		return nil, fmt.Errorf("read the bucket by the second decoder: %w", err)
	}
	last := make(map[string]*decoder.Log) // of several of one name, that which was made last: the others are deleted
	for _, log := range logs {
		last[log.Name] = log
	}
	var all []Contents
	for _, name := range names {
		c := Contents{Log: name, First: 1, Tail: 1}
		if log := last[name]; log != nil {
			if c, err = secondContents(name, log, l); err != nil {
				return nil, err
			}
		}
		all = append(all, c)
	}
	return all, nil
}

// readSecond reads all logs, again and again until the collector has not overtaken it.
func readSecond(ctx context.Context, store segment.Store, secrets keys.Store) ([]*decoder.Log, error) {
	for {
		checkpoints, err := listKeys(ctx, store, "", "checkpoints/")
		if err != nil {
			return nil, err
		}
		keys, err := listKeys(ctx, store, "", "index/", "chains/") // an index comes after what it speaks of
		if err != nil {
			return nil, err
		}
		var keyErr error
		logs, readErr := decoder.ReadWithKeys(append(keys, checkpoints...), func(key string) ([]byte, error) {
			b, _, err := store.ReadRange(ctx, key, 0, fragment.ObjectBytesMax+1)
			return b, err
		}, secondKeys(ctx, secrets, &keyErr))
		newer, err := listKeys(ctx, store, slices.Max(append(checkpoints, "")), "checkpoints/")
		if err != nil {
			return nil, err
		}
		if len(newer) < 2 {
			return logs, errors.Join(readErr, keyErr)
		}
	}
}

func listKeys(ctx context.Context, store segment.Store, after string, prefixes ...string) (keys []string, err error) {
	for _, prefix := range prefixes {
		for key, err := range store.List(ctx, prefix, after) {
			if err != nil {
				return nil, fmt.Errorf("list the bucket: %w", err)
			}
			keys = append(keys, key)
		}
	}
	return keys, nil
}

// CheckBucket reads logs back from the bucket alone, once by [ReadBucket] and once by
// [ReadSecond], and each time holds them against the ledger as by [Check].
func CheckBucket(ctx context.Context, store segment.Store, names []string, l *Ledger, expect Expect) error {
	all, err := ReadBucket(ctx, store, names, l)
	if err != nil {
		return err
	}
	if err := Check(l, all, expect).Err(); err != nil {
		return fmt.Errorf("from the bucket alone: %w", err)
	}
	if all, err = ReadSecond(ctx, store, names, l); err != nil {
		return err
	}
	if err := Check(l, all, expect).Err(); err != nil {
		return fmt.Errorf("from the bucket alone, by the second decoder: %w", err)
	}
	return nil
}

func secondContents(name string, log *decoder.Log, l *Ledger) (Contents, error) {
	c := Contents{Log: name, First: wpd.LSN(log.First), Tail: wpd.LSN(log.Next)}
	for _, r := range log.Lost {
		c.Lost = append(c.Lost, Range{wpd.LSN(r.From), wpd.LSN(r.To)})
	}
	for _, x := range log.Entries {
		if x.Encrypted {
			return c, fmt.Errorf("read %s by the second decoder: there is no key for LSN %d", name, x.LSN)
		}
		e := wpd.Entry{LSN: wpd.LSN(x.LSN), Time: time.UnixMicro(x.Time), Data: x.Data}
		for _, h := range x.Headers {
			e.Headers = append(e.Headers, wpd.Header{Key: h.Key, Value: h.Value})
		}
		if err := l.Saw(name, e); err != nil {
			return c, fmt.Errorf("read %s by the second decoder: %w", name, err)
		}
		c.Entries = append(c.Entries, e)
	}
	return c, nil
}

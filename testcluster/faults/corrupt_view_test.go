package faults

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/testcluster/decoder"
	"github.com/wpd-io/wpd/wal/offline"
)

// contents is what one view reads of a log.
type contents struct {
	about   string // what is said of the log
	entries map[uint64]string
	lost    []decoder.Range // said to be lost
}

func (c *contents) add(lsn uint64, at time.Time, headers []wpd.Header, data []byte) {
	c.entries[lsn] = fmt.Sprintf("%d %q %q", at.UnixMicro(), headers, data)
}

func (c contents) isLost(lsn uint64) bool {
	for _, r := range c.lost {
		if r.From <= lsn && lsn < r.To {
			return true
		}
	}
	return false
}

// A view is a way to read all logs of a world. An error says that it has found
// damage.
type view func(ctx context.Context, w world) (map[string]contents, error)

// byNode starts the node and reads through it; then a log must take an entry
// where the last one was.
func byNode(ctx context.Context, w world) (all map[string]contents, err error) {
	ctx, cancel := context.WithTimeoutCause(ctx, 10*time.Minute, errHangs)
	defer cancel()
	p, err := w.life(1000).Start(ctx)
	if err != nil {
		return nil, cmpCause(ctx, err)
	}
	defer func() { err = errors.Join(err, p.Stop()) }()
	all = make(map[string]contents)
	for info, err := range p.Client().Logs(ctx, "") {
		if err != nil {
			return nil, err
		}
		c := contents{entries: make(map[uint64]string)}
		c.about = fmt.Sprint(info.ID, info.Config, info.ConfigVersion, info.Generation, info.Created.UnixMicro(), info.First, info.Tail)
		log, err := p.Client().Log(ctx, info.Name)
		if err != nil {
			return nil, err
		}
		for e, err := range log.Read(ctx, wpd.Earliest, wpd.Linearizable()) {
			if loss, ok := errors.AsType[*wpd.DataLossError](err); ok {
				c.lost = append(c.lost, decoder.Range{From: uint64(loss.From), To: uint64(loss.To)})
			} else if err != nil {
				return nil, cmpCause(ctx, err)
			} else {
				c.add(uint64(e.LSN), e.Time, e.Headers, e.Data)
			}
		}
		if err := appendNext(ctx, log, info.Tail); err != nil {
			return nil, cmpCause(ctx, err)
		}
		all[info.Name] = c
	}
	return all, nil
}

func appendNext(ctx context.Context, log *wpd.Log, tail wpd.LSN) error {
	w, err := log.Writer(ctx)
	if err != nil {
		return err
	}
	at, err := w.Append(ctx, []byte("next"))
	if err == nil && at != tail {
		err = fmt.Errorf("%w: log %s is at %d, and an entry gets %d", errAccepted, log.Name(), tail, at)
	}
	return errors.Join(err, w.Close())
}

var (
	errAccepted = errors.New("accepted")
	errHangs    = fmt.Errorf("%w: it hangs, and does not say why", errAccepted)
)

// cmpCause tells a call that was waited for in vain from one that says what is wrong.
func cmpCause(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return fmt.Errorf("%w: %w", context.Cause(ctx), err)
	}
	return err
}

// byBucket reads the bucket alone.
func byBucket(ctx context.Context, w world) (map[string]contents, error) {
	b, err := offline.Open(ctx, w.bucket(), offline.Options{})
	if err != nil {
		return nil, err
	}
	all := make(map[string]contents)
	for _, log := range b.Logs() {
		c := contents{about: fmt.Sprint(log.ID, log.First, log.End), entries: make(map[uint64]string)}
		for e, err := range b.Read(ctx, log, offline.ReadOptions{}) {
			if loss, ok := errors.AsType[*wpd.DataLossError](err); ok {
				c.lost = append(c.lost, decoder.Range{From: uint64(loss.From), To: uint64(loss.To)})
			} else if err != nil {
				return nil, err
			} else {
				c.add(uint64(e.LSN), e.Time, e.Headers, e.Data)
			}
		}
		all[log.Name] = c
	}
	return all, nil
}

// bySecond reads the bucket alone, by the second decoder.
func bySecond(_ context.Context, w world) (map[string]contents, error) {
	logs, err := decoder.Read(w.mem.Keys(""), func(key string) ([]byte, error) {
		body, _ := w.mem.Object(key)
		return body, nil
	})
	if err != nil {
		return nil, err
	}
	all := make(map[string]contents)
	for _, log := range logs {
		c := contents{about: fmt.Sprint(log.ID, log.First, log.Next), entries: make(map[uint64]string), lost: log.Lost}
		for _, e := range log.Entries {
			var headers []wpd.Header
			for _, h := range e.Headers {
				headers = append(headers, wpd.Header{Key: h.Key, Value: h.Value})
			}
			c.add(e.LSN, time.UnixMicro(e.Time), headers, e.Data)
		}
		all[log.Name] = c
	}
	return all, nil
}

// decoded says whether anything takes bytes for an object, or for saved metadata.
func decoded(body []byte) error {
	if _, err := fragment.Decode(body); err == nil {
		return fmt.Errorf("%w by package fragment", errAccepted)
	}
	if _, err := decoder.Decode(body); err == nil {
		return fmt.Errorf("%w by the second decoder", errAccepted)
	}
	if _, err := fsm.Restore(bytes.NewReader(body), nil); err == nil {
		return fmt.Errorf("%w by package fsm", errAccepted)
	}
	return nil
}

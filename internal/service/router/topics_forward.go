package router

import (
	"context"
	"errors"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/topics"
)

var _ topics.Forwarder = (*Topics)(nil)

// AppendAtWriter implements topics.Forwarder.
func (t *Topics) AppendAtWriter(ctx context.Context, s topics.Sent, decode func() (topics.Batch, error)) (fragment.LSN, error) {
	var from fragment.LSN
	var uncertain error // of an attempt that may have stored the batch
	err := t.router.atWriter(ctx, s.Log, true, func(ctx context.Context, at writer) (err error) {
		if remote, ok := at.(*client.Service); ok {
			from, err = remote.AppendRecords(ctx, s.Topic, s.Log, s.Bytes)
		} else {
			from, err = t.appendHere(ctx, decode)
		}
		if errors.Is(err, api.ErrUncertain) {
			uncertain = err
		}
		return err
	})
	if err != nil && uncertain != nil {
		return 0, uncertain
	}
	return from, err
}

func (t *Topics) appendHere(ctx context.Context, decode func() (topics.Batch, error)) (fragment.LSN, error) {
	b, err := decode()
	if err != nil {
		return 0, err
	}
	var from fragment.LSN
	done := make(chan error, 1)
	t.Append(ctx, b, func(ack api.Ack, err error) {
		from = ack.From
		done <- err
	})
	select {
	case err := <-done:
		return from, err
	case <-ctx.Done():
		return 0, fmt.Errorf("%w: the batch was not acknowledged: %v", api.ErrUncertain, ctx.Err())
	}
}

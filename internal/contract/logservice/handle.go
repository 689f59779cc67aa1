package logservice

import (
	"context"

	"github.com/wpd-io/wpd/fragment"
)

// Handle lets this module's code reach the Service behind an importable type, without an export that would have to
// stay for ever. The type embeds a Handle under an unexported name, and so becomes a Holder.
type Handle struct{ calls Service }

// NewHandle returns the Handle of a Service.
func NewHandle(s Service) Handle { return Handle{s} }

func (h Handle) held() Service { return h.calls }

// Holder is a *wpd.Client, a *wpd.Log or a *client.Service.
type Holder interface{ held() Service }

// Of returns the Service of a Holder. It does not check whether a wpd.Client is closed.
func Of(h Holder) Service { return h.held() }

// LogHolder is a *wpd.Log.
type LogHolder interface {
	Holder
	ID() fragment.LogID
}

// TrimAndKeep trims a log with [Trim.Keep].
func TrimAndKeep(ctx context.Context, log LogHolder, before fragment.LSN) error {
	return Of(log).TrimLog(ctx, Trim{Log: log.ID(), Before: before, Keep: true})
}

// TransfersHandle is a Handle for the Transfers of a *wpd.Client.
type TransfersHandle struct {
	open func(inFlightBytes int) Transfers
}

// NewTransfersHandle returns the handle for which TransfersOf calls open.
func NewTransfersHandle(open func(inFlightBytes int) Transfers) TransfersHandle {
	return TransfersHandle{open}
}

func (h TransfersHandle) heldTransfers(inFlightBytes int) Transfers { return h.open(inFlightBytes) }

// TransfersOf returns Transfers on the service of a *wpd.Client. All their uploads together have at most inFlightBytes
// without an acknowledgement. They ignore Transfer.Incarnation and Transfer.Client.
func TransfersOf(client interface{ heldTransfers(int) Transfers }, inFlightBytes int) Transfers {
	return client.heldTransfers(inFlightBytes)
}

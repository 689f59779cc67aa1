package api

import (
	"context"

	"github.com/wpd-io/wpd/fragment"
)

// Writers is an optional part of a Service: closing producers and releasing exclusive logs.
type Writers interface {
	// CloseProducer gives an anonymous producer back, at its present epoch. It then
	// no longer counts against the log's limit, and another writer may get it. The caller
	// must have a final answer to each of its batches, and must send no more.
	CloseProducer(ctx context.Context, log fragment.LogID, id fragment.ProducerID, epoch fragment.ProducerEpoch) error
	// ReleaseExclusive fences the log's exclusive writer and admits ordinary writers
	// again. It does nothing to a log that is not exclusive. Errors: ErrDeleted.
	ReleaseExclusive(ctx context.Context, log fragment.LogID) error
}

// ProducerDeleter is an optional part of a Service.
type ProducerDeleter interface {
	// DeleteProducer removes a named producer, and returns once that is durable. Its later batches get
	// ErrUnknownProducer, and so do retries of stored ones. Opening the name again makes a new producer.
	// Errors: ErrNotFound, ErrInvalid, ErrDeleted, ErrUnavailable, ErrUncertain.
	DeleteProducer(ctx context.Context, log fragment.LogID, name string) error
}

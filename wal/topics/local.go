package topics

import (
	"context"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

// Local is the part of Service that one node's logs provide to the router. Methods without a
// comment are those of Service.
type Local interface {
	Forker
	DefaultsAdmin

	Create(ctx context.Context, name string, partitions int, c Config, checkOnly bool) (*Topic, error)
	Grow(ctx context.Context, name string, partitions int, checkOnly bool) (*Topic, error)
	Configure(ctx context.Context, name string, change func(*Config) error, checkOnly bool) (*Topic, error)
	Describe(ctx context.Context, name string) (*Topic, error)
	Find(ctx context.Context, name string) (*Topic, error)
	FindID(ctx context.Context, id ID) (*Topic, error)
	Walk(ctx context.Context, l Listing, yield func(*Topic) bool) error
	Producers(ctx context.Context, log fragment.LogID) ([]*fragment.KafkaProducer, error)
	Watch() Watcher

	// Drop deletes a topic. It returns the partitions that other nodes write. Those nodes may
	// acknowledge appends until they hear of it.
	Drop(ctx context.Context, name string) (map[fragment.LogID]*api.ElsewhereError, error)
	// Layout counts the nodes with the sick identities as down, unless they write one of the logs.
	Layout(sick []string, logs []fragment.LogID) Layout
	// Settings returns the Config.Settings of a log's topic, as this node knows them.
	Settings(log fragment.LogID) (map[string]string, error)
	// Advertise begins to make this node a broker at an address, and with named listeners as in Broker.Listeners.
	// Either argument may be empty.
	Advertise(address, named string)
	// Advertised returns an error between Advertise and its success.
	Advertised() error
	// MayAttach reports whether this node takes logs that have no writer.
	MayAttach() bool
	// Append may wait for the log. After an error nothing was stored, and done is not called.
	// resumes says whether the batch is its producer's oldest, if the log does not know that producer.
	Append(ctx context.Context, b Batch, resumes func() bool, done func(api.Ack, error)) error
	// AppendNow is Append, but does nothing and returns false if it would wait for the log.
	AppendNow(ctx context.Context, b Batch, resumes func() bool, done func(api.Ack, error)) (bool, error)
}

// Forker makes the fork of a topic.
type Forker interface {
	// MarkersEnd waits until a log is in the bucket up to a tail that it has had. It returns an LSN from which on
	// there is no marker up to that tail; 0 if the log has had no transaction.
	MarkersEnd(ctx context.Context, log fragment.LogID, tail fragment.LSN) (fragment.LSN, error)
	// Fork creates a topic whose partitions share the source's entries before the given LSNs. If the source was
	// configured, cleaned or trimmed meanwhile, the error is api.ErrUnavailable. Further errors: those of Create.
	Fork(ctx context.Context, source *Topic, name string, at []fragment.LSN) (*Topic, error)
}

// ForksAtOnce bounds the partitions that the fork of a topic works on at a time.
const ForksAtOnce = 64

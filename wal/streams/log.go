package streams

import (
	"context"
	"errors"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

// ErrGone means that a log was deleted and forks of it remain. The protocol reserves its name.
var ErrGone = errors.New("the stream was deleted, and forks of it remain")

// Log is what the metadata say of a log.
type Log struct {
	ID            fragment.LogID
	Created       fragment.Micros
	First         fragment.LSN
	EntryBytesMax int
	Attributes
	Origin     *fragment.Fork // nil: it is no fork
	Encrypted  bool
	Partitions int          // of its topic
	Restoring  bool         // its restore has not finished
	Compacted  bool         // by key: it has a cleaned part, or may get one
	CleanedTo  fragment.LSN // the end of that part; 0: none

	Cluster     fragment.ClusterID
	Incarnation uint64 // its id; see positions.History
	Level       uint64 // the cluster's feature level
	// HistoryAt is that of logservice.Node. nil: positions have no marks.
	HistoryAt func(fragment.LogID, fragment.LSN) api.HistoryMark
}

// Creation describes a new log.
type Creation struct {
	Name string
	Attributes
	// Source is the log to fork before Start, whose settings the new log gets; 0: none.
	Source        fragment.LogID
	EntryBytesMax uint32 // of a log that is no fork
	Encrypt       bool
}

// Local is one node's logs. Its Do answers only for logs that no other node writes.
type Local interface {
	Writer
	Create(ctx context.Context, c Creation) (fragment.LogID, error)
	// CreateAttached creates a log whose first append follows at once.
	CreateAttached(ctx context.Context, name string, c api.LogConfig) (fragment.LogID, error)
	// Digest returns what Attributes.Content is if the log was created with that digest.
	Digest(ctx context.Context, log fragment.LogID, digest string) (string, error)
}

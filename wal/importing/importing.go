// Package importing fills a new log with entries that keep their LSNs and append times. A restore from a backup
// and a mirror of another cluster are built on it. The package does not depend on the engine.
//
// A log is created as importing, with a first LSN. It then takes batches only from its one importer. Each batch
// names the LSNs that it covers and must begin at the tail. So a retry is harmless, and the tail is where to resume.
// Promotion makes the log ordinary, for good.
//
// Meanwhile the log is read, trimmed, held, cleaned, forked and deleted like any other. Retention counts from the
// entries' own times, so it trims old ones as they arrive unless a hold keeps them. None of that moves the tail.
// Partitions that are added to an importing topic import too, from LSN 1.
//
// An importer calls Service.Create, opens a Writer for each log with Sender.Open, appends the source's batches
// from Writer.Next on, flushes, and calls Service.Promote.
package importing

import (
	"context"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

// Service is the calls of an importer. They need the permissions create and append on the name.
// Each is safe to repeat, also after api.ErrUncertain. Safe for concurrent use.
type Service interface {
	// Create makes a log, or all partitions of a topic, in one step. If the name belongs to an import from the same
	// source, it describes that, and only sets Spec.Hold again unless the import has ended. A stateless node gives the
	// durability bucket in place of journal. Errors: api.ErrExists (any other log or topic has the name),
	// api.ErrInvalid, api.ErrKey, *api.LimitError.
	Create(ctx context.Context, s Spec) (Created, error)
	// Importing reports whether a log is importing, as far as one node knows. It needs what a lookup of the name
	// needs, and no leader, store or feature level.
	Importing(ctx context.Context, name string) (bool, error)
	// Open fences the log's importer, and says where the next one goes on. Errors: api.ErrInvalid (the log is not
	// importing), api.ErrDeleted.
	Open(ctx context.Context, log fragment.LogID) (Opened, error)
	// Append is that of logservice.Logs, for a result of fragment.Batch.ForImport. A batch that ends at or before the tail
	// is acknowledged again. Acknowledged batches are in the bucket, whatever the log's durability. Errors:
	// *api.FencedError, *api.TailError, api.ErrInvalid (its time is before the log's, or the log is not importing).
	Append(ctx context.Context, r api.AppendRequest, done func(api.Ack, error)) error
	// Promote makes a log ordinary, together with all other partitions of its topic. It does not know whether the
	// import is complete. On return no importer's batch is taken any more, and the bucket has recorded the promotion.
	// Holds stay. Errors: api.ErrInvalid (no import created the log), api.ErrDeleted.
	Promote(ctx context.Context, log fragment.LogID) error
	// SetMirrorState replaces the state of the copy whose partition 0 is first, and raises its config version by one.
	// To remove an override, or to store one that differs from the topic's setting, it needs admin. Errors:
	// *api.StaleError (the copy has another version, also through an earlier try), api.ErrInvalid, api.ErrDeleted.
	SetMirrorState(ctx context.Context, first fragment.LogID, version uint64, s MirrorState) error
	// ImportWriters adds to what an importing log remembers, once it has its entries. Named producers get new ids.
	// Errors: api.ErrInvalid (also if the log is not importing), api.ErrDeleted, *api.LimitError.
	ImportWriters(ctx context.Context, log fragment.LogID, w Writers) error
}

// Local is the calls of Service as one node's engine serves them. Open, Promote and ImportWriters need the log's writer,
// and otherwise return an *api.ElsewhereError. Promote commits the promotion of a whole topic, but records it only for
// the given log.
type Local interface {
	Create(ctx context.Context, s Spec) (Created, error)
	Open(ctx context.Context, log fragment.LogID) (Opened, error)
	Promote(ctx context.Context, log fragment.LogID) error
	SetMirrorState(ctx context.Context, first fragment.LogID, version uint64, s MirrorState) error
	ImportWriters(ctx context.Context, log fragment.LogID, w Writers) error
}

// Spec describes the log or topic to create.
type Spec struct {
	Name string // as the name of a log, without a partition's number
	// Source names where the entries come from, in 1 to 512 bytes of printable ASCII. It must be the same when an
	// import is resumed, and differ if the entries at an LSN may. Every caller that sees the log sees it, so it
	// must not hold credentials.
	Source string
	Config api.LogConfig
	// First has the first LSN of each partition, or that of the one log.
	First []fragment.LSN
	// Cleaned is empty, or has for each log what compaction by key has passed in the source. Forks, snapshots and
	// readers treat those LSNs as if the log had been cleaned itself.
	Cleaned []fragment.CleanedPart
	// Topic creates a topic. Otherwise First has one element, and Settings is empty.
	Topic bool
	// Settings are those of topics.Config. They may have the short keys of fragment.Topic.Settings, which is their JSON.
	Settings map[string]string
	// Attributes are streams.Attributes in their stored form. If they are empty, Config.ContentType and Config.TTL count.
	Attributes string
	// Hold, unless it is empty, names a hold that each log gets at its first LSN.
	Hold string
	// SourceKeys are the keys that read the entries in the source. An erasure of an encrypted import names them.
	SourceKeys []fragment.KeyID
}

// RestorePrefix begins the Spec.Source of a restore from a backup. The name that the log had there follows, and a space.
const RestorePrefix = "backup of "

// Created is the result of Create.
type Created struct {
	Logs     []fragment.LogID // by partition; an existing topic may have another number than the Spec
	First    []fragment.LSN   // by partition, where the logs begin now; above Spec.First after a trim
	Existed  bool             // an earlier call created them
	Promoted bool             // that import has ended
}

// Opened is the result of Open.
type Opened struct {
	Importer uint64 // the importer's generation, which its batches name
	// Tail is durable, and no batch of an earlier importer can follow it. It is below Spec.First only if a recovery
	// has had to rebuild a partition that was never opened.
	Tail fragment.LSN
	Time fragment.Micros // of the last batch; 0 if there is none
}

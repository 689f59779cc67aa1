package jsonlines

import (
	"cmp"
	"time"
	"unicode/utf8"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

// Log tells about a log.
type Log struct {
	Name          string              `json:"name"`
	ID            wpd.LogID           `json:"id"`
	FirstLSN      wpd.LSN             `json:"first_lsn"`
	TailLSN       wpd.LSN             `json:"tail_lsn"`
	Bytes         uint64              `json:"bytes"`         // stored, trimmed ones included
	TrimmedBytes  uint64              `json:"trimmed_bytes"` // of these, trimmed and not yet freed
	EntryBytesMax uint32              `json:"entry_bytes_max"`
	ConfigVersion uint64              `json:"config_version"`
	Generation    fragment.Generation `json:"generation"` // counts the exclusive writers and releases
	Term          uint64              `json:"term"`       // the highest of an exclusive writer
	Exclusive     bool                `json:"exclusive"`  // ordinary writers are refused
	Created       time.Time           `json:"created"`
	Dedicated     bool                `json:"dedicated"` // has a chain of its own
	Zone          string              `json:"zone"`      // where its writer had better be; "": anywhere
	Writer        string              `json:"writer"`    // name of the node that writes it; "": it has no writer now
	Epoch         fragment.Epoch      `json:"epoch"`     // of the chain that it is attached to; 0: none
	Extents       []Extent            `json:"extents"`

	Durability  string  `json:"durability"`
	Fallback    bool    `json:"fallback"`          // it has durability journal, and is acknowledged from the bucket for now
	UploadedLSN wpd.LSN `json:"uploaded_tail_lsn"` // the entries from here on rest on journals alone

	TailUnconfirmed bool `json:"tail_unconfirmed,omitzero"` // journals may have acknowledged entries from TailLSN on

	RetentionAgeSeconds float64   `json:"retention_age_seconds"` // 0: no limit
	RetentionBytes      uint64    `json:"retention_bytes"`       // 0: no limit
	Holds               []Hold    `json:"holds"`
	Expired             time.Time `json:"expired,omitzero"` // when retention last trimmed the log

	ProducerExpirySeconds float64 `json:"producer_expiry_seconds,omitzero"` // an idle named producer is deleted after so long

	Fork       Fork `json:"fork,omitzero"`
	Partitions int  `json:"partitions,omitzero"` // of its topic, if that has several

	Importing    bool   `json:"importing,omitzero"`     // it may be incomplete, and takes only its importer's entries
	ImportSource string `json:"import_source,omitzero"` // also after the import has ended

	MirrorStopped   string   `json:"mirror_stopped,omitzero"`    // why a mirror no longer copies its topic; only in partition 0
	MirrorOverrides []string `json:"mirror_overrides,omitempty"` // NAME=VALUE; likewise

	CleanupPolicy string `json:"cleanup_policy,omitzero"` // of its topic, if that is set

	LastAppend  time.Time `json:"last_append,omitzero"`
	ContentType string    `json:"content_type"` // "": none
	Closed      bool      `json:"closed"`
	TTLSeconds  float64   `json:"ttl_seconds,omitzero"` // it is deleted after so long without use
	ExpiresAt   time.Time `json:"expires_at,omitzero"`

	Encrypted bool     `json:"encrypted"`
	Keys      []string `json:"keys,omitempty"` // its own, then those of the entries that it shares

	Compaction *Compaction `json:"compaction,omitempty"`
	Cleaning   *Cleaning   `json:"cleaning,omitempty"`

	Snapshots []Snapshot `json:"snapshots,omitempty"` // the newest last

	AcceptedLosses []LostRange `json:"accepted_losses,omitempty"`
}

// LostRange is LSNs of a Log whose loss an operator has accepted.
type LostRange struct {
	FromLSN wpd.LSN `json:"from_lsn"`
	ToLSN   wpd.LSN `json:"to_lsn"`
}

// Snapshot is a snapshot of a Log.
type Snapshot struct {
	ID          wpd.LogID `json:"id"`
	NextLSN     wpd.LSN   `json:"next_lsn"`      // it includes the entries before this one
	KeepFromLSN wpd.LSN   `json:"keep_from_lsn"` // the log keeps the entries from here on for it
	Bytes       int64     `json:"bytes"`
	CRC32C      uint32    `json:"crc32c"`
	Time        time.Time `json:"time"`
	Metadata    *string   `json:"metadata,omitempty"`     // if it is UTF-8
	MetadataB64 *[]byte   `json:"metadata_b64,omitempty"` // otherwise
}

// SnapshotOf returns what to encode for a snapshot.
func SnapshotOf(x wpd.SnapshotInfo) Snapshot {
	j := Snapshot{ID: x.ID, NextLSN: x.Next, KeepFromLSN: x.KeepFrom, Bytes: x.Size, CRC32C: x.Checksum, Time: x.Time.UTC()}
	switch {
	case !utf8.ValidString(x.Metadata):
		j.MetadataB64 = new([]byte(x.Metadata))
	case x.Metadata != "":
		j.Metadata = &x.Metadata
	}
	return j
}

// Compaction has a log's settings of compaction by key, with the defaults filled in.
type Compaction struct {
	Enabled             bool    `json:"enabled"`
	TombstoneAgeSeconds float64 `json:"tombstone_age_seconds"`
	MinLagSeconds       float64 `json:"min_lag_seconds"`
	MaxLagSeconds       float64 `json:"max_lag_seconds"` // 0: no limit
	DirtyRatio          float64 `json:"dirty_ratio"`
}

// CompactionOf returns nil if nothing is set.
func CompactionOf(c wpd.Compaction) *Compaction {
	if c == (wpd.Compaction{}) {
		return nil
	}
	c = AsEntered(c)
	return &Compaction{c.Enabled, c.TombstoneAge.Seconds(), c.MinLag.Seconds(), c.MaxLag.Seconds(), c.DirtyRatio}
}

// AsEntered returns settings as a user gives them: the defaults are filled in, and zero means zero.
func AsEntered(c wpd.Compaction) wpd.Compaction {
	c.TombstoneAge = cmp.Or(c.TombstoneAge, api.TombstoneAgeDefault)
	if c.TombstoneAge == api.TombstoneAgeMin {
		c.TombstoneAge = 0
	}
	c.DirtyRatio = cmp.Or(c.DirtyRatio, api.DirtyRatioDefault)
	if c.DirtyRatio == api.DirtyRatioMin {
		c.DirtyRatio = 0
	}
	return c
}

// Cleaning says how far compaction by key has got.
type Cleaning struct {
	ToLSN          wpd.LSN   `json:"to_lsn"`  // 0: nothing is cleaned
	Entries        uint64    `json:"entries"` // that the last cleaning kept
	Bytes          uint64    `json:"bytes"`
	Time           time.Time `json:"time,omitzero"`
	UncleanedBytes uint64    `json:"uncleaned_bytes"`
	UncleanedShare float64   `json:"uncleaned_share"`

	DroppedTombstoneLSN wpd.LSN `json:"dropped_tombstone_lsn"` // the highest; 0: none
}

// CleaningOf returns nil for a log that is not compacted and has no cleaned part.
func CleaningOf(info wpd.LogInfo) *Cleaning {
	c := info.Cleaning
	if !info.Config.Compaction.Enabled && c.To == 0 {
		return nil
	}
	return &Cleaning{c.To, c.Entries, c.Bytes, c.Time.UTC(), c.UncleanedBytes, c.UncleanedShare(), c.DroppedTombstone}
}

// EntryCount returns how many entries a log has. After a trim into the cleaned part it is an upper
// bound, until the next cleaning. It includes transaction markers, aborted entries and the LSNs that an import has skipped.
func EntryCount(info wpd.LogInfo) uint64 {
	cleaned := min(max(info.Cleaning.To, info.First), info.Tail)
	return min(info.Cleaning.Entries, uint64(cleaned-info.First)) + uint64(info.Tail-cleaned)
}

// Fork says where a log was forked.
type Fork struct {
	Source      string    `json:"source"` // "": the token has no permission on it
	SourceID    wpd.LogID `json:"source_id"`
	AtLSN       wpd.LSN   `json:"at_lsn"`
	SharedBytes uint64    `json:"shared_bytes"`

	SourceDeleted bool `json:"source_deleted,omitzero"` // only from wpd log show
}

// Hold is a hold of a Log.
type Hold struct {
	Name    string  `json:"name"`
	FromLSN wpd.LSN `json:"from_lsn"`
}

// Extent is the range of LSNs that one chain of objects holds.
type Extent struct {
	ChainEpoch fragment.Epoch      `json:"chain_epoch"`
	Attachment fragment.Attachment `json:"attachment"`
	FromLSN    wpd.LSN             `json:"from_lsn"`
	ToLSN      wpd.LSN             `json:"to_lsn"`
}

// LogOf returns what to encode for a log.
func LogOf(info wpd.LogInfo) Log {
	j := Log{
		Name: info.Name, ID: info.ID, FirstLSN: info.First, TailLSN: info.Tail, Bytes: info.Bytes, TrimmedBytes: info.TrimmedBytes,
		EntryBytesMax: cmp.Or(info.Config.EntryBytesMax, fragment.EntryBytesDefault), ConfigVersion: info.ConfigVersion, Generation: info.Generation, Created: info.Created.UTC(),
		Term: info.Term, Exclusive: info.Exclusive, Dedicated: info.Config.Dedicated, Zone: info.Config.Zone, Writer: info.Writer, Epoch: info.Epoch, Extents: []Extent{},
		RetentionAgeSeconds: info.Config.RetentionAge.Seconds(), RetentionBytes: info.Config.RetentionBytes, Holds: []Hold{}, Expired: info.Expired.UTC(),
		Durability: info.Config.Durability.String(), Fallback: info.Fallback, UploadedLSN: info.Tail - wpd.LSN(info.NotUploaded),
		LastAppend: info.LastAppend.UTC(), ContentType: info.Config.ContentType, Closed: info.Closed, TTLSeconds: info.Config.TTL.Seconds(), ExpiresAt: info.ExpiresAt.UTC(),
		Fork:       Fork{Source: info.Fork.Source, SourceID: info.Fork.SourceID, AtLSN: info.Fork.At, SharedBytes: info.Fork.SharedBytes},
		Partitions: info.Partitions, CleanupPolicy: info.CleanupPolicy,
		Encrypted: info.Config.Encrypt, Compaction: CompactionOf(info.Config.Compaction), Cleaning: CleaningOf(info),
		ProducerExpirySeconds: info.Config.ProducerExpiry.Seconds(), Importing: info.Importing, ImportSource: info.ImportSource,
		MirrorStopped: info.MirrorStopped, MirrorOverrides: info.MirrorOverrides, TailUnconfirmed: info.TailUnconfirmed,
	}
	for _, k := range info.Keys {
		j.Keys = append(j.Keys, k.String())
	}
	for _, x := range info.Snapshots {
		j.Snapshots = append(j.Snapshots, SnapshotOf(x))
	}
	for _, x := range info.AcceptedLosses {
		j.AcceptedLosses = append(j.AcceptedLosses, LostRange{x.From, x.To})
	}
	for _, h := range info.Holds {
		j.Holds = append(j.Holds, Hold{h.Name, h.From})
	}
	for _, x := range info.Extents {
		j.Extents = append(j.Extents, Extent{x.Chain, x.Attachment, x.From, x.To})
	}
	return j
}

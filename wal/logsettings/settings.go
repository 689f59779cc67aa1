// Package logsettings is the table of a log's settings. The checks of a node, the conversions to gRPC messages and
// to the metadata, the flags of wpd and the log of changes all read it. Clients link it, so it does not import the
// metadata: package loginfo does.
package logsettings

import (
	"fmt"
	"reflect"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

// Setting is one value of api.LogConfig.
type Setting struct {
	Name string // of its flag
	Help string // of its flag; empty: the commands have none
	// Field returns a pointer to the value. Its type is bool, string, time.Duration, api.Durability, float64 for a
	// ratio, or uint32 or uint64 for bytes.
	Field func(*api.LogConfig) any
	// Wire is the path of the field in wpd.log.v1.LogConfig. If it is optional and a request lacks it, the log keeps
	// its present value: the client is older than the setting.
	Wire string
	// Stored is the path of the field in fsm.LogConfig. It is empty if the metadata keep the value in another form.
	Stored string
	// Label names the value in wpd log show, which prints it unless it is zero. It is empty if that command has its own text.
	Label string

	CreateOnly bool // it cannot be changed later
	// NotInherited says that all clients know it that know forks and topics. If their request lacks it, it is zero.
	NotInherited bool

	check func(c api.LogConfig, stateless bool) error // nil: any value will do, or the metadata check it
}

// List is some of the settings.
type List []Setting

// All has every setting, in the order in which they are checked.
var All = List{
	{
		Name: "entry-bytes-max", Wire: "entry_bytes_max", Stored: "EntryBytesMax",
		Field: func(c *api.LogConfig) any { return &c.EntryBytesMax },
		Help:  "maximum size of an entry including its headers, up to 8MiB (0: 1MiB)",
		check: checkEntryBytes,
	},
	{
		Name: "dedicated", Wire: "dedicated", Stored: "Dedicated",
		Field: func(c *api.LogConfig) any { return &c.Dedicated },
		Help:  "give a busy log its own chain, so that it shares no objects with other logs and never waits for them",
	},
	{
		Name: "zone", Wire: "zone", Stored: "Zone",
		Field: func(c *api.LogConfig) any { return &c.Zone },
		Help:  "preferred zone of the log's writer (\"\": any)",
	},
	{
		Name: "content-type", Wire: "content_type",
		Field: func(c *api.LogConfig) any { return &c.ContentType },
		Help:  "media type under which /v1/stream serves the log, such as application/json",
	},
	{
		Name: "retention-age", Wire: "retention_age_micros", Stored: "RetentionAge", NotInherited: true,
		Field: func(c *api.LogConfig) any { return &c.RetentionAge },
		Help:  "trim entries older than this, for example 12h, 7d or 2w (0: no limit)",
		check: checkRetentionAge,
	},
	{
		Name: "retention-bytes", Wire: "retention_bytes", Stored: "RetentionBytes", NotInherited: true,
		Field: func(c *api.LogConfig) any { return &c.RetentionBytes },
		Help:  "trim the oldest entries beyond this stored size, for example 10GiB (0: no limit)",
	},
	{
		Name: "producer-expiry", Wire: "producer_expiry_micros", Stored: "ProducerExpiry", Label: "producer expiry",
		Field: func(c *api.LogConfig) any { return &c.ProducerExpiry },
		Help:  "delete a named producer that has neither appended nor been opened for this long, for example 30d; it then cannot resume (0: never)",
		check: checkProducerExpiry,
	},
	{
		Name: "ttl", Wire: "ttl_micros",
		Field: func(c *api.LogConfig) any { return &c.TTL },
		check: checkTTL,
	},
	{
		Name: "durability", Wire: "durability", NotInherited: true,
		Field: func(c *api.LogConfig) any { return &c.Durability },
		Help:  "acknowledge appends from the bucket, or sooner from the nodes' journals: bucket or journal",
		check: checkDurability,
	},
	{
		Name: "encrypt", Wire: "encrypt", CreateOnly: true,
		Field: func(c *api.LogConfig) any { return &c.Encrypt },
		Help:  "store the entries encrypted, with a key of their own; the nodes need --key-store",
	},
	{
		Name: "compact", Wire: "compaction.enabled", Stored: "Compaction.Enabled",
		Field: func(c *api.LogConfig) any { return &c.Compaction.Enabled },
		Help:  "keep only the last entry of each key; --compact=false stops that",
		check: checkCompaction,
	},
	{
		Name: "tombstone-age", Wire: "compaction.tombstone_age_micros", Stored: "Compaction.TombstoneAge",
		Field: func(c *api.LogConfig) any { return &c.Compaction.TombstoneAge },
		Help:  "with --compact: how long a tombstone stays after its first cleaning (1d unless set)",
	},
	{
		Name: "compact-min-lag", Wire: "compaction.min_lag_micros", Stored: "Compaction.MinLag",
		Field: func(c *api.LogConfig) any { return &c.Compaction.MinLag },
		Help:  "with --compact: clean no entry that is younger than this",
	},
	{
		Name: "compact-max-lag", Wire: "compaction.max_lag_micros", Stored: "Compaction.MaxLag",
		Field: func(c *api.LogConfig) any { return &c.Compaction.MaxLag },
		Help:  "with --compact: clean once an uncleaned entry is this old (0: no limit)",
	},
	{
		Name: "compact-dirty-ratio", Wire: "compaction.dirty_ratio", Stored: "Compaction.DirtyRatio",
		Field: func(c *api.LogConfig) any { return &c.Compaction.DirtyRatio },
		Help:  "with --compact: clean once this share of the bytes is uncleaned, from 0 to 1 (0.5 unless set)",
	},
}

// Value returns the setting's field in c, which can be set.
func (s Setting) Value(c *api.LogConfig) reflect.Value { return reflect.ValueOf(s.Field(c)).Elem() }

// Copy gives to the values that from has for these settings.
func (l List) Copy(to *api.LogConfig, from api.LogConfig) {
	for _, s := range l {
		s.Value(to).Set(s.Value(&from))
	}
}

// Check returns why a node refuses a configuration. Errors: api.ErrInvalid, *api.LimitError.
func Check(c api.LogConfig, stateless bool) error {
	for _, s := range All {
		if s.check == nil {
			continue
		}
		if err := s.check(c, stateless); err != nil {
			return err
		}
	}
	return nil
}

func checkEntryBytes(c api.LogConfig, _ bool) error {
	if c.EntryBytesMax > fragment.EntryBytesMax {
		return &api.LimitError{What: "configured entry bytes", Limit: fragment.EntryBytesMax, Value: uint64(c.EntryBytesMax)}
	}
	return nil
}

func checkRetentionAge(c api.LogConfig, _ bool) error {
	if c.RetentionAge < 0 {
		return fmt.Errorf("%w: the retention age %v is negative; 0 means no limit", api.ErrInvalid, c.RetentionAge)
	}
	return nil
}

// producerExpiryMin is above the time that a take-over or the restart of a program usually takes.
const producerExpiryMin = time.Minute

func checkProducerExpiry(c api.LogConfig, _ bool) error {
	if c.ProducerExpiry != 0 && c.ProducerExpiry < producerExpiryMin {
		return fmt.Errorf("%w: the producer expiry is %v; want at least a minute, or 0 for never", api.ErrInvalid, c.ProducerExpiry)
	}
	return nil
}

// TTLMax is the longest time to live.
const TTLMax = 100 * 365 * 24 * time.Hour

func checkTTL(c api.LogConfig, _ bool) error {
	if c.TTL < 0 || c.TTL > TTLMax || c.TTL%time.Second != 0 {
		return fmt.Errorf("%w: the time to live is %v; want whole seconds up to 100 years, or 0 for none", api.ErrInvalid, c.TTL)
	}
	return nil
}

func checkDurability(c api.LogConfig, stateless bool) error {
	if c.Durability > api.DurabilityJournal {
		return fmt.Errorf("%w: %s, want bucket or journal", api.ErrInvalid, c.Durability)
	}
	if c.Durability == api.DurabilityJournal && stateless {
		return fmt.Errorf("%w: durability journal needs a disk that outlives the process or journal buckets, and this node is stateless: choose durability bucket, or start it with journal_buckets", api.ErrInvalid)
	}
	return nil
}

// checkCompaction checks all settings of compaction by key, also while it is off.
func checkCompaction(config api.LogConfig, _ bool) error {
	c := config.Compaction
	switch least := min(c.TombstoneAge, c.MinLag, c.MaxLag); {
	case least < 0:
		return fmt.Errorf("%w: a tombstone age or compaction lag of %v is negative", api.ErrInvalid, least)
	case c.MaxLag != 0 && c.MaxLag < c.MinLag:
		return fmt.Errorf("%w: the maximum compaction lag %v is below the minimum, %v", api.ErrInvalid, c.MaxLag, c.MinLag)
	case !(c.DirtyRatio >= 0 && c.DirtyRatio <= 1):
		return fmt.Errorf("%w: the dirty ratio is %v, want 0 to 1", api.ErrInvalid, c.DirtyRatio)
	}
	return nil
}

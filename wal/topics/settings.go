package topics

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

// ErrSetting refuses a setting's name or value. Is api.ErrInvalid.
var ErrSetting = fmt.Errorf("%w setting", api.ErrInvalid)

// Values of CleanupPolicy and TimestampType.
const (
	Compact       = "compact"
	LogAppendTime = "LogAppendTime"
)

const never = "9223372036854775807"

// millisMax is the longest time.Duration, 292 years.
const millisMax = math.MaxInt64 / int64(time.Millisecond)

// The names of settings that only this package acts on.
const (
	durability          = "wpd.durability"
	lagMin              = "min.compaction.lag.ms"
	lagMax              = "max.compaction.lag.ms"
	timestampAfter      = "message.timestamp.after.max.ms"
	timestampBefore     = "message.timestamp.before.max.ms"
	timestampDifference = "message.timestamp.difference.max.ms"
)

// Kind is the type of a setting's value.
type Kind int

// The kinds. A list has commas between its items.
const (
	KindString Kind = iota
	KindBoolean
	KindInt
	KindLong
	KindDouble
	KindList
)

// Setting is a key of a topic's configuration. Config.Settings has its value, unless a field tells exactly that.
type Setting struct {
	Name, Default string
	Kind          Kind
	check         func(string) error
	Help          string
	// Unlisted says that it is described only while it is set. Kafka 4.1 does not list it.
	Unlisted bool

	get  func(*api.LogConfig) string  // empty: the default
	set  func(*api.LogConfig, string) // with a checked value; empty: not set
	only func(Config) bool            // whether the cleanup policy uses the field; nil: always
}

// The help of a setting that is only stored gives the reason.
const (
	noEffect     = "Has no effect in wpd: "
	noFiles      = noEffect + "records are objects in the bucket, and not segment files."
	noTiers      = noEffect + "all records are in the bucket, and retention.ms and retention.bytes limit them."
	noFlush      = noEffect + "a record is durable when it is acknowledged."
	noFollowers  = noEffect + "no records are copied to replicas."
	noOldFormats = noEffect + "only the record format of Kafka 0.11 and later is served."
)

// HasEffect reports whether wpd acts on the setting. Otherwise it only keeps the value, for Kafka's tools.
func (s *Setting) HasEffect() bool { return !strings.HasPrefix(s.Help, noEffect) }

// Settings are all that a topic has.
var Settings = []Setting{
	{Name: CleanupPolicy, Default: "delete", Kind: KindList, check: listOf("delete", Compact),
		Help: "delete applies retention. compact requires keys, and keeps the last record of each."},
	{Name: TimestampType, Default: "CreateTime", Kind: KindString, check: oneOf("CreateTime", LogAppendTime),
		Help: "CreateTime stores the producer's timestamps."},
	{Name: "retention.ms", Default: "-1", Kind: KindLong, check: between(-1, math.MaxInt64), only: Config.Deletes,
		Help: "How long records are kept after their append; -1: for ever.",
		get:  func(c *api.LogConfig) string { return textIf(c.RetentionAge > 0, c.RetentionAge.Milliseconds()) },
		set: func(c *api.LogConfig, v string) {
			c.RetentionAge = 0 // also for more than 292 years
			if ms := number(cmp.Or(v, "-1")); ms >= 0 && ms <= millisMax {
				c.RetentionAge = max(time.Duration(ms)*time.Millisecond, time.Microsecond)
			}
		}},
	{Name: "retention.bytes", Default: "-1", Kind: KindLong, check: between(math.MinInt64, math.MaxInt64), only: Config.Deletes,
		Help: "How many stored bytes each partition keeps; 0: only its newest batch; -1: all.",
		get: func(c *api.LogConfig) string {
			return textIf(c.RetentionBytes > 0, int64(min(c.RetentionBytes, math.MaxInt64)))
		},
		set: func(c *api.LogConfig, v string) {
			c.RetentionBytes = 0
			if v != "" && number(v) >= 0 {
				c.RetentionBytes = uint64(max(number(v), 1))
			}
		}},
	{Name: PausedUntil, Kind: KindString, check: checkTime, Unlisted: true,
		Help: "Retention trims nothing before this time. wpd mirror sets it."},
	{Name: MessageBytes, Default: strconv.Itoa(fragment.EntryBytesDefault), Kind: KindInt, check: between(0, math.MaxInt32),
		Help: "The limit of a record batch as it is sent. wpd stores none above 16000000 bytes.",
		get: func(c *api.LogConfig) string {
			return textIf(c.EntryBytesMax != 0 && c.EntryBytesMax != fragment.EntryBytesDefault, int64(c.EntryBytesMax))
		},
		set: func(c *api.LogConfig, v string) {
			c.EntryBytesMax = 0
			if v != "" {
				c.EntryBytesMax = uint32(min(max(number(v), 1), fragment.EntryBytesMax))
			}
		}},
	{Name: durability, Default: "bucket", Kind: KindString, check: oneOf("bucket", "journal"),
		Help: "Where a record is when it is acknowledged, whatever acks is.",
		get: func(c *api.LogConfig) string {
			if c.Durability == api.DurabilityJournal {
				return "journal"
			}
			return ""
		},
		set: func(c *api.LogConfig, v string) {
			c.Durability = api.DurabilityBucket
			if v == "journal" {
				c.Durability = api.DurabilityJournal
			}
		}},
	{Name: "wpd.encrypt", Default: "false", Kind: KindBoolean, check: oneOf("true", "false"),
		Help: "Whether records are stored encrypted. It is decided when the topic is created.",
		get: func(c *api.LogConfig) string {
			if c.Encrypt {
				return "true"
			}
			return ""
		},
		set: func(c *api.LogConfig, v string) { c.Encrypt = v == "true" || v == "" && c.Encrypt }},
	{Name: "wpd.zone", Kind: KindString, check: func(string) error { return nil },
		Help: "The zone in which the partitions' leaders should be.",
		get:  func(c *api.LogConfig) string { return c.Zone },
		set:  func(c *api.LogConfig, v string) { c.Zone = v }},
	{Name: ReplicationFactor, Kind: KindInt, check: between(1, ReplicasMax), Unlisted: true,
		Help: "How many replicas Kafka's metadata name for each partition."},
	{Name: MinInSync, Default: "1", Kind: KindLong, check: between(0, math.MaxInt64),
		Help: "The bucket stands for any number of replicas, and journals for 2."},
	{Name: timestampAfter, Default: never, Kind: KindLong, check: between(0, math.MaxInt64),
		Help: "How far a producer's timestamp may lie after the node's time."},
	{Name: timestampBefore, Default: never, Kind: KindLong, check: between(0, math.MaxInt64),
		Help: "How far a producer's timestamp may lie before the node's time."},
	{Name: timestampDifference, Default: never, Kind: KindLong, check: between(0, math.MaxInt64),
		Help: "Stands for each of the limits before and after that is not set."},

	cleanerTime("delete.retention.ms", "86400000", "How long a tombstone stays after its first cleaning.",
		func(c *api.Compaction) *time.Duration { return &c.TombstoneAge }),
	cleanerTime(lagMin, "0", "How long after its append a record stays uncleaned at least.",
		func(c *api.Compaction) *time.Duration { return &c.MinLag }),
	cleanerTime(lagMax, never, "How long after its append an uncleaned record makes cleaning due.",
		func(c *api.Compaction) *time.Duration { return &c.MaxLag }),
	{Name: "min.cleanable.dirty.ratio", Default: "0.5", Kind: KindDouble, check: ratio, only: Config.cleans, get: dirtyRatio, set: setDirtyRatio,
		Help: "The uncleaned share of a partition's bytes that makes cleaning due."},

	{Name: CompressionType, Default: "producer", Kind: KindString, check: oneOf("producer", "uncompressed", "gzip", "snappy", "lz4", "zstd"),
		Help: "How new records are compressed in the bucket. producer keeps each batch as it was sent."},
	{Name: "compression.gzip.level", Default: "-1", Kind: KindInt, check: matching(`-1|[1-9]`, "1 to 9, or -1"),
		Help: "The level for Kafka's batches with compression.type=gzip."},
	{Name: "compression.lz4.level", Default: "9", Kind: KindInt, check: between(1, 17),
		Help: "The level for Kafka's batches with compression.type=lz4. As in Kafka, 9 is the fast compressor, which stores the most. All other levels, also lower ones, are slower and store about the same."},
	{Name: "compression.zstd.level", Default: "3", Kind: KindInt, check: between(-131072, 22),
		Help: "The level for Kafka's batches with compression.type=zstd. wpd has four: up to 2, 3 to 5, 6 to 9, and from 10."},
	{Name: "follower.replication.throttled.replicas", Kind: KindList, check: replicaList, Help: noFollowers},
	{Name: "leader.replication.throttled.replicas", Kind: KindList, check: replicaList, Help: noFollowers},
	{Name: "local.retention.bytes", Default: "-2", Kind: KindLong, check: between(-2, math.MaxInt64), Help: noTiers},
	{Name: "local.retention.ms", Default: "-2", Kind: KindLong, check: between(-2, math.MaxInt64), Help: noTiers},
	{Name: "internal.segment.bytes", Kind: KindInt, check: between(math.MinInt32, math.MaxInt32), Help: noFiles, Unlisted: true},
	{Name: "message.downconversion.enable", Default: "false", Kind: KindBoolean, check: oneOf("true", "false"), Help: noOldFormats, Unlisted: true},
	{Name: "message.format.version", Default: "3.0-IV1", Kind: KindString, check: matching(`\d+(\.\d+)+(-IV\d+)?`, "a version such as 3.0-IV1"), Help: noOldFormats, Unlisted: true},
	unusedFlag("preallocate", noFiles),
	unusedFlag("remote.log.copy.disable", noTiers),
	unusedFlag("remote.log.delete.on.disable", noTiers),
	unusedFlag("remote.storage.enable", noTiers),
	unusedFlag("unclean.leader.election.enable", noEffect+"a new leader always has all acknowledged records."),
	unusedNumber("file.delete.delay.ms", "60000", noFiles),
	unusedNumber("flush.messages", never, noFlush),
	unusedNumber("flush.ms", never, noFlush),
	unusedNumber("index.interval.bytes", "4096", noFiles),
	{Name: "segment.bytes", Default: "1073741824", Kind: KindLong, check: between(0, math.MaxInt64),
		Help: "Below 1 MiB: how many uncleaned bytes are enough for the background cleaner."},
	unusedNumber("segment.index.bytes", "10485760", noFiles),
	unusedNumber("segment.jitter.ms", "0", noFiles),
	{Name: "segment.ms", Default: "604800000", Kind: KindLong, check: between(0, math.MaxInt64),
		Help: "How long the background cleaner spares new or few records at most."},
}

func unusedNumber(name, standard, help string) Setting {
	return Setting{Name: name, Default: standard, Kind: KindLong, check: between(0, math.MaxInt64), Help: help}
}

func unusedFlag(name, help string) Setting {
	return Setting{Name: name, Default: "false", Kind: KindBoolean, check: oneOf("true", "false"), Help: help}
}

// number reads a value that was checked. The empty one is 0.
func number(v string) int64 {
	n, _ := strconv.ParseInt(v, 10, 64)
	return n
}

func textIf(set bool, n int64) string {
	if !set {
		return ""
	}
	return strconv.FormatInt(n, 10)
}

func between(least, most int64) func(string) error {
	return func(v string) error {
		if n, err := strconv.ParseInt(v, 10, 64); err != nil || n < least || n > most {
			return fmt.Errorf("want a whole number from %d to %d", least, most)
		}
		return nil
	}
}

func ratio(v string) error {
	if x, err := strconv.ParseFloat(v, 64); err != nil || !(x >= 0 && x <= 1) {
		return errors.New("want a number from 0 to 1")
	}
	return nil
}

func oneOf(values ...string) func(string) error {
	return func(v string) error {
		if !slices.Contains(values, v) {
			return fmt.Errorf("want one of %s", strings.Join(values, ", "))
		}
		return nil
	}
}

var replicaList = matching(`|\*|\d+:\d+(,\d+:\d+)*`, "PARTITION:BROKER pairs with commas, or *")

func matching(pattern, want string) func(string) error {
	whole := regexp.MustCompile("^(" + pattern + ")$")
	return func(v string) error {
		if !whole.MatchString(v) {
			return fmt.Errorf("want %s", want)
		}
		return nil
	}
}

func listOf(values ...string) func(string) error {
	return func(v string) error {
		for item := range strings.SplitSeq(v, ",") {
			if v != "" && !slices.Contains(values, item) {
				return fmt.Errorf("want %s, or both with a comma", strings.Join(values, " or "))
			}
		}
		return nil
	}
}

// SettingNamed returns one of Settings. Errors: ErrSetting.
func SettingNamed(name string) (*Setting, error) {
	if i := slices.IndexFunc(Settings, func(s Setting) bool { return s.Name == name }); i >= 0 {
		return &Settings[i], nil
	}
	return nil, fmt.Errorf("%w: %.100q is no setting of a topic; wpd topic show --all and DescribeConfigs list them", ErrSetting, name)
}

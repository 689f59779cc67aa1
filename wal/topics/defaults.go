package topics

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// NumPartitions is the name of the default for the number of partitions.
const NumPartitions = "num.partitions"

// DefaultsBytesMax bounds Defaults as text. Each new topic stores that, and needs room for its own settings too.
const DefaultsBytesMax = SettingsBytesMax / 2

// Defaults are the cluster's defaults for new topics that are set, by the names of Settings, and NumPartitions.
type Defaults map[string]string

// DefaultsAdmin reads and changes the cluster's Defaults. It checks no permissions.
type DefaultsAdmin interface {
	// Defaults returns a copy, as fresh as Admin.Describe. Admin.Create does not apply them: see Config.Inherit.
	Defaults(ctx context.Context) (Defaults, error)
	// ChangeDefaults calls change with a copy, perhaps several times, and stores and returns the result.
	// Errors: that of change, api.ErrInvalid, *api.LimitError, api.ErrUncertain.
	ChangeDefaults(ctx context.Context, change func(Defaults) error, checkOnly bool) (Defaults, error)
}

// BrokerNames has the settings that can have a default, and for each the name of Kafka's broker setting that holds it.
var BrokerNames = map[string]string{
	NumPartitions:               NumPartitions,
	CleanupPolicy:               "log.cleanup.policy",
	CompressionType:             CompressionType,
	"compression.gzip.level":    "compression.gzip.level",
	"compression.lz4.level":     "compression.lz4.level",
	"compression.zstd.level":    "compression.zstd.level",
	"delete.retention.ms":       "log.cleaner.delete.retention.ms",
	lagMax:                      "log.cleaner.max.compaction.lag.ms",
	lagMin:                      "log.cleaner.min.compaction.lag.ms",
	MessageBytes:                "message.max.bytes",
	timestampAfter:              "log.message.timestamp.after.max.ms",
	timestampBefore:             "log.message.timestamp.before.max.ms",
	TimestampType:               "log.message.timestamp.type",
	"min.cleanable.dirty.ratio": "log.cleaner.min.cleanable.ratio",
	MinInSync:                   MinInSync,
	"retention.bytes":           "log.retention.bytes",
	"retention.ms":              "log.retention.ms",
	"segment.bytes":             "log.segment.bytes",
	"segment.ms":                "log.roll.ms",
	durability:                  durability,
}

// ParseDefaults reverses Defaults.String.
func ParseDefaults(text string) Defaults {
	d := make(Defaults)
	for pair := range strings.SplitSeq(text, ";") {
		if name, value, ok := strings.Cut(pair, "="); ok {
			d[name] = value
		}
	}
	return d
}

// String returns the form in which defaults are stored. No value that Set accepts has a semicolon.
func (d Defaults) String() string {
	var pairs []string
	for _, name := range slices.Sorted(maps.Keys(d)) {
		pairs = append(pairs, name+"="+d[name])
	}
	return strings.Join(pairs, ";")
}

// Partitions returns the default number of partitions; 0: there is none.
func (d Defaults) Partitions() int { return int(number(d[NumPartitions])) }

// Set checks a value and makes it a default. Errors: ErrSetting.
func (d Defaults) Set(name, value string) error {
	if err := checkDefaultName(name); err != nil {
		return err
	}
	if name != NumPartitions {
		return Values(d).Set(name, value)
	}
	value = strings.TrimSpace(value)
	if err := between(1, PartitionsMax)(value); err != nil {
		return fmt.Errorf("%w: %s is %.100q: %v", ErrSetting, name, value, err)
	}
	d[name] = strconv.FormatInt(number(value), 10)
	return nil
}

// Reset removes a default. Errors: ErrSetting.
func (d Defaults) Reset(name string) error {
	delete(d, name)
	return checkDefaultName(name)
}

// DropJournal removes the default durability journal, and reports whether d had it.
func (d Defaults) DropJournal() bool {
	if d[durability] != "journal" {
		return false
	}
	delete(d, durability)
	return true
}

func checkDefaultName(name string) error {
	if _, ok := BrokerNames[name]; ok {
		return nil
	}
	return fmt.Errorf("%w: %.100q can have no default; want one of %s", ErrSetting, name, strings.Join(slices.Sorted(maps.Keys(BrokerNames)), ", "))
}

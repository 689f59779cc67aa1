package kafka

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/router/topics"
	"github.com/wpd-io/wpd/wal/api"
)

const (
	compact       = "compact"
	logAppendTime = "LogAppendTime"
	never         = "9223372036854775807"
)

// setting is a key of a topic's configuration. One without a field is kept in Config.Settings.
type setting struct {
	name, standard string
	kind           kmsg.ConfigType
	check          func(string) error
	help           string

	get       func(*api.LogConfig) string  // empty: not set
	set       func(*api.LogConfig, string) // with a checked value
	retention bool                         // the field is used only if cleanup.policy has delete
}

const noEffect = "Accepted, and has no effect in wpd."

var settings = []setting{
	{name: topics.CleanupPolicy, standard: "delete", kind: kmsg.ConfigTypeList, check: listOf("delete", compact),
		help: "delete applies retention. compact requires keys, and keeps every record: wpd removes no older values."},
	{name: topics.TimestampType, standard: "CreateTime", kind: kmsg.ConfigTypeString, check: oneOf("CreateTime", logAppendTime),
		help: "CreateTime stores the producer's timestamps."},
	{name: "retention.ms", standard: "-1", kind: kmsg.ConfigTypeLong, check: between(-1, math.MaxInt64), retention: true,
		help: "How long records are kept after their append; -1: for ever.",
		get:  func(c *api.LogConfig) string { return textIf(c.RetentionAge > 0, c.RetentionAge.Milliseconds()) },
		set: func(c *api.LogConfig, v string) {
			c.RetentionAge = 0 // also for more than 292 years
			if ms := number(v); ms >= 0 && ms <= math.MaxInt64/int64(time.Millisecond) {
				c.RetentionAge = max(time.Duration(ms)*time.Millisecond, time.Microsecond)
			}
		}},
	{name: "retention.bytes", standard: "-1", kind: kmsg.ConfigTypeLong, check: between(-1, math.MaxInt64), retention: true,
		help: "How many stored bytes each partition keeps; -1: all.",
		get: func(c *api.LogConfig) string {
			return textIf(c.RetentionBytes > 0, int64(min(c.RetentionBytes, math.MaxInt64)))
		},
		set: func(c *api.LogConfig, v string) {
			if c.RetentionBytes = 0; number(v) >= 0 {
				c.RetentionBytes = uint64(max(number(v), 1))
			}
		}},
	{name: "max.message.bytes", standard: strconv.Itoa(fragment.EntryBytesDefault), kind: kmsg.ConfigTypeInt, check: between(1, fragment.EntryBytesMax),
		help: "The limit of a record batch as it is sent, and of one record after decompression.",
		get: func(c *api.LogConfig) string {
			return textIf(c.EntryBytesMax != 0 && c.EntryBytesMax != fragment.EntryBytesDefault, int64(c.EntryBytesMax))
		},
		set: func(c *api.LogConfig, v string) { c.EntryBytesMax = uint32(number(v)) }},
	{name: "wpd.durability", standard: "bucket", kind: kmsg.ConfigTypeString, check: oneOf("bucket", "journal"),
		help: "Where a record is when it is acknowledged, whatever acks is.",
		get: func(c *api.LogConfig) string {
			if c.Durability == api.DurabilityJournal {
				return "journal"
			}
			return ""
		},
		set: func(c *api.LogConfig, v string) {
			if c.Durability = api.DurabilityBucket; v == "journal" {
				c.Durability = api.DurabilityJournal
			}
		}},
	{name: "wpd.zone", kind: kmsg.ConfigTypeString, check: func(string) error { return nil },
		help: "The zone in which the partitions' leaders should be.",
		get:  func(c *api.LogConfig) string { return c.Zone },
		set:  func(c *api.LogConfig, v string) { c.Zone = v }},

	{name: "compression.type", standard: "producer", kind: kmsg.ConfigTypeString, check: oneOf("producer", "uncompressed", "gzip", "snappy", "lz4", "zstd"), help: noEffect},
	{name: "min.cleanable.dirty.ratio", standard: "0.5", kind: kmsg.ConfigTypeDouble, check: ratio, help: noEffect},
	unusedFlag("preallocate"),
	unusedFlag("unclean.leader.election.enable"),
	unusedNumber("delete.retention.ms", "86400000"),
	unusedNumber("file.delete.delay.ms", "60000"),
	unusedNumber("flush.messages", never),
	unusedNumber("flush.ms", never),
	unusedNumber("index.interval.bytes", "4096"),
	unusedNumber("max.compaction.lag.ms", never),
	unusedNumber("message.timestamp.after.max.ms", never),
	unusedNumber("message.timestamp.before.max.ms", never),
	unusedNumber("message.timestamp.difference.max.ms", never),
	unusedNumber("min.compaction.lag.ms", "0"),
	unusedNumber("min.insync.replicas", "1"),
	unusedNumber("segment.bytes", "1073741824"),
	unusedNumber("segment.index.bytes", "10485760"),
	unusedNumber("segment.jitter.ms", "0"),
	unusedNumber("segment.ms", "604800000"),
}

func unusedNumber(name, standard string) setting {
	return setting{name: name, standard: standard, kind: kmsg.ConfigTypeLong, check: between(0, math.MaxInt64), help: noEffect}
}

func unusedFlag(name string) setting {
	check := func(v string) error { return oneOf("true", "false")(strings.ToLower(v)) }
	return setting{name: name, standard: "false", kind: kmsg.ConfigTypeBoolean, check: check, help: noEffect}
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

func listOf(values ...string) func(string) error {
	return func(v string) error {
		for item := range strings.SplitSeq(v, ",") {
			if !slices.Contains(values, item) {
				return fmt.Errorf("want %s, or both with a comma", strings.Join(values, " or "))
			}
		}
		return nil
	}
}

func settingNamed(name string) (*setting, error) {
	if i := slices.IndexFunc(settings, func(s setting) bool { return s.name == name }); i >= 0 {
		return &settings[i], nil
	}
	return nil, refuse(kerr.InvalidConfig, "%.100q is no setting of a topic; DescribeConfigs lists them", name)
}

// values are the settings of a topic that are not left to their defaults.
type values map[string]string

func valuesOf(c topics.Config) values {
	v := make(values)
	maps.Copy(v, c.Settings)
	for _, s := range settings {
		if s.get != nil && s.get(&c.LogConfig) != "" {
			v[s.name] = s.get(&c.LogConfig)
		}
	}
	return v
}

// change applies one operation of IncrementalAlterConfigs.
func (v values) change(op kmsg.IncrementalAlterConfigOp, name string, value *string) error {
	s, err := settingNamed(name)
	switch {
	case err != nil:
		return err
	case op == kmsg.IncrementalAlterConfigOpDelete:
		delete(v, name)
		return nil
	case op < 0 || op > kmsg.IncrementalAlterConfigOpSubtract:
		return refuse(kerr.InvalidRequest, "%s: the operation is %d; want 0 to 3", name, op)
	case value == nil:
		return refuse(kerr.InvalidConfig, "%s has no value", name)
	case op != kmsg.IncrementalAlterConfigOpSet && s.kind != kmsg.ConfigTypeList:
		return refuse(kerr.InvalidConfig, "%s is no list: set it, or delete it", name)
	}
	text := strings.TrimSpace(*value)
	if s.kind == kmsg.ConfigTypeList {
		text = changeList(op, cmp.Or(v[name], s.standard), text)
	}
	if err := s.check(text); err != nil {
		return refuse(kerr.InvalidConfig, "%s is %.100q: %v", name, text, err)
	}
	v[name] = text
	return nil
}

func changeList(op kmsg.IncrementalAlterConfigOp, old, given string) string {
	var list []string
	if op != kmsg.IncrementalAlterConfigOpSet {
		list = strings.Split(old, ",")
	}
	for item := range strings.SplitSeq(fmt.Sprintf("%.100s", given), ",") {
		item = strings.TrimSpace(item)
		if list = slices.DeleteFunc(list, func(x string) bool { return x == item }); op != kmsg.IncrementalAlterConfigOpSubtract {
			list = append(list, item)
		}
	}
	slices.Sort(list)
	return strings.Join(list, ",")
}

// store makes v the settings of c. Fields that Kafka has no key for stay as they are.
func (v values) store(c *topics.Config) {
	keepsAll := v[topics.CleanupPolicy] == compact
	c.Settings = maps.Clone(v)
	for _, s := range settings {
		if s.set == nil {
			continue
		}
		value := v[s.name]
		if s.retention && (keepsAll || value == "") {
			value = s.standard // the given value stays in Settings, for when the policy changes
		} else {
			delete(c.Settings, s.name)
		}
		if value != s.get(&c.LogConfig) { // a field may be more precise than its text
			s.set(&c.LogConfig, value)
		}
	}
}

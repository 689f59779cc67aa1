package source

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/wpd-io/wpd/wal/topics"
)

const (
	tombstoneAge = "delete.retention.ms"
	lagMin       = "min.compaction.lag.ms"
	lagMax       = "max.compaction.lag.ms"
)

var never = strconv.FormatInt(math.MaxInt64, 10)

// keeping has the settings that decide which records may be deleted, each with the value that deletes least. A copy gets
// that value if the source's is missing or cannot be read, because wpd's default or the copy's last value may delete more.
var keeping = []struct {
	name, value string
	applies     func(topics.Config) bool // by the policy, which therefore comes first
}{
	{topics.CleanupPolicy, "", func(topics.Config) bool { return true }},
	{"retention.ms", "-1", topics.Config.Deletes},
	{"retention.bytes", "-1", topics.Config.Deletes},
	{tombstoneAge, never, topics.Config.Compacts},
	{lagMin, never, topics.Config.Compacts},
}

// translate returns wpd's form of a value that other brokers write differently.
func translate(name, value string) string {
	switch word := strings.ToLower(strings.TrimSpace(value)); {
	case name == topics.CleanupPolicy && word == "none": // Redpanda's empty list
		return ""
	case name == topics.CleanupPolicy:
		return word
	case name == tombstoneAge && word == "-1": // Redpanda keeps tombstones for ever
		return never
	}
	return value
}

// keepWhereUnknown gives each setting of keeping a value.
func (m *MappedConfig) keepWhereUnknown() {
	for _, k := range keeping {
		if _, known := m.Effective[k.name]; known {
			continue
		}
		var config topics.Config
		m.Effective.Store(&config)
		reported := m.leftOut(k.name)
		if reported == nil && !k.applies(config) {
			continue
		}
		if reported == nil {
			m.LeftOut = append(m.LeftOut, LeftOutSetting{Name: k.name, Reason: "the source does not tell its value"})
			reported = m.leftOut(k.name)
		}
		reported.Reason += fmt.Sprintf("; the copy gets %q, which deletes least, unless --config gives another", k.value)
		m.set(k.name, k.value)
		if k.name == lagMin { // wpd refuses a minimum above the maximum
			m.set(lagMax, never)
		}
	}
}

func (m *MappedConfig) set(name, value string) {
	m.Values[name] = value
	m.Effective[name] = value
}

func (m *MappedConfig) leftOut(name string) *LeftOutSetting {
	for i := range m.LeftOut {
		if m.LeftOut[i].Name == name {
			return &m.LeftOut[i]
		}
	}
	return nil
}

// DecidesDeletion reports whether a setting has a say in which records a topic deletes.
func DecidesDeletion(name string) bool {
	for _, k := range keeping {
		if k.name == name {
			return true
		}
	}
	return name == lagMax
}

// MayCompact reports whether the source compacts the topic by key, or does not say. The copy's policy may differ.
func (m MappedConfig) MayCompact() bool {
	policy, known := m.told[topics.CleanupPolicy]
	return !known || strings.Contains(policy, topics.Compact)
}

// TombstoneAge returns how long the source keeps tombstones, or Kafka's default if it does not say.
func (m MappedConfig) TombstoneAge() time.Duration {
	const century = 100 * 365 * 24 * time.Hour
	millis, err := strconv.ParseInt(m.told[tombstoneAge], 10, 64)
	if err != nil {
		return 24 * time.Hour
	}
	return time.Duration(min(millis, century.Milliseconds())) * time.Millisecond
}

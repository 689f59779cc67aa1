package topics

import (
	"maps"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/wpd-io/wpd/wal/api"
)

// Below feature level 5, cleanup.policy=compact promised to keep everything. So cleaning begins when
// the policy gains compact, and not because it has it. A topic from that time has the policy without
// Compaction.Enabled, whatever settings are written back to it, until an operator sets that field.

// Policy returns cleanup.policy; empty: it is not set, or has no items. A log that was made compacted through its
// field has the policy that describes it.
func (c Config) Policy() string {
	switch given := c.Settings[CleanupPolicy]; {
	case !c.Compaction.Enabled || strings.Contains(given, Compact):
		return given
	case c.RetentionAge > 0 || c.RetentionBytes > 0:
		return Compact + ",delete"
	}
	return Compact
}

// Compacts reports whether the policy has compact, so that records need keys.
func (c Config) Compacts() bool { return strings.Contains(c.Policy(), Compact) }

// Deletes reports whether the policy has delete, so that records may be trimmed.
func (c Config) Deletes() bool { return c.Policy() != Compact && !c.NoCleanup() }

// NoCleanup reports whether the policy was set to the empty list, which keeps everything.
func (c Config) NoCleanup() bool {
	_, set := c.Settings[CleanupPolicy]
	return set && c.Policy() == ""
}

func (c Config) cleans() bool { return c.Compaction.Enabled }

// followPolicy turns cleaning on or off for a new policy.
func (c *Config) followPolicy(policy string) {
	if compacts := strings.Contains(policy, Compact); compacts != c.Compacts() {
		c.Compaction.Enabled = compacts
		c.cleansByPolicy = compacts
	}
}

// WithoutCleaning returns c for a client that knows no cleaning. It keeps the policy, and undoes what
// Store concluded from that.
func (c Config) WithoutCleaning() Config {
	if c.cleansByPolicy {
		v := ValuesOf(c)
		c.Compaction.Enabled = false
		v.Store(&c)
	}
	return c
}

// SetLogConfig replaces the fields. If that turns cleaning on, the topic's settings fill the fields of
// Compaction that are zero. If it turns cleaning off, the policy goes, and so do limits of retention
// that the policy kept from trimming.
func (c *Config) SetLogConfig(next api.LogConfig) {
	was := *c
	c.LogConfig = next
	c.Settings = maps.Clone(c.Settings)
	if was.cleans() == c.cleans() {
		return
	}
	if !c.cleans() {
		delete(c.Settings, CleanupPolicy)
	}
	for _, s := range Settings {
		text, isSet := c.Settings[s.Name]
		beginsToApply := isSet && !s.applies(was) && s.applies(*c)
		if !beginsToApply {
			continue
		}
		switch {
		case !c.cleans():
			delete(c.Settings, s.Name)
		case s.get(&c.LogConfig) == "":
			s.set(&c.LogConfig, text)
		}
	}
}

// cleanerTime returns a setting in milliseconds whose field is 0 for the default.
func cleanerTime(name, standard, help string, field func(*api.Compaction) *time.Duration) Setting {
	return Setting{
		Name: name, Default: standard, Kind: KindLong, check: between(0, math.MaxInt64), Help: help, only: Config.cleans,
		get: func(c *api.LogConfig) string {
			d := *field(&c.Compaction)
			return textIf(d != 0, d.Milliseconds())
		},
		set: func(c *api.LogConfig, v string) {
			d := field(&c.Compaction)
			*d = 0
			if v != "" && v != standard {
				*d = max(time.Duration(min(number(v), millisMax))*time.Millisecond, time.Microsecond)
			}
		},
	}
}

func dirtyRatio(c *api.LogConfig) string {
	switch c.Compaction.DirtyRatio {
	case 0:
		return ""
	case api.DirtyRatioMin:
		return "0"
	}
	return strconv.FormatFloat(c.Compaction.DirtyRatio, 'g', -1, 64)
}

func setDirtyRatio(c *api.LogConfig, v string) {
	c.Compaction.DirtyRatio = 0
	if v != "" {
		x, _ := strconv.ParseFloat(v, 64) // it was checked
		c.Compaction.DirtyRatio = max(x, api.DirtyRatioMin)
	}
}

package topics

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

// journalCopies is how many nodes have a record when journals acknowledge it.
const journalCopies = 2

// Values are the settings of a topic that were set, even if to their defaults.
type Values map[string]string

// ValuesOf returns a copy that the caller may change, and then Store. It includes the InheritedValues.
func ValuesOf(c Config) Values {
	v := make(Values)
	maps.Copy(v, c.Settings)
	delete(v, InheritedKey)
	if policy := c.Policy(); policy != "" {
		v[CleanupPolicy] = policy
	}
	for _, s := range Settings {
		if s.get == nil {
			continue
		}
		// The calls on logs change a field alone. A text counts only while the field agrees with it.
		field := s.get(&c.LogConfig)
		switch text, ok := v[s.Name]; {
		case ok && (s.asField(text) == field || field == "" && !s.applies(c)):
		case field == "":
			delete(v, s.Name)
		default:
			v[s.Name] = field
		}
	}
	return v
}

// asField returns a value as it reads after a way through the setting's field.
func (s *Setting) asField(value string) string {
	var c api.LogConfig
	s.set(&c, value)
	return s.get(&c)
}

func (s *Setting) applies(c Config) bool { return s.only == nil || s.only(c) }

// MessageBytesMax returns the value of max.message.bytes. EntryBytesMax holds it as far as it can.
// A larger value is in Settings, and counts until EntryBytesMax is lowered.
func (c Config) MessageBytesMax() int {
	n := int(cmp.Or(c.EntryBytesMax, fragment.EntryBytesDefault))
	if n == fragment.EntryBytesMax {
		return max(n, int(number(c.Settings[MessageBytes])))
	}
	return n
}

// TimestampLimits returns how many milliseconds a record's timestamp may lie before and after the
// node's time; -1: any number. As in Kafka 3, the older setting for both counts where the newer has no limit.
func (c Config) TimestampLimits() (before, after int64) {
	limit := func(name string) int64 {
		for _, v := range []string{c.Settings[name], c.Settings[timestampDifference]} {
			if v != "" && v != never {
				return number(v)
			}
		}
		return -1
	}
	return limit(timestampBefore), limit(timestampAfter)
}

// Warning says what of the settings wpd accepts but cannot honor; empty: nothing.
func (v Values) Warning() string {
	if n := number(v[MessageBytes]); n > fragment.KafkaBytesMax {
		return fmt.Sprintf("%s is %d, but wpd refuses a batch of more than %d bytes", MessageBytes, n, fragment.KafkaBytesMax)
	}
	return ""
}

// Set checks a value and gives it to a setting. Errors: ErrSetting.
func (v Values) Set(name, value string) error {
	s, err := SettingNamed(name)
	if err != nil {
		return err
	}
	value = strings.TrimSpace(value)
	if len(value) > SettingsBytesMax {
		return fmt.Errorf("%w: %s has %d bytes, and all settings of a topic may have %d", ErrSetting, name, len(value), SettingsBytesMax)
	}
	switch s.Kind {
	case KindBoolean:
		value = strings.ToLower(value)
	case KindList:
		var items []string // in the given order, which tools compare
		for item := range strings.SplitSeq(value, ",") {
			if item = strings.TrimSpace(item); !slices.Contains(items, item) {
				items = append(items, item)
			}
		}
		value = strings.Join(items, ",")
	}
	if err := s.check(value); err != nil {
		return fmt.Errorf("%w: %s is %.100q: %v", ErrSetting, name, value, err)
	}
	if s.Kind == KindInt || s.Kind == KindLong {
		value = strconv.FormatInt(number(value), 10)
	}
	v[name] = value
	return nil
}

// Reset returns a setting to its default. Errors: ErrSetting.
func (v Values) Reset(name string) error {
	_, err := SettingNamed(name)
	delete(v, name)
	return err
}

// Store makes v the settings of c. Fields that Kafka has no key for stay as they are.
func (v Values) Store(c *Config) {
	c.followPolicy(v[CleanupPolicy])
	defaults := ParseDefaults(c.Settings[InheritedKey])
	c.Settings = maps.Clone(v)
	c.keepDefaults(defaults)
	for _, s := range Settings {
		if s.set == nil {
			continue
		}
		value := v[s.Name]
		if !s.applies(*c) {
			value = "" // the given value stays in Settings, for when the policy changes
		}
		if value != s.get(&c.LogConfig) { // a field may be more precise than its text
			s.set(&c.LogConfig, value)
		}
		if value != "" && value == s.get(&c.LogConfig) {
			delete(c.Settings, s.Name)
		}
	}
}

// CheckChange refuses settings that contradict each other, unless they did before: an older
// version accepted them, and the topic's other settings must stay changeable. Errors: ErrSetting.
func CheckChange(before, after Config) error {
	was, is := ValuesOf(before), ValuesOf(after)
	for _, check := range []func(Values) error{checkLags, checkCopies} {
		if err := check(is); err != nil && check(was) == nil {
			return fmt.Errorf("%w: %v", ErrSetting, err)
		}
	}
	return nil
}

func checkLags(v Values) error {
	if least, most := number(v[lagMin]), number(cmp.Or(v[lagMax], never)); least > most {
		return fmt.Errorf("%s is %d; want at most %s, which is %d", lagMin, least, lagMax, most)
	}
	return nil
}

func checkCopies(v Values) error {
	if n := number(v[MinInSync]); n > journalCopies && v[durability] == "journal" {
		return fmt.Errorf("%s is %d, but journals acknowledge a record once %d nodes have it; lower it, or set %s=bucket", MinInSync, n, journalCopies, durability)
	}
	return nil
}

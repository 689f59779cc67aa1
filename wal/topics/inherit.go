package topics

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// A topic keeps the defaults that the cluster had when it was created, and its own settings override those. So no
// change of the cluster's defaults reaches an existing topic, not even when a tool unsets what it has never set.
//
// Config's fields and Settings hold the values in effect, whatever their source. Only code that describes or
// changes settings needs this file.

// InheritedKey is the key of Config.Settings that has those defaults, in the form of Defaults.String. It is no setting.
const InheritedKey = "wpd.defaults"

// overridden stands before the name of a default that the topic overrides, perhaps with the same value.
const overridden = "!"

// Inherit gives a new topic the cluster's defaults. They take effect with Values.StoreOwn.
func (c *Config) Inherit(d Defaults) {
	d = maps.Clone(d)
	delete(d, NumPartitions)
	c.keepDefaults(d)
}

func (c *Config) keepDefaults(d Defaults) {
	if len(d) == 0 {
		return
	}
	settings := make(map[string]string)
	maps.Copy(settings, c.Settings)
	settings[InheritedKey] = d.String()
	c.Settings = settings
}

// defaults returns all defaults that the topic was created with.
func (c Config) defaults() Defaults {
	all := make(Defaults)
	for name, value := range ParseDefaults(c.Settings[InheritedKey]) {
		all[strings.TrimPrefix(name, overridden)] = value
	}
	return all
}

// CheckInherited checks a value of InheritedKey that a client has given. Errors: ErrSetting.
func CheckInherited(text string) error {
	checked := make(Defaults)
	for name, value := range ParseDefaults(text) {
		if err := checked.Set(strings.TrimPrefix(name, overridden), value); err != nil {
			return err
		}
	}
	return nil
}

// InheritedValues returns the part of ValuesOf that the topic has from the cluster's defaults.
func InheritedValues(c Config) Values {
	inherited := make(Values)
	if c.Settings[InheritedKey] == "" {
		return inherited
	}
	effective := ValuesOf(c)
	for name, value := range ParseDefaults(c.Settings[InheritedKey]) {
		// The calls on logs change a field alone, which overrides its default too.
		if now, ok := effective[name]; ok && now == value {
			inherited[name] = value
		}
	}
	return inherited
}

// OwnValues returns the settings that override a default of wpd or of the cluster. The caller may change
// them, and then StoreOwn.
func OwnValues(c Config) Values {
	own := ValuesOf(c)
	for name := range c.defaults() {
		if _, set := own[name]; !set { // its field was cleared
			own.ignoreDefault(name)
		}
	}
	for name := range InheritedValues(c) {
		delete(own, name)
	}
	return own
}

func (v Values) ignoreDefault(name string) {
	if s, err := SettingNamed(name); err == nil {
		v[name] = s.Default
	}
}

// ResetToBuiltIn returns a setting of c's OwnValues to wpd's default, whereas Reset returns it to the
// one that the topic has inherited. Errors: ErrSetting.
func (v Values) ResetToBuiltIn(c Config, name string) error {
	err := v.Reset(name)
	if _, has := c.defaults()[name]; has {
		v.ignoreDefault(name)
	}
	return err
}

// StoreOwn makes v the own settings of c. All others get the topic's inherited defaults.
func (v Values) StoreOwn(c *Config) {
	effective, marked := make(Values), make(Defaults)
	for name, value := range c.defaults() {
		effective[name] = value
		if _, own := v[name]; own {
			name = overridden + name
		}
		marked[name] = value
	}
	maps.Copy(effective, v)
	effective.Store(c)
	c.keepDefaults(marked)
}

// withoutDefault returns c as if the cluster had lacked one default when the topic was created.
func (c Config) withoutDefault(name string) Config {
	own, others := OwnValues(c), c.defaults()
	delete(others, name)
	c.Settings = maps.Clone(c.Settings)
	delete(c.Settings, InheritedKey)
	c.keepDefaults(others)
	own.StoreOwn(&c)
	return c
}

// WithoutJournalDefault returns c for a node that has no journals. A recovered or restored topic may have
// inherited that durability, and unsetting its own must not bring it back.
func (c Config) WithoutJournalDefault() Config {
	if !c.defaults().DropJournal() {
		return c
	}
	return c.withoutDefault(durability)
}

// CheckNamingDefaults returns the error of check. It adds each inherited default without which c would pass,
// because the user has not typed that value.
func (c Config) CheckNamingDefaults(check func(Config) error) error {
	err := check(c)
	if err == nil {
		return nil
	}
	var causes []string
	for name, value := range InheritedValues(c) {
		if check(c.withoutDefault(name)) == nil {
			causes = append(causes, name+"="+value)
		}
	}
	if len(causes) == 0 {
		return err
	}
	slices.Sort(causes)
	return fmt.Errorf("%w; the topic inherits %s from the cluster's defaults for new topics", err, strings.Join(causes, " and "))
}

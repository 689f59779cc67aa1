package wal

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/streams"
)

func TestMayHaveExpired(t *testing.T) {
	const day fragment.Micros = 24 * 60 * 60 * 1e6
	forADay := fsm.LogConfig{RetentionAge: day}
	expiring := func(at fragment.Micros) fsm.LogConfig {
		return fsm.LogConfig{Attributes: streams.Attributes{ExpiresAt: &at}.String()}
	}
	for _, c := range []struct {
		name string
		log  fsm.Log
		want bool
	}{
		{"no limit", fsm.Log{Created: nowMicros() - 2*day}, false},
		{"younger than its limit", fsm.Log{Config: forADay, Created: nowMicros()}, false},
		{"older than its limit", fsm.Log{Config: forADay, Created: nowMicros() - 2*day}, true},
		{"a new fork has old entries", fsm.Log{Config: forADay, Created: nowMicros(), Fork: &fragment.Fork{}}, true},
		{"so has a new import", fsm.Log{Config: forADay, Created: nowMicros(), Import: &fragment.Import{}}, true},
		{"a stream that has expired", fsm.Log{Config: expiring(nowMicros() - day)}, true},
		{"a stream that will expire", fsm.Log{Config: expiring(nowMicros() + day)}, false},
	} {
		require.Equal(t, c.want, mayHaveExpired(&c.log), c.name)
	}
}

func TestEndOfATrashedLog(t *testing.T) {
	const stateEnd = 30
	for _, c := range []struct {
		name                  string
		extentEnd, tail, want fragment.LSN
	}{
		{"the metadata know the end", 20, 0, 20},
		{"only the chain knows it", 0, 0, stateEnd},
		{"the log went on after the copy", 0, 25, 25},
		{"the extent ends before the recorded tail", 20, 25, 20},
		{"the copy has followed its log beyond the state", 40, 0, stateEnd},
	} {
		l := fsm.TrashedLog{Log: &fsm.Log{Extents: []fsm.Extent{{First: 1, End: c.extentEnd}}}, Tail: c.tail}
		require.Equal(t, c.want, endOf(l, fragment.LogState{End: stateEnd}), c.name)
	}
}

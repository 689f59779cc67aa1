package topics

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/wpd-io/wpd/fragment"
)

// PausedUntil names the setting with the time before which retention trims nothing of a topic. Unlike a hold, it ends
// by itself, is one change for all partitions, and stops no trim, deletion or cleaning.
const PausedUntil = "wpd.retention.paused.until"

func checkTime(v string) error {
	if _, err := time.Parse(time.RFC3339, v); err != nil {
		return errors.New("want a time such as 2026-01-31T00:00:00Z")
	}
	return nil
}

// PauseEnd returns the time in a value of PausedUntil. It is zero for the empty value.
func PauseEnd(value string) time.Time {
	end, _ := time.Parse(time.RFC3339, value) // Values.Set has checked it
	return end
}

// StoredPauseEnd is PauseEnd for the JSON of fragment.Topic.Settings.
func StoredPauseEnd(stored string) time.Time {
	var settings map[string]string
	_ = json.Unmarshal([]byte(stored), &settings) // a topic without settings has no JSON
	return PauseEnd(cmp.Or(settings[PausedUntil], settings[ShortKey(PausedUntil)]))
}

// ShortKey returns the key under which a setting is stored if the names do not fit; docs/internals/format.md defines it.
func ShortKey(name string) string {
	return fmt.Sprintf("%04x", uint16(fragment.Checksum([]byte(name))))
}

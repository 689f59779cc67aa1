package postgres

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestWindowWaitsAfterAPause(t *testing.T) {
	const day = 24 * time.Hour
	const keep = 30 * day
	first := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	// The times count from the first backup.
	for name, c := range map[string]struct {
		backups   []time.Duration
		now, want time.Duration
	}{
		"daily":                    {[]time.Duration{0, day, 2 * day}, 3 * day, 3 * day},
		"rarer than the window":    {[]time.Duration{0, 50 * day, 100 * day}, 150 * day, 150 * day},
		"the clock jumps":          {[]time.Duration{0, day}, 366 * day, day},
		"a backup after the jump":  {[]time.Duration{0, day, 366 * day, 367 * day}, 367 * day, day},
		"a window after the jump":  {[]time.Duration{0, day, 366 * day, 395 * day}, 397 * day, 397 * day},
		"as long as a short pause": {[]time.Duration{0, day, 6 * day, 7 * day}, 10 * day, day},
		"and no longer":            {[]time.Duration{0, day, 6 * day, 10 * day}, 12 * day, 12 * day},
	} {
		var backups []Backup
		for _, at := range c.backups {
			backups = append(backups, Backup{Finished: first.Add(at)})
		}
		require.Equal(t, first.Add(c.want), windowEnd(backups, keep, first.Add(c.now)), name)
	}
}

package notice

import (
	"time"

	"github.com/wpd-io/wpd/internal/cli/logconfig"
)

// TrashText continues "the trash" with how long it keeps an item, or with how to turn it on.
func TrashText(window time.Duration) string {
	if window == 0 {
		return "is off, so a deletion is final; to turn it on: wpd trash window 24h"
	}
	return "keeps an item for " + logconfig.DurationInWords(window)
}

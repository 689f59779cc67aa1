package trash

import (
	"fmt"
	"time"

	"github.com/wpd-io/wpd/wal/api"
)

// The limits of the window. An item is kept at least until the next cycle of collection anyway.
const (
	windowMin = time.Second
	windowMax = 365 * 24 * time.Hour
)

// CheckWindow returns api.ErrInvalid for a window that the trash cannot have.
func CheckWindow(window time.Duration) error {
	if window != 0 && (window < windowMin || window > windowMax) {
		return fmt.Errorf("%w: the window of the trash is %v; want a second to 365 days, or 0 to turn the trash off", api.ErrInvalid, window)
	}
	return nil
}

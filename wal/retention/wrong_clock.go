package retention

import (
	"time"

	"github.com/wpd-io/wpd/fragment"
)

// tolerance is well above the difference between clocks that a cluster accepts.
const tolerance = fragment.Micros(time.Minute / time.Microsecond)

// TimeAhead reports whether t is too far in the future to come from a clock that agrees with now.
//
// Times never decrease within a log: seeking and the stored format rely on that. So after one
// append under a clock that was ahead, all later entries carry that time until the real time
// has caught up. Such a time says nothing about an entry's age. The time in the head of the
// entry's fragment does, because it is always read from the clock.
func TimeAhead(t, now fragment.Micros) bool { return t > now+tolerance }

package bubble

import (
	"runtime"
	"sync"

	"github.com/wpd-io/wpd/internal/dev/testenv"
)

// open counts the bubbles, those of parallel tests, and knows how many
// processors there were before the first.
var open struct {
	sync.Mutex
	bubbles, processors int
}

// enter limits the processors while a bubble is open, if the race detector or the test's environment asks for that.
func enter() (leave func()) {
	if !raceDetector && !testenv.SparesProcessors() {
		return func() {}
	}
	addBubbles(1)
	return func() { addBubbles(-1) }
}

func addBubbles(n int) {
	open.Lock()
	defer open.Unlock()
	if open.bubbles == 0 {
		open.processors = runtime.GOMAXPROCS(0)
	}
	open.bubbles += n
	switch {
	case open.bubbles == 0:
		runtime.GOMAXPROCS(open.processors)
	case raceDetector:
		runtime.GOMAXPROCS(1)
	default:
		runtime.GOMAXPROCS(min(open.bubbles, open.processors))
	}
}

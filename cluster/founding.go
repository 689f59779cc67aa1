package cluster

import (
	"fmt"

	"github.com/wpd-io/wpd/fsm"
)

// expectMax is how many nodes can create a cluster together.
const expectMax = 5

// VoterCount returns the number of voters, which follows from expect if voters is 0. It returns
// an *fsm.InvalidError if the settings contradict each other. Package cluster applies them, and package
// node checks them before it opens anything.
func VoterCount(voters, expect int, bootstrap bool) (int, error) {
	if voters == 0 {
		voters = 3
		if expect > 3 {
			voters = 5
		}
	}
	invalid := func(field, format string, args ...any) (int, error) {
		return 0, &fsm.InvalidError{Field: "config: " + field, Reason: fmt.Sprintf(format, args...)}
	}
	switch {
	case voters != 3 && voters != 5:
		return invalid("voters", "is %d, want 3 or 5", voters)
	case expect < 0 || expect > expectMax:
		return invalid("expect", "is %d, the range is 0 to %d: further nodes join later", expect, expectMax)
	case expect > voters:
		return invalid("expect", "is %d, and only %d are to vote: those who found a cluster all do; the others join later", expect, voters)
	case expect != 0 && bootstrap:
		return invalid("bootstrap", "contradicts expect, which is %d", expect)
	}
	return voters, nil
}

package fsm

import (
	"fmt"
	"math"
)

// A term of up to 32 bits is the upper half of a generation. A higher one is kept beside the generation, whose upper
// half then stays at its maximum while the lower half counts on. So generations rise as ever, and they alone fence.

// LevelTerms64 is the feature level of terms above 32 bits, and of exclusive writers over HTTP.
const LevelTerms64 uint64 = 7

// Term returns the highest term that an exclusive writer of the log has given, or 0.
func (l *Log) Term() uint64 { return max(uint64(l.Generation.Term()), l.Term64) }

func (l *Log) checkTerm() error {
	if l.Term64 != 0 && (l.Term64 <= math.MaxUint32 || l.Generation.Term() != math.MaxUint32) {
		return fmt.Errorf("term %d does not go with generation %d", l.Term64, l.Generation)
	}
	return nil
}

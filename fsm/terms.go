package fsm

import (
	"fmt"
	"math"
)

// A term of up to 32 bits is the upper half of a generation. A higher one is kept beside the generation, whose upper
// half then stays at its maximum while the lower half counts on. So generations rise as ever, and they alone fence.

// Term returns the highest term that an exclusive writer of the log has given, or 0.
func (l *Log) Term() uint64 { return max(uint64(l.Generation.Term()), l.Term64) }

// KnownTerms returns, by partition, the highest term of the logs that have or had a name: the one that exists, and those
// in the trash. A partition's name stands for its topic. Partitions without a term are left out.
func KnownTerms(s *State, name string) map[int]uint64 {
	topic, _ := SplitPartition(name)
	terms := make(map[int]uint64)
	note := func(l *Log) {
		if _, p := SplitPartition(l.Name); l.Term() > terms[p] {
			terms[p] = l.Term()
		}
	}
	if first, ok := s.Partition(topic, 0); ok {
		for _, l := range s.partitionsOf(first.ID) {
			note(l)
		}
	}
	for item := range s.Trash() {
		if of, _ := SplitPartition(item.Logs[0].Name); of != topic {
			continue
		}
		for _, l := range item.Logs {
			note(l.Log)
		}
	}
	return terms
}

// raiseTerm makes a new log refuse the exclusive writers below a term. If it took ordinary writers, it still does.
func (l *Log) raiseTerm(term uint64) {
	if term <= l.Term() {
		return
	}
	l.Released = l.Released || l.Generation == 0
	l.Generation = NextGeneration(l.Generation, uint32(min(term, math.MaxUint32)))
	if term > math.MaxUint32 {
		l.Term64 = term
	}
}

func (l *Log) checkTerm() error {
	if l.Term64 != 0 && (l.Term64 <= math.MaxUint32 || l.Generation.Term() != math.MaxUint32) {
		return fmt.Errorf("term %d does not go with generation %d", l.Term64, l.Generation)
	}
	return nil
}

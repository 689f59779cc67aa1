package console

import "github.com/wpd-io/wpd/fsm"

// logCounts counts logs as searchLogs lists them, so that a figure agrees with the list that it links to.
type logCounts struct {
	Listed   int            `json:"listed"`   // a topic counts once
	ByWriter map[string]int `json:"byWriter"` // each partition counts
}

func countLogs(s *fsm.State) logCounts {
	counts := logCounts{ByWriter: map[string]int{}}
	for l := range s.Logs("") {
		if fsm.Internal(l.Name) {
			continue
		}
		if _, n := fsm.SplitPartition(l.Name); n == 0 {
			counts.Listed++
		}
		if writer := writerOf(s, l); writer != "" {
			counts.ByWriter[writer]++
		}
	}
	return counts
}

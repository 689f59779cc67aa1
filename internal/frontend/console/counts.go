package console

import "github.com/wpd-io/wpd/fsm"

// logCounts counts logs as searchLogs lists them, so that a figure agrees with the list that it links to.
type logCounts struct {
	Listed   int            `json:"listed"`   // a topic counts once
	ByWriter map[string]int `json:"byWriter"` // each partition counts
}

func countLogs(s *fsm.State) logCounts {
	counts := logCounts{Listed: fsm.TopicCount(s), ByWriter: map[string]int{}}
	for c := range s.Unsealed() {
		logs := fsm.UserLogCountOn(s, c.Epoch)
		if n, ok := s.Node(c.Node); ok && c.State == fsm.ChainOpen && logs > 0 {
			counts.ByWriter[n.Name] += logs
		}
	}
	return counts
}

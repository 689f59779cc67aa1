package fsm

// scanStep is how many logs ScanLogs visits under one view.
const scanStep = 1024

// ScanLogs visits the logs whose names begin with prefix, in the order of their names, until visit returns false. It takes a
// new view for every few logs, so that a long scan delays no command. It may miss a log that is created meanwhile.
func ScanLogs(view func(func(*State)), prefix string, visit func(*State, *Log) bool) {
	after := ""
	for more := true; more; {
		more = false
		view(func(s *State) {
			left := scanStep
			for l := range s.LogsFrom(prefix, after) {
				if left == 0 {
					more = true
					return
				}
				if !visit(s, l) {
					return
				}
				after = l.Name
				left--
			}
		})
	}
}

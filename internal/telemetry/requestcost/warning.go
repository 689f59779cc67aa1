package requestcost

import "fmt"

// warnAbove is the cost of one node's requests, in dollars a month, that deserves a warning.
const warnAbove = 100

// Warning says what to do about a node whose requests cost so many dollars a month; it is empty
// if nothing is wrong. budget is the node's request_budget, 0 if it has none.
func Warning(dollars float64, budget int) string {
	switch {
	case dollars <= max(warnAbove, 2*float64(budget)):
		return ""
	case budget == 0:
		return fmt.Sprintf("requests to the bucket cost $%.0f a month at this rate: set request_budget (--request-budget DOLLARS) "+
			"to batch appends, and use journal logs where they cannot wait", dollars)
	}
	return fmt.Sprintf("requests to the bucket cost $%.0f a month at this rate, although request_budget is %d: it does not limit "+
		"full fragments, reads and the uploads of journal logs; check fragment_size, cache and upload_interval", dollars, budget)
}

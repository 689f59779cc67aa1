// Package notify wakes the goroutines that wait for guarded state to change. Unlike
// sync.Cond, it can be waited for in a select.
package notify

// Package statuscmd implements the commands that ask a node how it is doing: wpd status, wpd stat
// and wpd health.
package statuscmd

// Package cmdline holds what all commands share on top of cobra: running a command line until a signal, suggestions for
// mistyped commands and flags, the syntax of values such as sizes, times and the start of a read, the prompt for a
// password, the confirmation before a destructive command, --patience, and child processes.
package cmdline

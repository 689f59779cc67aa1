// Package cmdline holds what all commands share on top of cobra: running a
// command line until a signal, suggestions for mistyped commands and flags,
// flags for byte sizes, and the confirmation before a destructive command.
package cmdline

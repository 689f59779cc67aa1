// Package logcmd implements wpd log: it creates, lists, shows, changes, forks, trims, holds and
// deletes logs.
package logcmd

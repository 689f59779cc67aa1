// Package logcmd implements wpd log and wpd cursor. It creates, lists, shows, changes, forks, trims, holds and deletes
// logs. A read under a cursor is in package readcmd.
package logcmd

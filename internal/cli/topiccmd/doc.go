// Package topiccmd implements wpd topic: it creates, lists, shows, changes, forks and deletes
// topics. Its subcommands append, read, tail and export are in appendcmd, readcmd and exportcmd,
// beside those for a log.
package topiccmd

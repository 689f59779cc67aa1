// Package topiccmd implements wpd topic, wpd group for Kafka's consumer groups, and wpd transaction. The subcommands
// append, read, tail and export of wpd topic are in appendcmd, readcmd and exportcmd, beside those for a log.
package topiccmd

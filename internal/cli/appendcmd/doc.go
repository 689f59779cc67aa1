// Package appendcmd defines wpd append and wpd topic append: their flags, help and checks. It finds
// the log or topic, and leaves the append itself to package appendcmd.
package appendcmd

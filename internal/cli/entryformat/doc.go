// Package entryformat names the formats in which wpd append takes entries and wpd read prints them,
// and writes entries in them. Package appendcmd has the decoders.
package entryformat

// Package cli assembles wpd from the packages of its commands, and runs a command line. It also
// has what concerns all commands: the man pages, the completion scripts and the export of traces.
package cli

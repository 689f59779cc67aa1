// Package cli assembles wpd from the packages of its commands, and runs a command line. It also has wpd version, and
// what concerns all commands: the man pages, the reference pages, the completion scripts and the export of traces.
//
// It is the only package that uses the OpenTelemetry SDK and its exporters, so a program that embeds a node links neither.
package cli

// Package output prints the results of commands: tables for people, JSON and
// YAML for programs, colours, progress lines, and numbers with their units. It
// defines the flags --output and --color.
package output

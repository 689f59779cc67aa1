// Package filelock takes advisory locks on open files and directories.
package filelock

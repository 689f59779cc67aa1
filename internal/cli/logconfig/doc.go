// Package logconfig has the flags that set the configuration of a log, and the lines that show it.
// wpd log and wpd topic share them.
package logconfig

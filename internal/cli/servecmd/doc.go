// Package servecmd implements wpd serve, wpd dev and wpd config. Package config has their settings, and a [Daemon] runs
// the node.
package servecmd

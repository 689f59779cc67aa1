// Package servecmd implements wpd serve, wpd dev and wpd config. Package config has their settings,
// and package servecmd runs the node.
package servecmd

// Package exit maps errors to wpd's exit codes and reports them on stderr, with
// advice on what to try. Scripts rely on the codes, so they never change.
package exit

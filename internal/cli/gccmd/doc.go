// Package gccmd implements the commands about space in the bucket: wpd gc and wpd du.
package gccmd

// Package gccmd implements the commands about space in the bucket: wpd gc, wpd du and wpd trash.
package gccmd

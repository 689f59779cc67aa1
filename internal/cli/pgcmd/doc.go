// Package pgcmd implements wpd pg. Package postgres does the work.
package pgcmd

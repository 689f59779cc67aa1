// Package indexes has only tests: of indexes that are stored in parts, and of the producers in them, on whole clusters.
package indexes

// Package visibility decides what a reader may see of a log.
package visibility

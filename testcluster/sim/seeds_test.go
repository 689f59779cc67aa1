//go:build !race

package sim

// seedsFew is how many fixed seeds an ordinary run has: a seed takes a few seconds.
const seedsFew = 4

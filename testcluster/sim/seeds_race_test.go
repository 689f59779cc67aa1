//go:build race

package sim

const seedsFew = 1

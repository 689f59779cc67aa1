// Package diskspace tells how much space is free on a local disk.
package diskspace

// MinFreeDefault is how many bytes a node keeps free in its data directory by default:
// several times what the metadata of a hundred thousand logs and their snapshots take.
const MinFreeDefault = 256 << 20

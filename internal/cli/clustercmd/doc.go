// Package clustercmd implements wpd cluster: the nodes, changes to them, snapshots of the metadata,
// and recovery.
package clustercmd

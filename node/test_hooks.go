package node

import (
	"net"
	"time"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/cluster"
	"github.com/wpd-io/wpd/internal/base/jobs"
	"github.com/wpd-io/wpd/internal/security/keys"
)

// testHooks are the fields of Config with which wpd's own tests replace a node's disks, network and clock.
// The zero value replaces nothing.
type testHooks struct {
	// Listener is used in place of Listen; the node closes it.
	Listener net.Listener
	// Network is used in place of the system's. Listener is then what clients and other nodes
	// reach at Cluster.AdvertiseGRPC.
	Network cluster.Network
	// JournalStores are used in place of JournalBuckets; the caller closes them. They are not probed.
	JournalStores []*blobstore.Bucket
	// Keys are used if Encryption names no key store.
	Keys keys.Store

	// FreeSpace returns how many bytes are free on the disk of a directory.
	FreeSpace func(dir string) (uint64, error)
	// NoSync writes the metadata without a sync. It is for nodes whose machine never crashes, or whose writes are thrown away.
	NoSync bool
	// Write wraps each write of the metadata to disk, and calls write to perform it.
	// It may delay, fail or skip the write, as a disk might.
	Write func(write func() error) error
	// JournalWrite replaces Write for the journal files.
	JournalWrite func(write func() error) error
	// CacheIO wraps each read, write and deletion of a file in CacheDir, and calls do to perform it.
	CacheIO func(do func() error) error

	// Wall replaces the wall clock that the node uses for leases.
	Wall func() time.Time
	// Jobs pauses and single-steps the periodic jobs.
	Jobs *jobs.Set
	// SnapshotEntries and FoundingLevel are those of cluster.Config.
	SnapshotEntries, FoundingLevel uint64
}

// MemberOf returns a node's part of the cluster, so that wpd's own tests can look at its metadata and verdicts.
func MemberOf(n *Node) *cluster.Member { return n.member }

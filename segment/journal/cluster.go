package journal

import (
	"cmp"
	"context"
	"net/url"
	"path/filepath"
	"sync"

	"github.com/wpd-io/wpd/cluster/health"
	"github.com/wpd-io/wpd/fragment"
)

// Cluster is what a node's logs need to use journals.
type Cluster struct {
	// Store has this node's own journals.
	Store *Store
	// Copies is how many members a new chain gets: 1 or 3.
	Copies int
	// Member returns the member with a node identity: Store, or another node's. It does not block.
	Member func(identity string) Member
	// Running reports whether a node answers Raft, and where it should serve its journals.
	// It may take seconds. nil: no node does.
	Running func(identity string) (grpcAddr string, ok bool)
	// Verdicts returns the sick nodes, by identity. It does not block. nil: there are none.
	Verdicts func() map[string]health.Verdict
	// Buckets are the members of new chains, in place of Copies nodes. nil: the node has none.
	Buckets Buckets
	// Headroom returns how many more bytes the bucket has space for; math.MaxInt64 if it has plenty, and
	// less than 0 if it has used its reserve. It may be nil.
	Headroom func() int64
	// Newest is all that a read-only instance has of the journals. Other nodes lack it.
	Newest Newest

	mu      sync.Mutex
	fencing map[fragment.Epoch][]Member // see Recover
}

// Members returns the members with the given identities.
func (c *Cluster) Members(identities []string) []Member {
	members := make([]Member, len(identities))
	for i, identity := range identities {
		members[i] = c.Member(identity)
	}
	return members
}

// Absent returns a member that cannot be reached. Its calls return err.
func Absent(err error) Member { return absent{err} }

type absent struct{ err error }

func (a absent) Replicate(context.Context, fragment.Epoch, Source) error       { return a.err }
func (a absent) Fence(context.Context, fragment.Epoch, Progress) (Held, error) { return Held{}, a.err }

// DirName is the directory for journals within a data directory.
const DirName = "journal"

// LockName is the file that a node locks in its data directory, and in a journal directory elsewhere.
const LockName = "LOCK"

// Dir returns the Options.Dir of a node. journalDir may be empty. Each identity has its own
// directory, so a node that was set up anew never takes the old node's files for its own.
func Dir(journalDir, dataDir, identity string) string {
	return filepath.Join(cmp.Or(journalDir, filepath.Join(dataDir, DirName)), url.PathEscape(identity))
}

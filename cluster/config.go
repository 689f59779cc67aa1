package cluster

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/wpd-io/wpd/blobstore/requestbudget"
	"github.com/wpd-io/wpd/cluster/gossip"
	"github.com/wpd-io/wpd/cluster/raftstore"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/internal/base/localdisk"
)

// Objects is what a member needs of the bucket.
type Objects interface {
	// Create stores the concatenated parts under key, unless the key exists. nil means that
	// exactly these bytes are durably stored, by this call or another. fs.ErrExist means that
	// different bytes are. After any other error the outcome is unknown.
	Create(ctx context.Context, key string, parts ...[]byte) error
	// ReadRange reads up to length bytes from offset on, and returns the object's size too.
	// fs.ErrNotExist means that there is no such object.
	ReadRange(ctx context.Context, key string, offset, length int64) (data []byte, size int64, err error)
	// List yields, in order, the keys that have the prefix and sort after after.
	List(ctx context.Context, prefix, after string) iter.Seq2[string, error]
}

// Config configures a member: its identity, its storage, and how it finds other nodes.
type Config struct {
	// Dir is the data directory, which is created if it is missing. Empty: everything is kept
	// in memory, unless Stateless is set.
	Dir string
	// Stateless keeps the metadata in the bucket, in place of Dir and Raft. Open takes the bucket
	// over from the member that had it, which then fails with ErrSuperseded. It needs an empty
	// Dir and Listen.
	Stateless bool
	// BeforeTakeover is called with the metadata before each attempt of a stateless member to take the
	// bucket over. It must not change or keep them. Its error ends Open, and the running member goes on. May be nil.
	BeforeTakeover func(context.Context, *fsm.State) error
	// Budget paces the records of a stateless member; nil: none. Package node sets it.
	Budget *requestbudget.Budget
	// ReadOnly follows the metadata of a stateless member, and writes nothing. Propose returns
	// ErrReadOnly. It needs an empty Dir and Listen.
	ReadOnly bool
	// Name is this node's name: 1 to 200 bytes of [A-Za-z0-9._-]. A data directory keeps the
	// name that it was created with, and Open refuses a different one. Empty: the stored name,
	// or "n1" for a new directory.
	Name string
	// Bucket holds the cluster's objects. Required.
	Bucket Objects
	// BucketURL is used in messages, and stored for later ones.
	BucketURL string
	// Logger may be nil. Messages of Raft and memberlist are logged one level lower than those
	// libraries give them.
	Logger *slog.Logger
	// Registerer may be nil. Close unregisters the member's metrics.
	Registerer prometheus.Registerer

	// Listen is the host:port where Raft listens. Empty: a single node without a network. Of
	// the fields below, it uses only Info, MinFree and FreeSpace; the others must still be
	// valid.
	Listen string
	// Advertise is the host:port at which other nodes reach Listen. Empty: the listener's
	// address.
	Advertise string
	// GossipListen is the host:port, for TCP and UDP, where other nodes find
	// this one. Required with Listen.
	GossipListen string
	// GossipAdvertise is the host:port at which other nodes reach GossipListen. A host name
	// must resolve. Empty: the listener's address.
	GossipAdvertise string
	// Join lists gossip addresses of other nodes. Addresses that do not answer are retried.
	// The list may include this node's own address.
	Join []string
	// Expect founds a cluster once this many new nodes, 1 to 5, have found each other and all
	// have the same Expect. 0: never. It is ignored, as is Bootstrap, if the data directory is
	// not new. All founders vote, so Expect is at most Autopilot.Voters. Two nodes tolerate no
	// more failures than one, and four no more than three.
	Expect int
	// Bootstrap founds a cluster of this node alone, at once. It cannot be combined with
	// Expect.
	Bootstrap bool
	// Patience is how long a new node looks for a member of the cluster that
	// the bucket belongs to, before it gives up. 0: 30 s.
	Patience time.Duration
	// Network provides listeners and connections. nil: the operating system's network.
	Network Network
	// Security protects Raft and gossip. nil: both are plain.
	Security *Security
	// Peers makes calls to other members. Required with Listen.
	Peers Peers
	// Serve is called by Open as soon as the member's Serve methods may be called. It must
	// make them reachable for other nodes, because the member may have to lead before Open
	// returns. It is not called without Listen, and may be nil.
	Serve func(*Member)
	// Waiting is called with the reason while Open waits for members of an older version, and then with "". May be nil.
	Waiting func(reason string)
	// Migrated is told what Open has done to raise the feature level. May be nil.
	Migrated func(summary string)
	// Info is what this node registers in the metadata: GRPC, HTTP, Zone and Version. The
	// member fills in the other fields.
	Info fsm.Node
	// Addr is where the node serves gRPC, also if it is alone. Each boot records it in the
	// bucket, so that a recovery can find out whether the node runs. Empty: Info.GRPC.
	Addr string
	// Heartbeat is Raft's heartbeat timeout. Followers that hear nothing from the leader for
	// this long start an election, and a leader that reaches no majority for this long steps
	// down. An election takes one to three such periods, and two more for each split vote. 0:
	// 600 ms.
	Heartbeat time.Duration
	// StallMax is how long writing the Raft log, or applying a batch of commands, may take
	// before a leader gives up leadership. 0: 3 s.
	StallMax time.Duration
	// MinFree is how many bytes must be free on the disk of Dir. Below that, Space and
	// MayAttach return errors, the member gets no logs, and it leads only if no other voter
	// can. 0: 256 MiB. Negative: no minimum.
	MinFree int64
	// FoundingLevel lets tests of an upgrade set the feature level of a new cluster. 0: fsm.FeatureLevel.
	FoundingLevel uint64
	// FreeSpace lets tests report the free bytes of a directory's disk. nil: the operating
	// system is asked, if Dir is set.
	FreeSpace func(dir string) (uint64, error)
	// NoSync writes the Raft log without fsync. It speeds up tests that stop members but do
	// not simulate a power loss.
	NoSync bool
	// SnapshotEntries lets tests set after how many Raft entries a snapshot is made, and how
	// many entries are kept after it. 0: 8,192 and 10,240, or more with very many logs.
	SnapshotEntries uint64
	// Write lets tests wrap each write to Raft's log and stable store. It may delay the write,
	// fail it or skip it, as a disk may. nil: writes run directly.
	Write func(write func() error) error
	// Wall lets tests replace this node's wall clock.
	Wall func() time.Time
	// Autopilot configures the promotion and removal of members.
	Autopilot Autopilot

	// TTL is how long a lease lasts. 0: TTLDefault.
	TTL time.Duration
	// Renew is the interval between lease renewals. 0: a sixth of TTL.
	Renew time.Duration
	// NoEarlyVerdicts leaves a silent node its chains until its lease expires, and a sick one for
	// as long as it renews its lease. It should be the same on all members.
	NoEarlyVerdicts bool

	// wrap lets tests inject faults into Raft's stores.
	wrap func(*raftstore.Stores)
	// proposable is State.Proposable, unless a test replaces it.
	proposable func(*fsm.State, *fsmpb.Command) error
}

// Autopilot configures how the leader promotes and removes members. It should be the same on
// all members.
type Autopilot struct {
	// Voters is how many members vote, 3 or 5, once the cluster has that many. Further members
	// replicate the metadata without a vote. 0: 3, or 5 if Expect is more than 3.
	Voters int
	// Stable is how long a member must have been healthy before it becomes a voter. If the
	// number of voters is even, it is promoted without this wait. 0: 10 s.
	Stable time.Duration
	// RemoveDeadAfter is how long a member may be silent before it is removed permanently,
	// provided that a majority remains. The time restarts with each leader's term. 0: 72 h.
	// Negative: never.
	RemoveDeadAfter time.Duration
	// Interval is how often the leader checks the members. 0: 2 s.
	Interval time.Duration
}

const (
	nameDefault  = "n1"
	nameBytesMax = 200 // leaves space for the random part of the identity

	patienceDefault  = 30 * time.Second
	HeartbeatDefault = 600 * time.Millisecond // of Config
	stallDefault     = 3 * time.Second
	TTLDefault       = 3 * time.Second // of Config
	renewsPerTTL     = 6
	deadDefault      = 72 * time.Hour
	stableDefault    = 10 * time.Second
	intervalDefault  = 2 * time.Second
)

// networked reports whether this member has a network, so that the cluster can have other
// nodes.
func (c *Config) networked() bool { return c.Listen != "" }

// validate returns the configuration with defaults filled in.
func (c Config) validate() (Config, error) {
	if c.Bucket == nil {
		return c, errors.New("config: no bucket")
	}
	if c.Name != "" {
		if err := fsm.CheckNodeName("config: name", c.Name); err != nil {
			return c, err
		}
	}
	if len(c.Name) > nameBytesMax {
		return c, &fsm.InvalidError{Field: "config: name", Reason: fmt.Sprintf("has %d bytes, the limit is %d", len(c.Name), nameBytesMax)}
	}
	if c.BucketURL == "" {
		c.BucketURL = "the bucket"
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	if c.MinFree == 0 {
		c.MinFree = localdisk.MinFreeDefault
	}
	c.MinFree = max(c.MinFree, 0)
	if err := c.validateStateless(); err != nil {
		return c, err
	}
	if c.FreeSpace == nil && c.Dir != "" {
		c.FreeSpace = localdisk.Free
	}
	if c.Write == nil {
		c.Write = func(write func() error) error { return write() }
	}
	if c.Waiting == nil {
		c.Waiting = func(string) {}
	}
	if c.Migrated == nil {
		c.Migrated = func(string) {}
	}
	if c.proposable == nil {
		c.proposable = (*fsm.State).Proposable
	}
	fill(&c.TTL, TTLDefault)
	fill(&c.Renew, c.TTL/renewsPerTTL)
	if c.Renew > c.TTL/2 {
		return c, &fsm.InvalidError{Field: "config: renew", Reason: fmt.Sprintf("is %v; at most half of the lease's %v leaves a second try", c.Renew, c.TTL)}
	}
	return c, c.validateGroup()
}

// validateGroup fills in and checks the settings of a networked member.
func (c *Config) validateGroup() (err error) {
	fill(&c.Patience, patienceDefault)
	fill(&c.Heartbeat, HeartbeatDefault)
	fill(&c.StallMax, stallDefault)
	fill(&c.Autopilot.Stable, stableDefault)
	fill(&c.Autopilot.Interval, intervalDefault)
	if c.Autopilot.RemoveDeadAfter == 0 {
		c.Autopilot.RemoveDeadAfter = deadDefault
	}
	if c.Autopilot.Voters, err = VoterCount(c.Autopilot.Voters, c.Expect, c.Bootstrap); err != nil {
		return err
	}
	if c.Network == nil {
		c.Network = osNetwork{}
	}
	invalid := func(field, format string, args ...any) error {
		return &fsm.InvalidError{Field: "config: " + field, Reason: fmt.Sprintf(format, args...)}
	}
	switch {
	case !c.networked() && (c.Expect > 1 || len(c.Join) > 0 || c.GossipListen != ""):
		return invalid("listen", "is empty: a node of a multi-node cluster needs an address for raft")
	case !c.networked():
		return nil
	case c.GossipListen == "":
		return invalid("gossip listen", "is empty: other nodes could not find this one")
	case len(c.Info.GRPC) > gossip.AddressMax:
		return invalid("grpc address", "has %d bytes, the limit is %d", len(c.Info.GRPC), gossip.AddressMax)
	case c.Peers == nil:
		return errors.New("config: no peers")
	}
	return nil
}

// fill sets a duration that is not positive to its default.
func fill(d *time.Duration, v time.Duration) {
	if *d <= 0 {
		*d = v
	}
}

// expectMax is how many nodes can create a cluster together.
const expectMax = 5

// VoterCount returns the number of voters, which follows from expect if voters is 0. It returns
// an *fsm.InvalidError if the settings contradict each other. Package node calls it too, to check them
// before it opens anything.
func VoterCount(voters, expect int, bootstrap bool) (int, error) {
	if voters == 0 {
		voters = 3
		if expect > 3 {
			voters = 5
		}
	}
	invalid := func(field, format string, args ...any) (int, error) {
		return 0, &fsm.InvalidError{Field: "config: " + field, Reason: fmt.Sprintf(format, args...)}
	}
	switch {
	case voters != 3 && voters != 5:
		return invalid("voters", "is %d, want 3 or 5", voters)
	case expect < 0 || expect > expectMax:
		return invalid("expect", "is %d, the range is 0 to %d: further nodes join later", expect, expectMax)
	case expect > voters:
		return invalid("expect", "is %d, and only %d are to vote: those who found a cluster all do; the others join later", expect, voters)
	case expect != 0 && bootstrap:
		return invalid("bootstrap", "contradicts expect, which is %d", expect)
	}
	return voters, nil
}

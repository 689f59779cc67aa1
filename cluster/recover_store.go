package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/wpd-io/wpd/cluster/raftstore"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
)

// keyRecovery is the key of the recoveryMark in the stable store.
var keyRecovery = []byte("wpd/recovery")

// recoveryMark records that a recovery is rewriting the data directory. Until Done is set, the
// directory's content is inconsistent, and no node starts on it.
type recoveryMark struct {
	Version     int    `json:"version"`
	Incarnation uint64 `json:"incarnation"`
	Done        bool   `json:"done"`
}

// checkRecovered refuses a directory in which a recovery was interrupted.
func checkRecovered(s raft.StableStore, dir string) error {
	var mark recoveryMark
	found, err := getJSON(s, keyRecovery, &mark)
	if err != nil || !found || mark.Done {
		return err
	}
	return &RecoveryCutError{Dir: dir, Incarnation: mark.Incarnation}
}

// loadMetadata replays the data directory's whole Raft log on its newest snapshot. It sets the
// local state, the last index and term, and the suspect chains.
func (r *Recovery) loadMetadata() error {
	state, meta, err := r.raftSnapshot()
	if err != nil {
		return err
	}
	r.localCommitted = checkpoint.Of(state)
	before := make(map[fragment.LogID]*fsm.Log)
	for l := range state.Logs("") {
		before[l.ID] = l
	}
	last, err := r.stores.Logs.LastIndex()
	if err != nil {
		return fmt.Errorf("read the last index: %w", err)
	}
	r.servers = meta.Configuration.Servers
	term, err := r.replay(state, meta.Index+1, last)
	if err != nil {
		return err
	}
	if err := r.readServers(meta.Index+1, last); err != nil {
		return err
	}
	r.index, r.term = max(meta.Index, last), max(meta.Term, term)
	if state.Cluster().ID.IsZero() {
		return nil // no command was ever applied, so there is no local state
	}
	r.local = state
	for l := range state.Logs("") {
		if before[l.ID] == l {
			continue // records are replaced, never changed
		}
		for _, x := range l.Extents[max(0, len(l.Extents)-2):] {
			r.suspect = append(r.suspect, x.Epoch)
		}
	}
	slices.Sort(r.suspect)
	r.suspect = slices.Compact(r.suspect)
	return nil
}

// raftSnapshot reads the newest snapshot of the data directory. Without one, the state is empty.
func (r *Recovery) raftSnapshot() (*fsm.State, *raft.SnapshotMeta, error) {
	snaps, err := r.stores.Snapshots.List()
	if err != nil {
		return nil, nil, fmt.Errorf("list snapshots: %w", err)
	}
	if len(snaps) == 0 {
		return fsm.New(), &raft.SnapshotMeta{}, nil
	}
	_, in, err := r.stores.Snapshots.Open(snaps[0].ID)
	if err != nil {
		return nil, nil, fmt.Errorf("open snapshot %s: %w", snaps[0].ID, err)
	}
	state, err := restoreFrom(in)
	if err != nil {
		return nil, nil, fmt.Errorf("read snapshot %s: %w", snaps[0].ID, err)
	}
	return state, snaps[0], nil
}

func restoreFrom(in io.ReadCloser) (*fsm.State, error) {
	state, err := fsm.Restore(in, nil)
	return state, errors.Join(err, in.Close())
}

// replay applies the raft log's entries from first to last, and returns their highest term.
func (r *Recovery) replay(state *fsm.State, first, last uint64) (term uint64, err error) {
	for i := first; i <= last; i++ {
		var entry raft.Log
		if err := r.stores.Logs.GetLog(i, &entry); err != nil {
			return 0, fmt.Errorf("read raft log entry %d: %w", i, err)
		}
		term = max(term, entry.Term)
		if entry.Type != raft.LogCommand {
			continue
		}
		c, err := openEnvelope(i, entry.Data)
		if err != nil {
			return 0, err
		}
		if _, err := state.Apply(i, c); err != nil {
			return 0, fmt.Errorf("apply raft log entry %d: %w", i, err)
		}
	}
	return term, nil
}

// leadsTo reports whether replaying the data directory's Raft log up to want's index yields
// want.
func (r *Recovery) leadsTo(want *fsm.State) (bool, error) {
	state, meta, err := r.raftSnapshot()
	if err != nil {
		return false, err
	}
	last, err := r.stores.Logs.LastIndex()
	if err != nil {
		return false, fmt.Errorf("read the last index: %w", err)
	}
	if _, err := r.replay(state, meta.Index+1, min(last, want.AppliedIndex())); err != nil {
		return false, err
	}
	var a, b bytes.Buffer
	if err := errors.Join(state.Snapshot(&a), want.Snapshot(&b)); err != nil {
		return false, err
	}
	return bytes.Equal(a.Bytes(), b.Bytes()), nil
}

// readServers sets r.servers from the last configuration among some entries, if there is one.
func (r *Recovery) readServers(first, last uint64) error {
	for i := last; i >= first; i-- {
		var entry raft.Log
		if err := r.stores.Logs.GetLog(i, &entry); err != nil {
			return fmt.Errorf("read raft log entry %d: %w", i, err)
		}
		if entry.Type == raft.LogConfiguration {
			r.servers = raft.DecodeConfiguration(entry.Data).Servers
			break
		}
	}
	return nil
}

// write makes the data directory that of a one-node Raft group with the given state. No node
// starts on it until the last write sets the mark to Done.
func (r *Recovery) write(state *fsm.State) error {
	s := r.stores
	if err := setJSON(s.Stable, keySelf, r.me); err != nil {
		return err
	}
	r.boot.Claimed = true
	if err := setJSON(s.Stable, keyBoot, r.boot); err != nil {
		return err
	}
	// The new term is above every stored one. So the node has not voted in it, and the
	// snapshot is newer than all that the directory held.
	term, err := s.Stable.GetUint64(raftstore.KeyTerm)
	if err != nil && !raftstore.IsNotFound(err) {
		return fmt.Errorf("read the raft term: %w", err)
	}
	term = max(term, r.term) + 1
	if err := s.Stable.SetUint64(raftstore.KeyTerm, term); err != nil {
		return fmt.Errorf("write the raft term: %w", err)
	}
	if err := r.writeSnapshot(state, state.AppliedIndex(), term); err != nil {
		return err
	}
	first, err := s.Logs.FirstIndex()
	if err != nil {
		return fmt.Errorf("read the first index: %w", err)
	}
	last, err := s.Logs.LastIndex()
	if err != nil {
		return fmt.Errorf("read the last index: %w", err)
	}
	if last > 0 {
		if err := s.Logs.DeleteRange(first, last); err != nil {
			return fmt.Errorf("delete the raft log: %w", err)
		}
	}
	return setJSON(s.Stable, keyRecovery, recoveryMark{Version: recordVersion, Incarnation: r.target, Done: true})
}

func (r *Recovery) writeSnapshot(state *fsm.State, index, term uint64) error {
	address, transport := raft.NewInmemTransport(raft.ServerAddress(r.me.Identity))
	only := raft.Configuration{Servers: []raft.Server{{Suffrage: raft.Voter, ID: raft.ServerID(r.me.Identity), Address: address}}}
	sink, err := r.stores.Snapshots.Create(raft.SnapshotVersionMax, index, term, only, index, transport)
	if err != nil {
		return fmt.Errorf("create a snapshot: %w", err)
	}
	if _, err := persist(state.Freeze(), sink); err != nil {
		return fmt.Errorf("write a snapshot: %w", err)
	}
	return transport.Close()
}

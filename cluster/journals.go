package cluster

import (
	"github.com/wpd-io/wpd/cluster/raftstore"
	"github.com/wpd-io/wpd/cluster/raftstream"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/segment/journal"
)

var keyJournals = []byte("wpd/journals")

// JournalRegistry returns the list of the journals that a member's node has opened. The list
// is stored with the node's identity, so that neither can be lost without the other. It is for
// package node.
func JournalRegistry(m *Member) journal.Registry { return journalRegistry{m} }

type journalRegistry struct{ m *Member }

type journalList struct {
	Version int              `json:"version"`
	Chains  []fragment.Epoch `json:"chains"`
}

func (r journalRegistry) Load() ([]fragment.Epoch, error) {
	var list journalList
	err := raftstore.Guard(func() error {
		_, err := getJSON(r.m.group.stores.Stable, keyJournals, &list)
		return err
	})
	if err == nil && list.Version > recordVersion {
		return nil, &VersionError{What: "the list of journals", Have: list.Version, Known: recordVersion}
	}
	return list.Chains, err
}

func (r journalRegistry) Save(chains []fragment.Epoch) error {
	save := func() error { return setJSON(r.m.group.stores.Stable, keyJournals, journalList{recordVersion, chains}) }
	if write := r.m.config.Write; write != nil {
		return write(save)
	}
	return save()
}

// AnswersRaft reports whether the node with an identity completes Raft's handshake with m now.
// It may take five seconds. It is for package node.
func AnswersRaft(m *Member, identity string) bool {
	if identity == m.me.Identity {
		return true
	}
	if !m.config.networked() {
		return false
	}
	c, err := m.group.streams.Dial(m.group.raftAddress(identity), raftstream.HelloTimeout)
	if err == nil {
		_ = c.Close() // nothing was sent but the handshake
	}
	return err == nil
}

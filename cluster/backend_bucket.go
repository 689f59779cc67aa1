package cluster

import (
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/wpd-io/wpd/cluster/metalog"
	"github.com/wpd-io/wpd/fsm"
)

// bucketBackend is the part of backend that stateless and read-only members have in common. The
// log is in the bucket, and the node that writes it is the only voter and always the leader.
type bucketBackend struct{ *core }

// leader returns the identity of the node that writes the bucket.
func (b *bucketBackend) leader() (identity string) {
	b.machine.view(func(s *fsm.State) {
		if n := metalog.NodeOf(s); n != nil {
			identity = n.Identity
		}
	})
	return identity
}

func (b *bucketBackend) servers() []raft.Server {
	return []raft.Server{{Suffrage: raft.Voter, ID: raft.ServerID(b.leader())}}
}

func (b *bucketBackend) contact(id raft.ServerID) (followerStatus, bool) {
	if string(id) != b.me.Identity {
		return followerStatus{}, false
	}
	own := followerStatus{at: time.Now()}
	b.machine.view(func(s *fsm.State) { own.last = s.AppliedIndex() })
	return own, true
}

// removeServer has nothing to do, because the configuration follows from the metadata.
func (b *bucketBackend) removeServer(string) error { return nil }

func (b *bucketBackend) close() error {
	b.signalClosing()
	b.running.Wait()
	b.metrics.Unregister()
	return nil
}

// recordMachine adapts a member's state machine to metalog.Machine.
type recordMachine struct{ *core }

func (r recordMachine) Apply(record *metalog.Record) []metalog.Outcome {
	entries := make([]*raft.Log, len(record.Commands))
	for i, c := range record.Commands {
		entries[i] = &raft.Log{Index: record.ID.Index + uint64(i), Type: raft.LogCommand, Data: wrapEnvelope(c)}
	}
	outcomes := make([]metalog.Outcome, len(entries))
	for i, applied := range r.machine.ApplyBatch(entries) {
		response := applied.(response)
		outcomes[i] = metalog.Outcome{Index: entries[i].Index, Result: response.result}
		if response.err != nil {
			outcomes[i].Err = fmt.Errorf("%s: %w", metalog.Key(record.ID), response.err)
		}
	}
	return outcomes
}

func (r recordMachine) Copy() *fsm.State { return r.machine.copyState() }

func (r recordMachine) Replace(s *fsm.State) { r.machine.replace(s) }

package raftstore_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/cluster/raftstore"
)

var errDisk = errors.New("the disk has failed")

func options() raftstore.Options {
	return raftstore.Options{
		NoSync:  true,
		Logger:  hclog.NewNullLogger(),
		SyncDir: func(string) error { return nil },
		CheckCommand: func(data []byte) error {
			if !bytes.HasPrefix(data, []byte("command")) {
				return errors.New("not a command")
			}
			return nil
		},
	}
}

func open(t *testing.T, dir string) *raftstore.Stores {
	t.Helper()
	s, err := raftstore.Open(dir, options())
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.Close()) })
	return s
}

// requireRefused opens twice, because a refusal must neither keep the lock nor remove the evidence.
func requireRefused(t *testing.T, dir, reason string) {
	t.Helper()
	for range 2 {
		_, err := raftstore.Open(dir, options())
		require.ErrorAs(t, err, new(*raftstore.OpenError))
		require.ErrorContains(t, err, reason)
	}
}

func command(index, term uint64) *raft.Log {
	return &raft.Log{Index: index, Term: term, Type: raft.LogCommand, Data: fmt.Append(nil, "command ", index)}
}

// appendCommands stores the entries from first to last, in term 1.
func appendCommands(t *testing.T, s *raftstore.Stores, first, last uint64) {
	t.Helper()
	for i := first; i <= last; i++ {
		require.NoError(t, s.Logs.StoreLog(command(i, 1)))
	}
}

// beginSnapshot returns a snapshot that is written, but not closed.
func beginSnapshot(t *testing.T, store raft.SnapshotStore, index, term uint64) raft.SnapshotSink {
	t.Helper()
	members := raft.Configuration{Servers: []raft.Server{{ID: "n1", Address: "n1"}}}
	_, transport := raft.NewInmemTransport("n1")
	sink, err := store.Create(1, index, term, members, 1, transport)
	require.NoError(t, err)
	_, err = fmt.Fprint(sink, "state at ", index)
	require.NoError(t, err)
	return sink
}

// snapshot stores a snapshot and returns its id.
func snapshot(t *testing.T, store raft.SnapshotStore, index, term uint64) string {
	t.Helper()
	sink := beginSnapshot(t, store, index, term)
	require.NoError(t, sink.Close())
	return sink.ID()
}

func editFile(t *testing.T, name string, edit func([]byte) []byte) {
	t.Helper()
	b, err := os.ReadFile(name)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(name, edit(b), 0o600))
}

func flipLastBit(b []byte) []byte {
	b[len(b)-1] ^= 1
	return b
}

// unchecked returns the store below the checksums.
func unchecked(s *raftstore.Stores) *raftstore.BoltStore {
	return s.Logs.(raftstore.CheckedStore).BoltStore
}

func TestEverythingSurvivesAReopen(t *testing.T) {
	for name, stop := range map[string]func(*raftstore.Stores) error{
		"clean shutdown": (*raftstore.Stores).CloseClean,
		"crash":          func(s *raftstore.Stores) error { return s.Close() },
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			s := open(t, dir)
			entries := []*raft.Log{
				command(1, 1),
				{Index: 2, Term: 2, Type: raft.LogConfiguration, Data: []byte("members"), Extensions: []byte("more")},
			}
			require.NoError(t, s.Logs.StoreLogs(entries))
			require.NoError(t, s.Stable.SetUint64(raftstore.KeyTerm, 2))
			require.NoError(t, s.Stable.Set([]byte("identity"), []byte("n1")))
			id := snapshot(t, s.Snapshots, 1, 1)
			require.NoError(t, stop(s))

			s = open(t, dir)
			for _, want := range entries {
				var got raft.Log
				require.NoError(t, s.Logs.GetLog(want.Index, &got))
				require.Equal(t, *want, got)
			}
			term, err := s.Stable.GetUint64(raftstore.KeyTerm)
			require.NoError(t, err)
			require.EqualValues(t, 2, term)
			identity, err := s.Stable.Get([]byte("identity"))
			require.NoError(t, err)
			require.Equal(t, "n1", string(identity))
			_, err = s.Stable.GetUint64(raftstore.KeyVoteTerm)
			require.True(t, raftstore.IsNotFound(err), "%v", err)
			_, r, err := s.Snapshots.Open(id)
			require.NoError(t, err)
			state, err := io.ReadAll(r)
			require.NoError(t, errors.Join(err, r.Close()))
			require.Equal(t, "state at 1", string(state))
		})
	}
}

func TestEmptyAndLastIndex(t *testing.T) {
	for name, s := range map[string]*raftstore.Stores{"disk": open(t, t.TempDir()), "memory": raftstore.InMemory()} {
		requireLast := func(want uint64) {
			t.Helper()
			last, err := s.LastIndex()
			require.NoError(t, err)
			require.Equal(t, want, last, name)
			empty, err := s.Empty()
			require.NoError(t, err)
			require.Equal(t, want == 0, empty, name)
		}
		require.NoError(t, s.Stable.SetUint64(raftstore.KeyTerm, 1))
		requireLast(0)
		appendCommands(t, s, 1, 3)
		requireLast(3)
		snapshot(t, s.Snapshots, 2, 1)
		requireLast(3)
		require.NoError(t, s.Logs.DeleteRange(1, 3))
		requireLast(2)
	}
}

// After a crash, only the checksums inside the files and the continuity of the log show damage.
func TestOpenRefusesDamageAfterACrash(t *testing.T) {
	type files struct {
		*raftstore.Stores
		snapshotDir string
	}
	changeEntry := func(index uint64, change func(*raft.Log)) func(*testing.T, files) {
		return func(t *testing.T, f files) {
			var entry raft.Log
			require.NoError(t, unchecked(f.Stores).GetLog(index, &entry))
			change(&entry)
			require.NoError(t, unchecked(f.Stores).StoreLog(&entry))
		}
	}
	changeValue := func(key []byte) func(*testing.T, files) {
		return func(t *testing.T, f files) {
			value, err := unchecked(f.Stores).Get(key)
			require.NoError(t, err)
			value[7] ^= 1
			require.NoError(t, unchecked(f.Stores).Set(key, value))
		}
	}
	deleteEntry := func(index uint64) func(*testing.T, files) {
		return func(t *testing.T, f files) { require.NoError(t, f.Logs.DeleteRange(index, index)) }
	}
	for name, c := range map[string]struct {
		damage func(*testing.T, files)
		reason string
	}{
		"data of the first entry": {changeEntry(4, func(l *raft.Log) { flipLastBit(l.Data) }), "entry 4: damaged"},
		"term of the last entry":  {changeEntry(6, func(l *raft.Log) { l.Term++ }), "entry 6: damaged"},
		"type of an entry":        {changeEntry(5, func(l *raft.Log) { l.Type = raft.LogNoop }), "entry 5: damaged"},
		"index of an entry":       {changeEntry(6, func(l *raft.Log) { l.Index++ }), "entry 7: damaged"},
		"short checksum":          {changeEntry(5, func(l *raft.Log) { l.Extensions = l.Extensions[:2] }), "entry 5: damaged"},
		"current term":            {changeValue(raftstore.KeyTerm), "CurrentTerm: damaged"},
		"term of the vote":        {changeValue(raftstore.KeyVoteTerm), "LastVoteTerm: damaged"},
		"hole in the log":         {deleteEntry(5), "read raft log entry 5"},
		"hole after the snapshot": {deleteEntry(4), "a snapshot is lost"},
		"invalid command": {func(t *testing.T, f files) {
			require.NoError(t, f.Logs.StoreLog(&raft.Log{Index: 7, Term: 1, Type: raft.LogCommand, Data: []byte("?")}))
		}, "entry 7: not a command"},
		"lost snapshot": {func(t *testing.T, f files) {
			require.NoError(t, os.RemoveAll(f.snapshotDir))
		}, "a snapshot is lost"},
		"state of the snapshot": {func(t *testing.T, f files) {
			editFile(t, filepath.Join(f.snapshotDir, "state.bin"), flipLastBit)
		}, "state.bin"},
		"members of the snapshot": {func(t *testing.T, f files) {
			editFile(t, filepath.Join(f.snapshotDir, "meta.json"), func(b []byte) []byte {
				return bytes.ReplaceAll(b, []byte(`"n1"`), []byte(`"n2"`))
			})
		}, "meta.json"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			s := open(t, dir)
			id := snapshot(t, s.Snapshots, 3, 1)
			appendCommands(t, s, 4, 6)
			require.NoError(t, s.Stable.SetUint64(raftstore.KeyTerm, 1))
			require.NoError(t, s.Stable.SetUint64(raftstore.KeyVoteTerm, 1))
			require.NoError(t, s.Close())

			s = open(t, dir) // the log may begin right after the snapshot
			c.damage(t, files{s, filepath.Join(dir, "snapshots", id)})
			require.NoError(t, s.Close())
			requireRefused(t, dir, c.reason)
		})
	}
}

func TestOpenRefusesAFileThatIsNoDatabase(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, raftstore.BoltName), bytes.Repeat([]byte("x"), 1<<16), 0o600))
	requireRefused(t, dir, "damaged or unreadable")
	requireRefused(t, dir, "troubleshooting.md")
}

func TestOpenRefusesAnyChangeAfterACleanShutdown(t *testing.T) {
	dir := t.TempDir()
	s := open(t, dir)
	appendCommands(t, s, 1, 3)
	require.NoError(t, s.CloseClean())

	database := filepath.Join(dir, raftstore.BoltName)
	editFile(t, database, flipLastBit) // bbolt does not use this byte
	requireRefused(t, dir, "a file has changed by itself")
	editFile(t, database, flipLastBit)

	// A power loss can bring back a deleted file.
	require.NoError(t, os.WriteFile(filepath.Join(dir, "deleted"), nil, 0o600))
	s = open(t, dir)

	// The checksums of the last shutdown must not condemn what is written before a crash.
	appendCommands(t, s, 4, 4)
	require.NoError(t, s.Close())
	open(t, dir)
}

func TestNoChecksumFileAfterAFailedSnapshot(t *testing.T) {
	dir := t.TempDir()
	o := options()
	o.SyncDir = func(name string) error {
		if name != dir {
			return errDisk
		}
		return nil
	}
	s, err := raftstore.Open(dir, o)
	require.NoError(t, err)
	_, err = s.Snapshots.Create(1, 1, 1, raft.Configuration{}, 1, nil)
	require.ErrorIs(t, err, errDisk)
	require.NoError(t, s.CloseClean())
	require.NoFileExists(t, filepath.Join(dir, raftstore.SumsName))
}

func TestReadsWhatHasNoChecksum(t *testing.T) {
	dir := t.TempDir()
	s := open(t, dir)
	require.NoError(t, unchecked(s).StoreLog(command(1, 1)))
	require.NoError(t, unchecked(s).Set(raftstore.KeyTerm, []byte{0, 0, 0, 0, 0, 0, 0, 7}))
	require.NoError(t, s.Close())

	s = open(t, dir)
	var entry raft.Log
	require.NoError(t, s.Logs.GetLog(1, &entry))
	require.Equal(t, *command(1, 1), entry)
	term, err := s.Stable.GetUint64(raftstore.KeyTerm)
	require.NoError(t, err)
	require.EqualValues(t, 7, term)
}

func TestOpenRefusesALockedDirectory(t *testing.T) {
	dir := t.TempDir()
	open(t, dir)
	_, err := raftstore.Open(dir, options())
	require.ErrorIs(t, err, raftstore.ErrLocked)
}

func TestOpenReplacesAHalfCreatedDatabase(t *testing.T) {
	dir := t.TempDir()
	torn := filepath.Join(dir, raftstore.BoltName+".tmp")
	require.NoError(t, os.WriteFile(torn, []byte("torn"), 0o600))
	appendCommands(t, open(t, dir), 1, 1)
	require.NoFileExists(t, torn)
}

func TestDirectoriesAreSynced(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, open(t, dir).Close())

	o := options()
	o.NoSync = false
	o.SyncDir = func(string) error { return errDisk }
	_, err := raftstore.Open(dir, o)
	require.ErrorIs(t, err, errDisk)

	var synced []string
	o.SyncDir = func(name string) error {
		synced = append(synced, name)
		return nil
	}
	s, err := raftstore.Open(dir, o)
	require.NoError(t, err)
	snapshotDir := filepath.Join(dir, "snapshots", snapshot(t, s.Snapshots, 1, 1))
	require.NoError(t, s.CloseClean())
	require.Equal(t, []string{dir, snapshotDir + ".tmp", snapshotDir, dir}, synced)
}

package cluster

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/cluster/raftlog"
	"github.com/wpd-io/wpd/cluster/raftstore"
	"github.com/wpd-io/wpd/fsm"
)

func TestDataDirRefused(t *testing.T) {
	write := func(name, body string) func(*testing.T, string) {
		return func(t *testing.T, dir string) {
			require.NoError(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o700))
			require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(body), 0o600))
		}
	}
	for _, c := range []struct {
		name   string
		make   func(t *testing.T, dir string)
		reason string
	}{
		{"file", func(t *testing.T, dir string) { require.NoError(t, os.WriteFile(dir, nil, 0o600)) }, "is not a directory"},
		{"below a file", func(t *testing.T, dir string) { require.NoError(t, os.WriteFile(filepath.Dir(dir), nil, 0o600)) }, "can't be opened"},
		{"stranger", write("PG_VERSION", "17"), `it holds "PG_VERSION"`},
		{"garbled version", write(versionName, "one"), `says "one"`},
		{"version 0", write(versionName, "0"), `says "0"`},
		{"raft is a file", write(raftName, ""), "can't be written to"},
		{"foreign raft.db", write("raft/raft.db", "this is not a bolt file, but it is long enough to be one"), "damaged or unreadable raft files"},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), "parent", "dir")
			if c.name == "below a file" {
				require.NoError(t, os.MkdirAll(filepath.Dir(filepath.Dir(dir)), 0o700))
			} else {
				require.NoError(t, os.MkdirAll(filepath.Dir(dir), 0o700))
			}
			c.make(t, dir)
			e := refuse[*DataDirError](t, Config{Dir: dir, Bucket: newBucket()})
			require.ErrorContains(t, e, c.reason)
		})
	}
}

// Nothing is left behind in a directory that is not ours.
func TestStrangerUntouched(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "thesis.tex"), nil, 0o600))
	_ = refuse[*DataDirError](t, Config{Dir: dir, Bucket: newBucket()})
	entries, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Len(t, entries, 1)
}

func TestNewerVersions(t *testing.T) {
	dir, b := t.TempDir(), newBucket()
	require.NoError(t, open(t, dir, b).Close())
	require.NoError(t, os.WriteFile(filepath.Join(dir, versionName), []byte("2\n"), 0o600))
	e := refuse[*VersionError](t, Config{Dir: dir, Bucket: b})
	require.Equal(t, 2, e.Have)

	// The same without the file, as the records in raft's store have it.
	require.NoError(t, os.Remove(filepath.Join(dir, versionName)))
	for _, key := range [][]byte{keySelf, keyBoot} {
		was := stableGet(t, dir, key)
		stableSet(t, dir, key, bytes.Replace(was, []byte(`"version":1`), []byte(`"version":2`), 1))
		_ = refuse[*VersionError](t, Config{Dir: dir, Bucket: b})
		stableSet(t, dir, key, bytes.Replace(was, []byte(`"version":1`), []byte(`"version":1,"x":`), 1))
		_, err := Open(t.Context(), Config{Dir: dir, Bucket: b})
		require.ErrorContains(t, err, string(key))
		stableSet(t, dir, key, was)
	}
	require.Equal(t, uint64(2), open(t, dir, b).Boot())
}

// withStores runs f on the stores of a closed data directory.
func withStores(t *testing.T, dir string, f func(*raftstore.Stores)) {
	t.Helper()
	d, err := openDataDir(dir)
	require.NoError(t, err)
	s, err := openStores(d, false, raftlog.New(discard()))
	require.NoError(t, err)
	f(s)
	require.NoError(t, errors.Join(s.Close(), d.close()))
}

func stableGet(t *testing.T, dir string, key []byte) (val []byte) {
	withStores(t, dir, func(s *raftstore.Stores) {
		var err error
		val, err = s.Stable.Get(key)
		require.NoError(t, err)
	})
	return val
}

func stableSet(t *testing.T, dir string, key, val []byte) {
	withStores(t, dir, func(s *raftstore.Stores) { require.NoError(t, s.Stable.Set(key, val)) })
}

// A power loss while the first pages of raft.db are written: whatever is left of them,
// the next start makes it anew.
func TestFirstPagesTorn(t *testing.T) {
	for _, left := range []int{0, 1, 6144, 8192, 12_288} {
		dir, b := t.TempDir(), newBucket()
		require.NoError(t, open(t, dir, b).Close())
		name := filepath.Join(dir, raftName, raftstore.BoltName)
		whole, err := os.ReadFile(name)
		require.NoError(t, err)
		require.NoError(t, os.RemoveAll(filepath.Dir(name)))
		require.NoError(t, os.Mkdir(filepath.Dir(name), 0o700))
		require.NoError(t, os.WriteFile(name+".tmp", whole[:left], 0o600))
		m := open(t, dir, newBucket())
		propose(t, m, "a")
		require.NoFileExists(t, name+".tmp")
	}
}

// A crash between the two writes of raft's own bootstrap.
func TestBootstrapHalfWay(t *testing.T) {
	dir, b := t.TempDir(), newBucket()
	withStores(t, dir, func(s *raftstore.Stores) { require.NoError(t, s.Stable.SetUint64(raftstore.KeyTerm, 1)) })
	propose(t, open(t, dir, b), "a")
}

// A raft log that lost its beginning, an entry, or an entry's bytes.
func TestRaftLogDamaged(t *testing.T) {
	for name, damage := range map[string]func(t *testing.T, s *raftstore.Stores, last uint64){
		"beginning lost": func(t *testing.T, s *raftstore.Stores, _ uint64) { require.NoError(t, s.Logs.DeleteRange(1, 2)) },
		"entry lost": func(t *testing.T, s *raftstore.Stores, last uint64) {
			require.NoError(t, s.Logs.DeleteRange(last-1, last-1))
		},
		"bit flipped": func(t *testing.T, s *raftstore.Stores, last uint64) {
			var l raft.Log
			for l.Type != raft.LogCommand || len(l.Data) == 0 {
				require.NoError(t, s.Logs.GetLog(last, &l))
				last--
			}
			l.Data[len(l.Data)-1] ^= 4
			require.NoError(t, s.Logs.StoreLog(&l))
		},
		// Another type, and a command is passed over; another term, and raft takes
		// entries for those of another leader.
		"type changed": change(func(l *raft.Log) { l.Type = raft.LogNoop }),
		"term changed": change(func(l *raft.Log) { l.Term ^= 1 << 40 }),
		"vote changed": func(t *testing.T, s *raftstore.Stores, _ uint64) {
			raw := s.Stable.(raftstore.CheckedStore).BoltStore
			v, err := raw.Get(raftstore.KeyVoteTerm)
			require.NoError(t, err)
			v[7] ^= 1
			require.NoError(t, raw.Set(raftstore.KeyVoteTerm, v))
		},
		"command truncated": func(t *testing.T, s *raftstore.Stores, last uint64) {
			require.NoError(t, s.Logs.StoreLog(&raft.Log{Index: last + 1, Term: 9, Type: raft.LogCommand, Data: []byte{1}}))
		},
	} {
		t.Run(name, func(t *testing.T) {
			dir, b := t.TempDir(), newBucket()
			m := open(t, dir, b)
			propose(t, m, "a")
			propose(t, m, "b")
			require.NoError(t, m.Close())
			withStores(t, dir, func(s *raftstore.Stores) {
				last, err := s.Logs.LastIndex()
				require.NoError(t, err)
				damage(t, s, last)
			})
			e := refuse[*DataDirError](t, Config{Dir: dir, Bucket: b})
			require.ErrorContains(t, e, "damaged raft files")
		})
	}
}

// asAfterCrash makes a node that was stopped one that was not: nothing says what it
// left.
func asAfterCrash(t *testing.T, dir string) {
	require.NoError(t, os.Remove(filepath.Join(dir, raftName, raftstore.SumsName)))
}

// A write that failed may be readable until the power goes: what was read then says
// nothing of what the next start has to find.
func TestNothingNotedAfterFailure(t *testing.T) {
	dir, b := t.TempDir(), newBucket()
	for round, trouble := range []func(s *raftstore.Stores) error{
		func(*raftstore.Stores) error { return nil },
		func(s *raftstore.Stores) error { return s.Logs.StoreLog(&raft.Log{Index: 1 << 40}) },
		func(s *raftstore.Stores) error { return s.Logs.DeleteRange(1, 1) },
		func(s *raftstore.Stores) error { return s.Stable.SetUint64([]byte("x"), 1) },
	} {
		require.NoError(t, open(t, dir, b).Close())
		d, err := openDataDir(dir)
		require.NoError(t, err)
		s, err := openStores(d, false, raftlog.New(discard()))
		require.NoError(t, err)
		if round > 0 {
			require.NoError(t, s.Close()) // nothing can be written any more
			require.Error(t, trouble(s))
		}
		require.NoError(t, errors.Join(s.CloseClean(), d.close()))
		_, err = os.Stat(filepath.Join(dir, raftName, raftstore.SumsName))
		require.Equal(t, round > 0, errors.Is(err, fs.ErrNotExist), "round %d: %v", round, err)
	}
	propose(t, open(t, dir, b), "a")
}

// change changes the last command in the raft log, below its checksum.
func change(how func(l *raft.Log)) func(t *testing.T, s *raftstore.Stores, last uint64) {
	return func(t *testing.T, s *raftstore.Stores, last uint64) {
		raw := s.Logs.(raftstore.CheckedStore).BoltStore
		var l raft.Log
		for ; l.Data == nil || l.Type != raft.LogCommand; last-- {
			l = raft.Log{}
			require.NoError(t, raw.GetLog(last, &l))
		}
		how(&l)
		require.NoError(t, raw.StoreLog(&l))
	}
}

// One bit in any of raft's files, while the node is down: a second head of bbolt's, the
// number of records on a page, the index of a snapshot. None of these has a checksum
// that shows it.
func TestChangedWhileDown(t *testing.T) {
	dir, b := t.TempDir(), newBucket()
	m := open(t, dir, b)
	propose(t, m, "a")
	require.NoError(t, m.group.raft.Snapshot().Error())
	propose(t, m, "b")
	require.NoError(t, m.Close())
	files := 0
	require.NoError(t, filepath.WalkDir(filepath.Join(dir, raftName), func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		files++
		whole, err := os.ReadFile(path)
		require.NoError(t, err)
		for _, at := range []int{0, 10, len(whole) / 2, len(whole) - 1} {
			damaged := bytes.Clone(whole)
			damaged[at] ^= 1
			require.NoError(t, os.WriteFile(path, damaged, 0o600))
			e := refuse[*DataDirError](t, Config{Dir: dir, Bucket: b})
			require.ErrorContains(t, e, "changed by itself", "%s, byte %d", path, at)
		}
		return os.WriteFile(path, whole, 0o600)
	}))
	require.Equal(t, 5, files)
	// After a crash, too, no snapshot is believed that names other members.
	meta, err := filepath.Glob(filepath.Join(dir, raftName, "snapshots", "*", "meta.json"))
	require.NoError(t, err)
	require.Len(t, meta, 1)
	whole, err := os.ReadFile(meta[0])
	require.NoError(t, err)
	damaged := bytes.Replace(whole, []byte(m.me.Identity), []byte(newIdentity(m.me.Name)), 1)
	require.NotEqual(t, whole, damaged)
	require.NoError(t, os.WriteFile(meta[0], damaged, 0o600))
	asAfterCrash(t, dir)
	require.ErrorContains(t, refuse[*DataDirError](t, Config{Dir: dir, Bucket: b}), "changed by itself")
	require.NoError(t, os.WriteFile(meta[0], whole, 0o600))
	require.NoError(t, open(t, dir, b).Close())
}

// Whatever becomes of the file, opening it ends in an error or in a member,
// never in a panic; and no panic comes later.
func TestBoltFileDamaged(t *testing.T) {
	dir, b := t.TempDir(), newBucket()
	m := open(t, dir, b)
	for i := range 20 {
		propose(t, m, string(rune('a'+i)))
	}
	require.NoError(t, m.Close())
	name := filepath.Join(raftName, raftstore.BoltName)
	whole, err := os.ReadFile(filepath.Join(dir, name))
	require.NoError(t, err)
	const page = 4096
	failed := 0
	for at := 0; at < len(whole); at += page {
		for _, how := range []string{"zeroed", "garbled", "truncated"} {
			damaged := bytes.Clone(whole)
			switch how {
			case "zeroed":
				clear(damaged[at:min(at+page, len(damaged))])
			case "garbled":
				for i := range damaged[at:min(at+page, len(damaged))] {
					damaged[at+i] ^= byte(i*7 + 1)
				}
			case "truncated":
				damaged = damaged[:at]
			}
			if bytes.Equal(damaged, whole) {
				continue
			}
			d, bucket := copyDir(t, dir), newBucket()
			for key, body := range b.objects {
				bucket.put(key, string(body))
			}
			require.NoError(t, os.WriteFile(filepath.Join(d, name), damaged, 0o600))
			asAfterCrash(t, d)
			m, err := Open(t.Context(), Config{Dir: d, Bucket: bucket})
			if err != nil {
				failed++
				continue
			}
			_, err = m.Grant(t.Context(), fsm.Grant{Window: 8})
			t.Log(at, how, "opened:", err)
			_ = m.Close()
		}
	}
	t.Logf("%d pages, %d refused", len(whole)/page, failed)
	require.NotZero(t, failed)
}

func TestHiddenFilesInANewDirectory(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, ".keep"), nil, 0o600))
	require.NoError(t, os.Mkdir(filepath.Join(dir, ".snapshot"), 0o700))
	require.NoError(t, os.Mkdir(filepath.Join(dir, "lost+found"), 0o700))
	require.NoError(t, open(t, dir, newBucket()).Close())
	require.FileExists(t, filepath.Join(dir, ".keep"))
}

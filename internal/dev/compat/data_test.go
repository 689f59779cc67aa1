package compat_test

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/parquet-go/parquet-go"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/dev/compat"
	"github.com/wpd-io/wpd/internal/dev/testenv"
)

// eachData runs a test on a copy of the data of each release that has at least the feature level.
func eachData(t *testing.T, level uint64, test func(t *testing.T, data compat.Data)) {
	t.Parallel()
	for _, r := range compat.Releases() {
		if r.Level(t) >= level {
			t.Run(r.Name(), func(t *testing.T) { test(t, r.Data(t)) })
		}
	}
}

// isBrief reports whether a test ends once it has read and continued all of the data. The further steps read back
// what the current code has written. Outside the gate, they run only at the lowest and the highest released feature level.
func isBrief(t *testing.T, data compat.Data) bool {
	t.Helper()
	releases := compat.Releases()
	between := data.Level > releases[0].Level(t) && data.Level < releases[len(releases)-1].Level(t)
	return testenv.Scale(between, false)
}

// TestStoredData starts all released nodes on their bucket and data directories, and goes on writing.
func TestStoredData(t *testing.T) {
	eachData(t, 1, func(t *testing.T, data compat.Data) {
		if len(data.Peers) == 0 {
			continueLogs(t, data)
			return
		}
		s := serve(t, data)
		requireMembers(t, s, data.Kafka)
		useData(t, s, data)
		requireTokens(t, s.dial(t), data.Tokens)
		continueExport(t, s, data)

		s.wpd(t, "backup", "--to", data.Backup)
		copied := ofBackup(t, data)

		if data.Level >= 5 {
			continueTopicExport(t, s, data)
			replaceKey(t, s, logNamed(data.Logs, "table"))
		}
		if data.Level >= 6 {
			upgrade(t, s, data)
			continueLevel6(t, s, &data)
		}
		if data.Level >= 7 {
			continueLevel7(t, s, data)
		}
		s.wpd(t, "gc", "run", "--wait", "--keep-trash=false")
		if !isBrief(t, data) {
			useData(t, s, data)
		}
		s.stop()
		verify(t, data.Bucket)
		if data.KeyStore != "" { // with keys, it also authenticates the entries
			run(t, current(t), nil, append([]string{"verify", "--bucket", data.Bucket}, keyFlags(data)...)...)
		}
		if !isBrief(t, data) {
			useData(t, serve(t, recoveredBackup(t, copied)), copied)
		}
	})
}

// continueLevel6 goes on with the trash, the mirror and the defaults for new topics, and notes the changes in data.
func continueLevel6(t *testing.T, s server, data *compat.Data) {
	t.Helper()
	restoreTrash(t, s, *data)
	data.Trash = nil
	continueMirror(t, s, *data)
	requireTopicDefaults(t, s)
}

// continueLevel7 uses what reads do not show: the id of an append, the span of a large value, and a mirror's stop.
func continueLevel7(t *testing.T, s server, data compat.Data) {
	t.Helper()
	client := s.dial(t)
	repeatConditional(t, client, logNamed(data.Logs, "conditional"))
	trimInterleaved(t, client, logNamed(data.Logs, "interleaved"))
	requireStop(t, s)
}

// upgrade raises the feature level, which must still be the release's, or the one that a start migrates to.
func upgrade(t *testing.T, s server, data compat.Data) {
	t.Helper()
	var result struct {
		From  uint64 `json:"from"`
		Level uint64 `json:"feature_level"`
	}
	require.NoError(t, json.Unmarshal([]byte(s.wpd(t, "cluster", "upgrade", "-o", "json")), &result))
	require.Equal(t, max(data.Level, fsm.LevelServed), result.From)
	require.Equal(t, fsm.FeatureLevel, result.Level)
}

// ofBackup returns a deep copy of data for a new node on the backup.
func ofBackup(t *testing.T, data compat.Data) (clone compat.Data) {
	t.Helper()
	b, err := json.Marshal(data)
	require.NoError(t, err)
	require.NoError(t, json.Unmarshal(b, &clone))
	clone.Bucket, clone.DataDir, clone.Peers = data.Backup, filepath.Join(t.TempDir(), "new"), nil
	return clone
}

// recoveredBackup recovers the result of ofBackup. A copy with a history must go into another bucket.
func recoveredBackup(t *testing.T, data compat.Data) compat.Data {
	t.Helper()
	if data.Level < 6 {
		return recovered(t, data)
	}
	data.Bucket = "file://" + filepath.ToSlash(t.TempDir())
	run(t, current(t), nil, append([]string{"cluster", "recover", "--from", data.Backup}, recoverFlags(data, data.DataDir)...)...)
	return data
}

// TestStoredSnapshot restores the released metadata snapshot into a new data directory.
func TestStoredSnapshot(t *testing.T) {
	eachData(t, 1, func(t *testing.T, data compat.Data) {
		dir := filepath.Join(t.TempDir(), "restored")
		run(t, current(t), nil, append([]string{"cluster", "snapshot", "restore", data.Snapshot}, recoverFlags(data, dir)...)...)
		data.DataDir, data.Peers = dir, nil
		continueLogs(t, data)
	})
}

// TestStoredBackup runs a new node on the released backup.
func TestStoredBackup(t *testing.T) {
	eachData(t, 2, func(t *testing.T, data compat.Data) {
		verify(t, data.Backup)
		if data.Level >= 6 {
			requireHistory(t, data)
		}
		data.Logs = data.BackupLogs
		continueLogs(t, recoveredBackup(t, ofBackup(t, data)))
	})
}

// requireHistory reads the earlier of the backup's two runs, which lacks the last batch of "orders".
func requireHistory(t *testing.T, data compat.Data) {
	t.Helper()
	var listed struct{ Runs []struct{ Time time.Time } }
	require.NoError(t, json.Unmarshal([]byte(run(t, current(t), nil, "backup", "list", "--bucket", data.Backup, "-o", "json")), &listed))
	require.Len(t, listed.Runs, 2)
	earlier := slices.MinFunc([]time.Time{listed.Runs[0].Time, listed.Runs[1].Time}, time.Time.Compare)
	read := run(t, current(t), nil, "read", "orders", "--format=json", "--bucket", data.Backup, "--at", earlier.Format(time.RFC3339Nano))
	require.Equal(t, len(logNamed(data.BackupLogs, "orders").Entries)-3, strings.Count(read, "\n"))
}

// TestStoredSecrets uses the secrets of the released tokens. Without TLS only a single node
// checks tokens, so it recovers one.
func TestStoredSecrets(t *testing.T) {
	eachData(t, 3, func(t *testing.T, data compat.Data) {
		const secret = "root-token-of-this-test"
		file := filepath.Join(t.TempDir(), "root.token")
		require.NoError(t, os.WriteFile(file, []byte(secret), 0o600))
		s := serve(t, recovered(t, data), "--root-token-file", file)
		root := s.dial(t, wpd.WithToken(secret))
		for _, token := range data.Tokens {
			if token.State == wpd.TokenRevoked {
				_, err := wpd.Dial(t.Context(), s.grpc, wpd.WithToken(token.Secret))
				require.ErrorIs(t, err, wpd.ErrUnauthenticated)
				continue
			}
			require.NoError(t, root.ResumeToken(t.Context(), token.Name)) // the recovery suspended it
			if token.User != "" {
				requirePassword(t, s, token)
			} else if !token.ClientCertificate && token.Claim == "" {
				client := s.dial(t, wpd.WithToken(token.Secret))
				log, err := client.Log(t.Context(), "orders")
				require.NoError(t, err)
				requireLog(t, log, logNamed(data.Logs, "orders"))
				require.ErrorIs(t, client.Delete(t.Context(), "orders"), wpd.ErrNotAllowed)
			}
		}
		requireTokens(t, root, data.Tokens)
	})
}

func requireTokens(t *testing.T, client *wpd.Client, tokens []compat.Token) {
	t.Helper()
	var want []wpd.Token
	for _, token := range tokens {
		token.Version = max(token.Version, 1) // releases below level 6 had no versions, and no change of a token
		want = append(want, token.Token)
	}
	got, err := client.Tokens(t.Context())
	require.NoError(t, err)
	require.Empty(t, cmp.Diff(want, got))
}

func logNamed(logs []compat.Log, name string) *compat.Log {
	return &logs[slices.IndexFunc(logs, func(l compat.Log) bool { return l.Name == name })]
}

// continueExport requires that a further run adds exactly the missing entries, with the released columns.
func continueExport(t *testing.T, s server, data compat.Data) {
	t.Helper()
	before := exported(t, data)
	var report struct{ Entries int }
	require.NoError(t, json.Unmarshal([]byte(s.wpd(t, "export", "events", "--to", data.Export, "-o", "json")), &report))
	var want []exportedRow
	for _, e := range logNamed(data.Logs, "events").Entries {
		want = append(want, exportedRow{int64(e.LSN), e.Data, int64(e.LSN)})
	}
	require.Equal(t, want, exported(t, data))
	require.Equal(t, len(want)-len(before), report.Entries)
}

// continueTopicExport requires that the export has each committed record once after a further run.
func continueTopicExport(t *testing.T, s server, data compat.Data) {
	t.Helper()
	type row struct {
		Partition int32  `parquet:"partition"`
		Offset    int64  `parquet:"offset"`
		Value     []byte `parquet:"value,optional"`
	}
	const files = "part=*/day=*/*.parquet"
	require.NotEmpty(t, glob(t, data.TopicExport, files))
	s.wpd(t, "topic", "export", "payments", "--to", data.TopicExport)
	var want, got []row
	for p, records := range topicNamed(data.Kafka.Topics, "payments").Partitions {
		for _, r := range records {
			want = append(want, row{int32(p), r.Offset, r.Value})
		}
	}
	for _, file := range glob(t, data.TopicExport, files) {
		rows, err := parquet.ReadFile[row](file)
		require.NoError(t, err)
		got = append(got, rows...)
	}
	require.Equal(t, want, got)
}

type exportedRow struct {
	LSN  int64  `parquet:"lsn"`
	Data []byte `parquet:"data"`
	N    int64  `parquet:"n,optional"`
}

// exported returns the rows of all files of the export, by LSN.
func exported(t *testing.T, data compat.Data) (all []exportedRow) {
	t.Helper()
	for _, file := range glob(t, data.Export, "day=*/*.parquet") {
		rows, err := parquet.ReadFile[exportedRow](file)
		require.NoError(t, err)
		all = append(all, rows...)
	}
	slices.SortFunc(all, func(a, b exportedRow) int { return int(a.LSN - b.LSN) })
	return all
}

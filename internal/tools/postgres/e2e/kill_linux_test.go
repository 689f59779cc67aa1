package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/internal/tools/postgres"
)

// script is pgbench's usual transaction. Each row of the history also names its client.
const script = `\set aid random(1, 100000)
\set tid random(1, 10)
\set delta random(-5000, 5000)
BEGIN;
UPDATE pgbench_accounts SET abalance = abalance + :delta WHERE aid = :aid;
UPDATE pgbench_tellers SET tbalance = tbalance + :delta WHERE tid = :tid;
UPDATE pgbench_branches SET bbalance = bbalance + :delta WHERE bid = 1;
INSERT INTO pgbench_history (tid, bid, aid, delta, mtime, filler) VALUES (:tid, 1, :aid, :delta, now(), ':round :client_id');
END;
`

// Each round kills the primary under pgbench, and goes on with a restored successor. Before that, it
// kills the receiver, the node that writes the log, both or neither, and waits until commits go on.
func TestKills(t *testing.T) {
	w := newWorld(t).startNodes(3)
	rounds := testenv.Cases(1, testenv.Pick(4, 20)) // four rounds have each combination of kills
	s := w.initdb(16)
	w.run("pgbench", "-h", s.socket, "-i", "-q")
	s.sql("CREATE EXTENSION amcheck")
	scriptFile := w.path("script")
	require.NoError(t, os.WriteFile(scriptFile, []byte(script), 0o644))
	const clients = 4
	rows := 0

	for round := range rounds {
		active, spare := s.receive(), w.pg("receive", "--dsn", s.dsn())
		spare.says("standing by")
		logs := w.mkdir("logs")
		load := w.start("pgbench", "-h", s.socket, "-n", "-f", scriptFile, "-D", fmt.Sprint("round=", round), "-c", fmt.Sprint(clients), "-T", "3600", "-l", "--log-prefix", logs+"/log")
		commitsGoOn := func() {
			const count = "SELECT count(*) FROM pgbench_history"
			from := number(t, s.sql(count))
			w.until("commits go on", func() bool { return number(t, s.sql(count)) > from+100 })
		}
		commitsGoOn()
		if round%7 == 0 {
			s.backup()
			w.wpd("pg", "expire", "db", "--keep", "1")
		}
		if round%2 == 0 {
			active.kill()
			spare.says("msg=streaming")
			commitsGoOn()
		}
		if round%4 < 2 {
			var log struct{ Writer string }
			w.json(&log, "log", "show", fmt.Sprint("db/wal/", round+1))
			writer := w.nodes[number(t, strings.TrimPrefix(log.Writer, "n"))-1]
			writer.kill()
			commitsGoOn()
			w.restart(writer)
		}
		require.True(t, load.running(), load.stderr.String())
		s.kill()
		require.NoError(t, os.RemoveAll(s.data))
		if round%3 == 0 { // otherwise the receivers outlive the primary
			active.kill()
			spare.kill()
		}
		require.Equal(t, 2, load.wait(), "pgbench lost its server")

		data := w.restore("--failover")
		active.kill()
		spare.kill()
		w.verifyBackup(data)
		s = w.open(data)
		all := 0
		for client, acknowledged := range acknowledgedBy(t, logs, clients) {
			stored := number(t, s.sql(fmt.Sprintf("SELECT count(*) FROM pgbench_history WHERE filler = '%d %d'", round, client)))
			require.Contains(t, []int{acknowledged, acknowledged + 1}, stored, "round %d, client %d", round, client) // one commit was in flight
			all, rows = all+acknowledged, rows+stored
		}
		require.Greater(t, all, 50)
		require.Equal(t, rows, number(t, s.sql("SELECT count(*) FROM pgbench_history")), "the rows of earlier rounds")
		sum := s.sql("SELECT sum(delta) FROM pgbench_history")
		for _, query := range []string{"abalance) FROM pgbench_accounts", "tbalance) FROM pgbench_tellers", "bbalance) FROM pgbench_branches"} {
			require.Equal(t, sum, s.sql("SELECT sum("+query))
		}
		// Without a receiver, a commit that has pruned a page would wait.
		w.run("pg_amcheck", "--heapallindexed", "dbname=postgres host="+s.socket+" options=-csynchronous_commit=local")
		t.Logf("round %d: all %d acknowledged transactions are there", round+1, all)
	}
}

// acknowledgedBy counts each client's transactions in pgbench's log.
func acknowledgedBy(t *testing.T, dir string, clients int) []int {
	files, err := filepath.Glob(dir + "/*")
	require.NoError(t, err)
	require.Len(t, files, 1)
	text, err := os.ReadFile(files[0])
	require.NoError(t, err)
	counts := make([]int, clients)
	for line := range strings.Lines(string(text)) {
		counts[number(t, strings.Fields(line)[0])]++
	}
	return counts
}

// verifyBackup checks a restored directory against its manifest, and parses the WAL that makes it consistent.
func (w *world) verifyBackup(data string) {
	status, wal := w.status(), w.mkdir("wal")
	b, size := status.Backups[len(status.Backups)-1], postgres.Position(status.SegmentSize)
	for p := b.Start - b.Start%size; p < b.End; p += size {
		name := fmt.Sprintf("%08X%08X%08X", b.Timeline, uint32(p>>32), uint32(p)/uint32(size))
		w.wpd("pg", "fetch", "db", name, filepath.Join(wal, name))
	}
	require.Contains(w, w.run("pg_verifybackup", "-w", wal, data), "successfully verified")
	require.NoError(w, os.RemoveAll(wal))
}

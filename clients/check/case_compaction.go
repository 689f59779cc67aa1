//go:build unix

package main

import (
	"os/exec"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
)

func readCompactedLog(t *trial) {
	t.useOwnCluster(1)
	compaction := wpd.Compaction{Enabled: true, TombstoneAge: time.Microsecond, MaxLag: time.Microsecond}
	stored, err := t.cluster.Client.Create(t.ctx, "prices", wpd.LogConfig{Compaction: compaction})
	require.NoError(t, err)
	client := t.connect(nil)
	log := t.openLog(client, stored)
	t.storeEntries(stored, keyed("apple", "3"), keyed("pear", "4"), keyed("apple", "5"))
	t.collect()

	t.wantRefusal(t.readAll(log, fields{"to": "3"}).Error, "REPLACED_VALUES")
	t.wantRead(t.readAll(log, fields{"to": "3", "strict": false}), "4")
	t.wantRead(t.readAll(log, fields{"backward": true}), "5", "4")
	t.wantRead(t.readAll(log, fields{"last": 1}), "5")

	// Three readers get the table. Then a tombstone ahead of them expires.
	consumer := t.open(log, "read", fields{"cursor": "billing"})
	ofLog := t.next(consumer, 2)
	t.wantRead(ofLog, "4", "5")
	t.call(log, "commitCursor", fields{"name": "billing", "reader": consumer})
	ofPrefix := t.drain(t.tryOpen(client, "readPrefix", fields{"prefix": "prices"}))
	t.wantRead(ofPrefix, "4", "5")
	t.storeEntries(stored, wpd.Tombstone([]byte("apple")), keyed("plum", "2"))
	t.await("the tombstone to expire", func() bool {
		t.collect()
		return t.info(stored).Cleaning.DroppedTombstone > 0
	})

	t.wantRefusal(t.readAll(log, fields{"cursor": "billing"}).Error, "MISSED_DELETIONS")
	t.wantCursor(stored, 4)
	t.wantRefusal(t.readAll(log, fields{"position": ofLog.Position}).Error, "MISSED_DELETIONS")
	t.wantRefusal(t.drain(t.tryOpen(client, "readPrefix", fields{"prefix": "prices", "position": ofPrefix.Position})).Error, "MISSED_DELETIONS")
	t.wantRead(t.readAll(log, fields{"position": ofLog.Position, "strict": false}), "2")

	// A rebuild has never seen the deleted value, so it may pause before the tombstone's LSN.
	rebuild := t.open(log, "read", fields{"cursor": "rebuild"})
	paused := t.next(rebuild, 1)
	t.wantRead(paused, "4")
	t.call(log, "commitCursor", fields{"name": "rebuild", "reader": rebuild})
	t.wantRead(t.readAll(log, fields{"cursor": "rebuild"}), "2")
	t.wantRead(t.readAll(log, fields{"position": paused.Position}), "2")
}

func keyed(key, value string) wpd.Entry { return wpd.Keyed([]byte(key), []byte(value)) }

// collect runs a cycle of garbage collection, which cleans the compacted logs.
func (t *trial) collect() {
	output, err := exec.CommandContext(t.ctx, t.suite.binary, "gc", "run", "--wait", "--addr", t.cluster.Addrs()).CombinedOutput()
	require.NoError(t, err, "%s", output)
}

//go:build unix

package main

import (
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
)

func (t *trial) wantLSNs(r reply, from, to wpd.LSN) {
	t.succeeded(r)
	require.Equal(t, [2]wpd.LSN{from, to}, [2]wpd.LSN{r.FromLSN, r.ToLSN}, "fromLsn and toLsn")
}

func appendIfTail(t *trial) {
	stored, log := t.begin()
	request := fields{"expectedTail": "1", "entries": entriesOf("a", "b")}
	t.wantLSNs(t.try(log, "appendIf", request), 1, 3)

	// An equal call is a new append, not a repeat.
	mismatch := t.wantError(t.try(log, "appendIf", request).Error, "TailMismatchError")
	require.EqualValues(t, 3, mismatch.Tail)
	mismatch = t.wantError(t.try(log, "appendIf", fields{"expectedTail": decimal(highTerm), "entries": entriesOf("x")}).Error, "TailMismatchError")
	require.EqualValues(t, 3, mismatch.Tail)

	t.wantLSNs(t.try(log, "appendIf", fields{"expectedTail": "3", "entries": entriesOf("c")}), 3, 4)
	t.wantStored(stored, "a", "b", "c")
}

func appendIfWithLostAnswer(t *trial) {
	stored, log := t.begin()
	t.loseAnswer(stored, 3, log, "appendIf", fields{"expectedTail": "1", "entries": entriesOf("a", "b")})
	t.store(stored, "between")
	t.proxy.Unblock()
	t.wantLSNs(t.receive(), 1, 3)

	// After a trim, the repeat is refused, because nothing tells any more whether the first attempt was stored.
	t.loseAnswer(stored, 5, log, "appendIf", fields{"expectedTail": "4", "entries": entriesOf("c")})
	t.wantStored(stored, "a", "b", "between", "c")
	require.NoError(t, stored.Trim(t.ctx, 5))
	t.proxy.Unblock()
	if r := t.receive(); r.Error != nil {
		t.wantTrimmedRepeat(r.Error)
	} else {
		t.wantLSNs(r, 4, 5) // a node that did not know of the trim yet has answered
	}
	require.EqualValues(t, 5, t.tail(stored))
}

func appendIfWithUnknownOutcome(t *trial) {
	const timeoutMs = 5000 // the first attempt must reach the log within it, also on a busy machine
	stored := t.create("log")
	log := t.openLog(t.connect(fields{"timeoutMs": timeoutMs}), stored)
	request := fields{"expectedTail": "1", "entries": entriesOf("a"), "id": "order-7"}
	t.loseAnswer(stored, 2, log, "appendIf", request)
	t.wantError(t.receive().Error, "UnknownOutcomeError")
	t.store(stored, "between")
	t.proxy.Unblock()

	// With the caller's id, the same call gets the first result, also from another client.
	log = t.openLog(t.connect(nil), stored)
	t.wantLSNs(t.try(log, "appendIf", request), 1, 2)
	request["entries"] = entriesOf("other")
	t.wantRefusal(t.try(log, "appendIf", request).Error, "INVALID")
	t.wantStored(stored, "a", "between")
}

// twoLogs is the logs of an atomic append, as the Go client and the library have them.
type twoLogs struct {
	client object
	stored [2]*wpd.Log
	logs   [2]object
}

func (t *trial) beginTwoLogs() twoLogs {
	two := twoLogs{client: t.connect(nil), stored: [2]*wpd.Log{t.create("debits", "opening"), t.create("credits")}}
	for i, stored := range two.stored {
		two.logs[i] = t.openLog(two.client, stored)
	}
	return two
}

// transfer is an atomic append to both logs, with a condition for the first.
func (two twoLogs) transfer(ifTail wpd.LSN) fields {
	return fields{"parts": []fields{
		{"log": two.logs[0], "entries": entriesOf("debit"), "ifTail": decimal(ifTail)},
		{"log": two.logs[1], "entries": entriesOf("credit", "fee")},
	}}
}

// wantOneTransfer requires the first transfer's reply, and that the logs have no other.
func (t *trial) wantOneTransfer(two twoLogs, r reply) {
	require.Equal(t, []result{{FromLSN: 2, ToLSN: 3}, {FromLSN: 1, ToLSN: 3}}, t.succeeded(r).Results)
	t.wantStored(two.stored[0], "opening", "debit")
	t.wantStored(two.stored[1], "credit", "fee")
}

func appendAtomically(t *trial) {
	two := t.beginTwoLogs()
	r := t.try(two.client, "appendAtomic", two.transfer(2))
	t.wantOneTransfer(two, r)

	mismatch := t.wantError(t.try(two.client, "appendAtomic", two.transfer(2)).Error, "TailMismatchError")
	require.Greater(t, mismatch.Tail, wpd.LSN(2))
	t.wantOneTransfer(two, r)

	// The markers of transactions take LSNs, and a reader's position must pass them.
	read := t.readAll(two.logs[1], fields{"from": "earliest", "linearizable": true})
	t.wantRead(read, "credit", "fee")
	require.Greater(t, t.positionOf(read).NextLSN, wpd.LSN(3))

	t.call(two.client, "appendAtomic", two.transfer(t.tail(two.stored[0])))
	t.wantStored(two.stored[1], "credit", "fee", "credit", "fee")
}

func appendAtomicallyWithLostAnswer(t *trial) {
	const tailAfterCommit = 4 // two entries and the marker
	two := t.beginTwoLogs()
	t.loseAnswer(two.stored[1], tailAfterCommit, two.client, "appendAtomic", two.transfer(2))
	t.proxy.Unblock()
	t.wantOneTransfer(two, t.receive())
}

// repeatAtomicAppend repeats from another client, as a program does after a crash.
func repeatAtomicAppend(t *trial) {
	two := t.beginTwoLogs()
	transfer := func(sequence string, ifTail wpd.LSN) reply {
		request := two.transfer(ifTail)
		request["id"] = t.flatName("transfers")
		request["sequence"] = sequence
		return t.try(two.client, "appendAtomic", request)
	}
	t.wantOneTransfer(two, transfer("7", 2))
	two.client = t.connect(nil)
	for i, stored := range two.stored {
		two.logs[i] = t.openLog(two.client, stored)
	}
	t.wantOneTransfer(two, transfer("7", 2))

	t.succeeded(transfer("8", t.tail(two.stored[0])))
	t.wantRefusal(transfer("7", 2).Error, "SEQUENCE")
	t.wantStored(two.stored[0], "opening", "debit", "debit")
}

func createByAppend(t *trial) {
	client := t.connect(nil)
	request := fields{"name": t.prefix + "log", "expectedTail": "1", "entries": entriesOf("a"), "id": "opened"}
	t.wantError(t.try(client, "appendIfByName", request).Error, "NotFoundError")
	request["create"] = fields{"contentType": "text/plain", "ttlMs": hourMs}
	for range 2 {
		t.wantLSNs(t.try(client, "appendIfByName", request), 1, 2)
	}
	stored := t.find("log")
	require.Equal(t, logConfig{MaxEntryBytes: 1 << 20, ContentType: "text/plain", TTLMs: hourMs, Durability: "bucket"}, describeLog(t.info(stored)).Config)

	delete(request, "id")
	t.wantError(t.try(client, "appendIfByName", request).Error, "TailMismatchError")
	t.wantLSNs(t.try(client, "appendIfByName", fields{"name": stored.Name(), "expectedTail": "2", "entries": entriesOf("b")}), 2, 3)
	t.wantStored(stored, "a", "b")

	request["name"] = t.prefix + "plain"
	request["create"] = true
	t.wantLSNs(t.try(client, "appendIfByName", request), 1, 2)
}

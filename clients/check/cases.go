//go:build unix

package main

type testCase struct {
	name string
	run  func(*trial)
	// alone gives the case a driver process of its own, at once. It is for cases that mostly wait, or that measure memory.
	alone bool
}

// cases is the one list for all libraries.
var cases = []testCase{
	{name: "logs: create, open, trim and delete", run: manageLogs},
	{name: "logs: a listing of several pages", run: listManyLogs},
	{name: "logs: the handle of a deleted log", run: useDeletedLog},
	{name: "logs: settings", run: configureLog},
	{name: "logs: encryption", run: createEncryptedLog},
	{name: "logs: closing one ends its followers", run: closeLog},
	{name: "logs: forks", run: forkLog},
	{name: "logs: each listed name opens", run: openListedNames},
	{name: "logs: JSON for a browser", run: serveJSON},
	{name: "client: wrong arguments", run: passWrongArguments},
	{name: "client: dead addresses", run: connectToDeadAddresses},
	{name: "client: TLS, tokens and certificates", run: connectSecurely},

	{name: "tokens: a rotation in a file", run: rotateTokenFile},
	{name: "tokens: a rotation by a function", run: rotateTokenOfFunction},
	{name: "tokens: existOk without the right to create", run: openWithWeakToken},
	{name: "links: of a log and of a prefix", run: readByLink},
	{name: "links: a follower at the expiry", run: followPastExpiry},

	{name: "append: more calls than a log has names", run: appendOften},
	{name: "append: a crash leaves no name", run: appendAndCrash},
	{name: "append: refusals, a fence and a broken connection", run: appendThroughFailures},
	{name: "append: tombstones", run: appendTombstones},
	{name: "append: large values", run: appendLargeValues},

	{name: "writer: keys, headers and bytes", run: appendAllKinds},
	{name: "writer: a pipeline, flush and close", run: appendPipelined},
	{name: "writer: lost answers", run: appendWithLostAnswers},
	{name: "writer: a refused entry in a pipeline", run: appendRefusedEntry},
	{name: "writer: stop at a refused entry", run: stopAtRefusedEntry},
	{name: "writer: a named one stops at a refused entry", run: resumeAfterRefusedEntry},
	{name: "writer: named producers", run: appendAsProducer},
	{name: "writer: terms", run: appendWithTerms},
	{name: "writer: confirm, and a fenced trim", run: confirmAndTrim},
	{name: "writer: fenced after lost answers", run: fenceAfterLostAnswers},
	{name: "writer: the log is deleted and created again", run: appendToReplacedLog},
	{name: "writer: memory in an outage", run: floodInOutage, alone: true},

	{name: "conditional: tails", run: appendIfTail},
	{name: "conditional: a lost answer", run: appendIfWithLostAnswer},
	{name: "conditional: an unknown outcome", run: appendIfWithUnknownOutcome},
	{name: "conditional: creating the log", run: createByAppend},
	{name: "atomic: all or none", run: appendAtomically},
	{name: "atomic: a lost answer", run: appendAtomicallyWithLostAnswer},
	{name: "atomic: the caller's id", run: repeatAtomicAppend},

	{name: "reader: ranges and positions", run: readRanges},
	{name: "reader: the last entries", run: readLast},
	{name: "reader: backward", run: readBackward},
	{name: "reader: backward through broken connections", run: readBackwardThroughCuts},
	{name: "reader: from and until a time", run: readByTime},
	{name: "reader: a limit and a filter", run: readWithLimitAndFilter},
	{name: "reader: caught up", run: signalCaughtUp},
	{name: "reader: an append just before or after the call", run: readOwnAppends},
	{name: "reader: a compacted log", run: readCompactedLog},
	{name: "reader: a topic that has grown", run: readGrownTopic},
	{name: "reader: broken connections", run: readThroughCuts},
	{name: "reader: overtaken by a trim", run: readTrimmedLog},
	{name: "reader: the log is deleted and created again", run: readReplacedLog},
	{name: "reader: large values", run: readLargeValues},
	{name: "reader: a value above the limit", run: limitValueSize},
	{name: "reader: lost data", run: readDamagedLog},
	{name: "reader: cursors", run: readWithCursor},
	{name: "reader: listing and setting cursors", run: manageCursors},
	{name: "reader: a fenced one commits", run: commitAsFencedReader},
	{name: "reader: memory of a slow one", run: readSlowly, alone: true},

	{name: "prefix: from the start, the tail and a position", run: readPrefixInSteps},
	{name: "prefix: following through broken connections", run: followPrefix},
	{name: "prefix: exact positions of pages", run: readPrefixInPages},
	{name: "prefix: trimmed entries", run: readTrimmedPrefix},
	{name: "prefix: deleted and expired logs", run: readPrefixOfDeletedLogs},

	{name: "workers: several share a prefix, in order", run: shareAPrefix},
	{name: "workers: retries and dead letters", run: retryFailures},
	{name: "workers: a handler that outlasts its lease", run: outlastLease, alone: true},
	{name: "workers: a shutdown", run: shutDownWorker},
	{name: "workers: another definition, and a deletion", run: redefineAndDelete},
	{name: "workers: a node's restart", run: workThroughRestart, alone: true},

	{name: "snapshots: save, restore and trim", run: saveAndRestore},
	{name: "snapshots: a fenced writer", run: saveAsFencedWriter},
	{name: "snapshots: broken transfers", run: breakTransfers},

	{name: "nodes: a writer and a follower through kills", run: killNodes, alone: true},
	{name: "nodes: a writer and a follower at a frozen node", run: freezeNode, alone: true},
	{name: "nodes: an outage that is longer than the timeout", run: outlastTimeout, alone: true},
	{name: "nodes: an idle writer and an idle follower", run: stayIdle, alone: true},
}

/*
 * One transactional id runs two transactions on two participants. Its coordinator is replaced at any
 * moment, and the old one goes on answering. Every batch and every decision that was ever sent can
 * arrive at any later time, and again. Transaction t has the serial t.
 *
 * With V1, a client's decision keeps the epoch (version 1 of KIP-890). Such a client ends a transaction
 * only when its batches are answered, and its EndTxn is not delayed: the protocol cannot tell those apart.
 */
#define COMMIT 1
#define ABORT 2
#define BIT(n) (1 << (n))

#ifdef GOAL
#define REACHED(g) if :: GOAL == g -> assert(false) :: else fi
#else
#define REACHED(g) skip
#endif
#ifdef BUG_ADD_BEFORE_MARKERS
#define V1
#endif

/* The shard, and the memory of the current coordinator. */
byte serial = 1, epoch = 1, outcome[4];
bool replaced, begun;
byte joined, undelivered, unprobed; /* sets of participants */
byte oldSerial, oldEpoch;           /* what the old coordinator remembers */
bool paused, copied;

byte sentEpoch[4]; /* of a transaction's batches; 0: not sent */
byte stored[4];    /* the participants that have a transaction's batch */
byte visible[4];   /* those that show it */

/* Participants. A ticket is a Join in progress, for the batch of transaction asked. */
byte open[2], openEpoch[2], content[2];
byte asked[2], granted[2], ended[2];

inline mark(p, how) {
	assert(!(content[p] & BIT(1)) || outcome[1] == how);
	assert(!(content[p] & BIT(2)) || outcome[2] == how);
	if :: how == COMMIT -> visible[open[p]] = visible[open[p]] | BIT(p) :: else fi;
	open[p] = 0; openEpoch[p] = 0; content[p] = 0
}

inline end(p, s) {
#ifndef BUG_JOIN_SURVIVES_END
	if :: asked[p] && ended[p] < s -> ended[p] = s :: else fi;
#endif
	if
#ifdef BUG_END_ANY_SERIAL
	:: open[p] && s -> mark(p, outcome[s])
#else
	:: open[p] && open[p] == s -> mark(p, outcome[s])
#endif
	:: else
	fi
}

inline put(p, t) { content[p] = content[p] | BIT(t); stored[t] = stored[t] | BIT(p) }
inline drop(p) { asked[p] = 0; granted[p] = 0; ended[p] = 0 }

inline arrive(p, t) {
	if
	:: open[p] && openEpoch[p] == sentEpoch[t] -> put(p, t)
	:: else -> asked[p] = t
	fi
}

inline decide(how, raise) {
	outcome[serial] = how; serial++; epoch = epoch + raise;
	undelivered = joined;
	joined = 0; begun = false
}

proctype participant(byte p) {
	do
	:: atomic { !asked[p] && sentEpoch[1] && !(stored[1] & BIT(p)) -> arrive(p, 1) }
	:: atomic { !asked[p] && sentEpoch[2] && !(stored[2] & BIT(p)) -> arrive(p, 2) }
	:: atomic { asked[p] && !granted[p] && !unprobed -> /* Join */
		if
#ifndef BUG_FENCED_JOINS
		:: sentEpoch[asked[p]] != epoch -> drop(p)
#endif
		:: else -> granted[p] = serial; joined = joined | BIT(p); begun = true
		fi }
#ifdef BUG_UNCONFIRMED_JOIN
	:: atomic { asked[p] && !granted[p] && sentEpoch[asked[p]] == oldEpoch -> granted[p] = oldSerial }
#endif
	:: atomic { granted[p] -> /* the grant carries the decision before it */
		REACHED(1 && open[p] && open[p] < granted[p]);
		end(p, granted[p] - 1);
		if
		:: granted[p] > ended[p] && !open[p] ->
			assert(granted[p] == asked[p]); open[p] = granted[p]; openEpoch[p] = sentEpoch[asked[p]]; put(p, asked[p])
		:: else -> REACHED(2)
		fi;
		drop(p) }
	:: atomic { asked[p] -> /* the log moves away and back, and misses a decision meanwhile */
#ifdef BUG_JOIN_SURVIVES_MOVE
		ended[p] = 0
#else
		drop(p)
#endif
	}
	:: atomic { outcome[1] -> end(p, 1) } /* a delayed copy */
	:: atomic { undelivered & BIT(p) -> end(p, serial - 1); undelivered = undelivered & ~BIT(p) }
	:: atomic { unprobed & BIT(p) ->
		end(p, serial - 1);
#ifndef BUG_JOIN_SURVIVES_PROBE
		if :: asked[p] -> ended[p] = 9 :: else fi;
#endif
		if :: open[p] -> begun = true; joined = joined | BIT(p) :: else fi; unprobed = unprobed & ~BIT(p) }
#ifdef BUG_MARKER_BEFORE_DECISION
	:: atomic { open[p] == serial && stored[serial] == 3 -> mark(p, COMMIT) }
#endif
	od
}

#define SETTLED (!undelivered && !unprobed)
#ifdef BUG_DECIDE_BEFORE_MARKERS
#define MAY_DECIDE (serial < 3 && !unprobed)
#else
#define MAY_DECIDE (serial < 3 && SETTLED)
#endif
#ifdef V1
#define RAISE 0
#else
#define RAISE 1
#endif

init {
	atomic { run participant(0); run participant(1) };
	do
#if defined(V1) && !defined(BUG_ADD_BEFORE_MARKERS)
	:: atomic { serial < 3 && !sentEpoch[serial] && SETTLED -> sentEpoch[serial] = epoch; begun = true }
#else
	:: atomic { serial < 3 && !sentEpoch[serial] -> sentEpoch[serial] = epoch }
#endif
	:: atomic { MAY_DECIDE && stored[serial] == 3 && !paused -> REACHED(3 && replaced && oldSerial == serial); decide(COMMIT, RAISE) }
	:: atomic { MAY_DECIDE && stored[serial] == 3 -> decide(ABORT, RAISE) }
	:: atomic { MAY_DECIDE && sentEpoch[serial] -> decide(ABORT, 1) } /* a timeout, or a new producer */
	:: atomic { !replaced ->
		replaced = true; oldSerial = serial; oldEpoch = epoch;
		begun = false; joined = 0; undelivered = 0; unprobed = 3;  paused = false }
#ifdef BUG_PAUSE_BEFORE_MARKERS
	:: atomic { !copied -> paused = true; copied = true }
#else
	:: atomic { !copied && SETTLED -> paused = true; copied = true }
#endif
	:: atomic { paused -> assert(visible[1] % 3 == 0 && visible[2] % 3 == 0); paused = false } /* a backup is whole */
	:: atomic { SETTLED ->
		assert((!open[0] || begun && open[0] == serial) && (!open[1] || begun && open[1] == serial)); /* nothing hangs */
		assert(visible[1] == (outcome[1] == COMMIT -> 3 : 0) && visible[2] == (outcome[2] == COMMIT -> 3 : 0));
		REACHED(4 && visible[1] && visible[2] && replaced) }
	od
}

/*
 * One journal chain whose members are buckets: its writer, one log, two
 * sealers and a read-only instance. Each member behaves as slots.pml shows.
 * Unlike a node, a bucket cannot refuse the writer of a sealed chain.
 *
 * Each record is a fragment, and a sealer's creates in the main bucket are one
 * step; journal.pml covers those. There is no clock and no lease.
 */
#ifndef MEMBERS
#define MEMBERS 3
#endif
#ifndef SEALERS
#define SEALERS 1 /* with two there is no reader */
#endif
#define RECORDS 3 /* the first has no content */
#define FENCE_QUORUM (MEMBERS == 3 -> 2 : 1)

#ifdef GOAL
#define REACHED(g) if :: GOAL == g -> assert(false) :: else fi
#else
#define REACHED(g) skip
#endif

#define MAX(a, b) (a > b -> a : b)
#define MIN(a, b) (a < b -> a : b)
#define BIT(m) (1 << (m))

/* The members. They are alike, so it is enough that the first can be emptied. */
byte stored[3];
bool fenced[3], emptied;
bool counted; /* a sealer has used the first member's answer */
#define EMPTIED(m) (m == 0 && emptied)

/* The writer. heard is what each member has acknowledged, and acked what the log's clients were told. */
byte heard[3], acked;
#if MEMBERS == 1
#define COMMITTED heard[0]
#else
#define COMMITTED MAX(MIN(heard[0], heard[1]), MIN(MAX(heard[0], heard[1]), heard[2]))
#endif

/* The main bucket. */
byte uploaded;
bool ended, collected; /* it has the seal; the fragments are compacted and deleted */

/* The metadata. */
#define NEW 0
#define ATTACHED 1
#define DETACHED 2
byte log;
bool sealing, sealed;

/* G1: every acknowledged record lies before the seal. */
#define KEPT (!ended || acked <= uploaded)

#define STORE(m) d_step { m < MEMBERS && !fenced[m] && stored[m] == heard[m] && stored[m] < RECORDS -> stored[m]++ }
#define HEAR(m) d_step { heard[m] < stored[m] -> heard[m]++; \
	if :: log == ATTACHED && COMMITTED > 1 -> acked = COMMITTED :: else fi; \
	assert(KEPT); REACHED(1 && sealed && COMMITTED > uploaded) }
#define SWEEP(m) d_step { m < MEMBERS && sealed -> fenced[m] = true }

#ifdef BUG_EMPTY_AFTER_FENCE /* even if all members are fenced */
#define MAY_EMPTY (fenced[0] && fenced[1] && fenced[2])
#else
#define MAY_EMPTY (!counted)
#endif

#ifdef BUG_ATTACH_WHILE_SEALING
#define MAY_ATTACH (!sealed)
#else
#define MAY_ATTACH (!sealing)
#endif

#ifdef BUG_DETACH_BEFORE_UPLOAD
#define MAY_DETACH true
#else
#define MAY_DETACH (acked <= uploaded)
#endif

active proctype world() {
	do
	:: STORE(0) :: STORE(1) :: STORE(2)
	:: HEAR(0) :: HEAR(1) :: HEAR(2)
	:: SWEEP(0) :: SWEEP(1) :: SWEEP(2)
	:: d_step { !ended && uploaded < COMMITTED -> uploaded++ }
	:: d_step { log == NEW && COMMITTED > 0 && MAY_ATTACH -> log = ATTACHED }
	:: d_step { log == ATTACHED && MAY_DETACH -> log = DETACHED }
	:: d_step { !emptied && MAY_EMPTY -> emptied = true; fenced[0] = false }
	:: d_step { ended && !sealed -> sealed = true }
	:: d_step { sealed && !collected -> collected = true }
	od
}

#ifdef BUG_ONE_ANSWER
#define ANSWERS 1
#else
#define ANSWERS FENCE_QUORUM
#endif

#define UNASKED(m, want) (m < MEMBERS && got < want && !(asked & BIT(m)))

/* After the seal an answer may be anything, but the sealer then finds the seal. */
inline fence(m) {
	asked = asked | BIT(m); fenced[m] = true;
	if
	:: EMPTIED(m) ->
#ifdef BUG_NO_IDENTITY /* a late slot has landed in it */
		got++; last = MAX(last, 1)
#else
		skip
#endif
	:: !EMPTIED(m) && stored[m] == 0 -> REACHED(2 && acked > 0) /* without a record it is not intact */
	:: else -> got++; last = MAX(last, stored[m]); counted = counted || m == 0
	fi
}

active [SEALERS] proctype sealer() {
	byte asked, got, last;

	d_step { sealing = true; got = (log == ATTACHED -> 0 : ANSWERS) } /* without a log it skips the members */
	do
	:: d_step { UNASKED(0, ANSWERS) -> fence(0) }
	:: d_step { UNASKED(1, ANSWERS) -> fence(1) }
	:: d_step { UNASKED(2, ANSWERS) -> fence(2) }
	:: atomic { got == ANSWERS ->
		if
		:: !ended ->
			REACHED(3 && emptied && asked & 1 && acked > uploaded);
			REACHED(4 && asked == 0 && acked > 0);
			ended = true; uploaded = MAX(uploaded, last)
		:: else
		fi;
		assert(KEPT);
		asked = 0; got = 0; last = 0;
		break }
	od
}

#ifdef BUG_LIST_ONE_MEMBER
#define LISTINGS 1
#else
#define LISTINGS FENCE_QUORUM
#endif

#ifdef BUG_LIST_WITHOUT_IDENTITY
#define COUNTS(m) true
#else
#define COUNTS(m) (!EMPTIED(m))
#endif

/* The lowest bound that slots.pml allows. A sweep may have left no slot at all. */
#define LIST(m) d_step { UNASKED(m, LISTINGS) && COUNTS(m) -> asked = asked | BIT(m); got++; \
	if :: holders & BIT(m) && !EMPTIED(m) && uploaded < due && !sealed -> bound = due :: else fi }

#define HOLDS(m) (heard[m] >= acked -> BIT(m) : 0)

#if SEALERS == 1
/* A read sees every record that was acknowledged before it began. */
active proctype reader() {
	byte due, holders, asked, got, bound, seen;
	bool stale;

	d_step { acked > uploaded -> due = acked; holders = HOLDS(0) | HOLDS(1) | HOLDS(2);
#ifdef BUG_CONFIRM_FIRST
		stale = sealed
#endif
	}
	do
	:: LIST(0) :: LIST(1) :: LIST(2)
	:: atomic { got == LISTINGS -> holders = 0; asked = 0; got = 0; break }
	od;
	/* The last walk of the main bucket. A collected fragment looks like the end of the chain. */
	if
	:: d_step { !collected && (uploaded >= bound || ended) -> seen = uploaded; REACHED(5 && bound > 0 && !ended); bound = 0 }
	:: d_step { collected && bound == 0 -> REACHED(6) }
#ifdef BUG_NO_WAIT
	:: d_step { !collected -> seen = uploaded }
#endif
	fi;
	d_step {
#ifndef BUG_CONFIRM_FIRST
		stale = sealed;
#endif
		if :: stale -> seen = uploaded :: else fi; /* it reads by the seal's index */
		assert(due <= seen);
		due = 0; seen = 0; stale = false
	}
}
#endif

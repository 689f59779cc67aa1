/*
 * One journal chain: its writer, three journals, two sealers and the bucket.
 *
 * The writer has three records. Records 1 and 2 make fragment 1, and record 3
 * makes fragment 2. There is no clock and no lease: a sealer may begin at any
 * time, and the writer may continue at any later time. The bucket loses nothing
 * here; chain.pml covers that. A power loss is a pause, because a member keeps
 * nothing that is not synced.
 */
#define RECORDS 3
#define FRAGMENTS 2
#define FIRST(n) (n == 1 -> 1 : n + 1) /* the first record of fragment n */
#define LAST(n) (n == 0 -> 0 : n + 1)
#ifndef FAULTS
#define FAULTS 1 /* journals that are wiped or damaged */
#endif

/* A journal holds the records up to synced, except those of dropped fragments. */
#define ABSENT 0
#define OPEN 1
#define FENCED 2
#define BROKEN 3 /* wiped or damaged, and the member knows it */
byte state[3], synced[3], dropped[3];
byte faults = FAULTS;

/* The writer. heard is what each member has acknowledged. */
byte heard[3], acked, started, uploaded;
bool stopped;

/* The bucket. upto is the last record in a fragment. */
#define HOLE 0
#define FRAG 1
#define FINAL 2
#define SEAL 3
byte obj[4], upto[4];

/* The metadata. */
bool committed;
byte sealedAt;

#ifdef GOAL
#define REACHED(g) if :: GOAL == g -> assert(false) :: else fi
#else
#define REACHED(g) skip
#endif

#define MAX(a, b) (a > b -> a : b)
#define MIN(a, b) (a < b -> a : b)
#define QUORUM MAX(MIN(heard[0], heard[1]), MIN(MAX(heard[0], heard[1]), heard[2]))

/* G1: every acknowledged record lies before the seal. */
#define KEPT (!committed || acked <= upto[sealedAt - 1])

/* The member's answer reaches the writer at once. A late one commits no more. */
inline acknowledge(m, seq) {
	if :: !stopped -> heard[m] = MAX(heard[m], seq); acked = QUORUM :: else fi;
	assert(KEPT);
	REACHED(1 && acked == RECORDS && uploaded == 0)
}

#ifdef BUG_REOPEN
#define ADMITTED true
#else
#define ADMITTED (!committed)
#endif

#ifdef BUG_IGNORE_FENCE
#define ACCEPTS(m) (state[m] == OPEN || state[m] == FENCED || state[m] == ABSENT && ADMITTED)
#else
#define ACCEPTS(m) (state[m] == OPEN || state[m] == ABSENT && ADMITTED)
#endif

inline empty_journal(m, to) {
	state[m] = to; synced[m] = 0; dropped[m] = 0
}

proctype member(byte m) {
	do
	/* The write and its fsync are one step, because nothing may depend on the write alone. */
	:: d_step { ACCEPTS(m) && synced[m] < RECORDS ->
		if :: state[m] == ABSENT -> state[m] = OPEN :: else fi;
		synced[m]++; acknowledge(m, synced[m]) }
#ifdef BUG_ACK_BEFORE_FSYNC
	:: d_step { ACCEPTS(m) && synced[m] < RECORDS -> acknowledge(m, synced[m] + 1) } /* then the power fails */
#endif
	/* It drops what is uploaded. If it lags, it restarts behind that. */
	:: d_step { state[m] == OPEN && dropped[m] < uploaded ->
		REACHED(2 && synced[m] < LAST(uploaded));
		dropped[m] = uploaded; synced[m] = MAX(synced[m], LAST(uploaded)) }
	/* The members are alike, so it is enough that the first can break. */
	:: d_step { faults > 0 && m == 0 && (state[m] == OPEN || state[m] == FENCED) -> faults--;
#ifdef BUG_LOST_IS_EMPTY
		empty_journal(m, ABSENT)
#else
		empty_journal(m, BROKEN)
#endif
		}
#ifdef BUG_DAMAGED_IS_INTACT
	:: d_step { faults > 0 && synced[m] > LAST(dropped[m]) -> faults--; synced[m]-- }
#endif
#ifdef BUG_FENCE_NOT_DURABLE
	:: d_step { faults > 0 && state[m] == FENCED -> faults--; state[m] = OPEN }
#endif
#ifdef BUG_DELETE_EARLY
	:: d_step { state[m] == FENCED -> empty_journal(m, ABSENT) }
#else
	:: d_step { committed && m < 2 && state[m] != ABSENT -> empty_journal(m, ABSENT) } /* two make a majority */
#endif
	od
}

#ifdef BUG_UPLOAD_BEFORE_COMMIT
#define UPLOADABLE(n) true
#else
#define UPLOADABLE(n) (acked >= LAST(n))
#endif

/* G2, G3: the fragments before the seal hold each record once, without a hole. */
#define CONTIGUOUS(n) (obj[n] == SEAL || n == 1 || upto[n - 1] == LAST(n - 1))

#define LAND(n) d_step { started >= n && obj[n] == HOLE -> obj[n] = FRAG; upto[n] = LAST(n) }

active proctype writer() {
	do
	:: d_step { !stopped && started < FRAGMENTS && UPLOADABLE(started + 1) -> started++ }
	:: LAND(1)
	:: LAND(2)
	/* The real writer stops at any recovered fragment; this one only at a final one. */
	:: d_step { uploaded < started && obj[uploaded + 1] == FRAG -> uploaded++ }
	od
}

/* The fence is durable before the member answers. */
inline fence(m) {
	asked = asked | (1 << m);
	if
	:: state[m] != BROKEN ->
		REACHED(3 && state[m] == ABSENT && !committed);
		REACHED(4 && state[m] == ABSENT && committed);
		state[m] = FENCED; intact++;
#ifdef BUG_FIRST_ANSWER
		if :: intact == 1 -> last = synced[m]; from = dropped[m] :: else fi
#else
		if :: synced[m] > last -> last = synced[m]; from = dropped[m] :: else fi
#endif
	:: else -> REACHED(5)
	fi
}

#define UNASKED(m) (intact < 2 && !(asked & (1 << m)))

proctype sealer(bit me) {
	byte asked, intact, last, from, n;

	do
	:: d_step { UNASKED(0) -> fence(0) }
	:: d_step { UNASKED(1) -> fence(1) }
	:: d_step { UNASKED(2) -> fence(2) }
#ifdef BUG_SILENT_IS_EMPTY
	:: d_step { UNASKED(0) -> asked = asked | 1; intact++ }
#endif
	/* A live writer stops acknowledging and seals from its own memory. */
	:: atomic { me == 0 && asked == 0 && !stopped ->
#ifndef BUG_SEAL_WHILE_ACKING
		stopped = true; heard[0] = 0; heard[1] = 0; heard[2] = 0;
#endif
		asked = 7; intact = 2; from = uploaded;
		if :: last = MAX(MAX(MAX(synced[0], synced[1]), synced[2]), acked) :: last = RECORDS fi }
	:: atomic { intact == 2 -> asked = 0; intact = 0; n = 1; break }
	od;

	/* One create at a time. The sealer continues from whatever won. */
	do
	:: atomic {
		if
		:: obj[n] == HOLE ->
			assert(n > from); /* a journal drops only what is in the bucket */
			if
#ifdef BUG_IGNORE_FINAL
			:: last < FIRST(n) -> obj[n] = SEAL
#else
			:: last < FIRST(n) || obj[n - 1] == FINAL -> obj[n] = SEAL; REACHED(6 && last >= FIRST(n))
#endif
			:: else ->
				upto[n] = MIN(last, LAST(n));
				obj[n] = (last > LAST(n) -> FRAG : FINAL);
				REACHED(7 && upto[n] > acked)
			fi
		:: else -> REACHED(8 && obj[n] == FRAG && n == 2 && started == 2)
		fi;
		assert(CONTIGUOUS(n));
		if
		:: obj[n] == SEAL -> break
		:: else -> n++
		fi }
	od;
	atomic {
		assert(!committed || sealedAt == n);
		REACHED(9 && committed);
		committed = true; sealedAt = n;
		assert(KEPT);
		last = 0; from = 0; n = 0
	}
}

init {
	atomic { run member(0); run member(1); run member(2); run sealer(0); run sealer(1) }
}

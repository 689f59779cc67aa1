/*
 * Compaction and collection of one chain. Fragment n holds LSN n, and every
 * cut holds one fragment. The writer, a sealer, a compaction job and a
 * collector are in every run. Each run adds the slow processes of one scenario.
 *
 * The collection point is a copy of the metadata of any earlier moment.
 * checkpoint.pml shows that the checkpoints in the bucket behave like that.
 */
#define N 3
#define W 2

mtype = { SLOW_SEALER, SLOW_READER, SLOW_WALK, TWO_JOBS };
mtype scenario;

/* The bucket. Keys 1 to N + 1 are the chain. A job's pack and index are one
 * object here. */
#define HOLE 0
#define DATA 1
#define SEAL 2
#define GAP 3
#define INDEX(n) (N + 1 + n)
#define OUTPUT(j) (2 * N + 1 + j)
byte obj[OUTPUT(2) + 1];
byte lost; /* the key whose object the store lost */
bool damaged; /* the store has lost an object at some time */

#define BIT(n) (1 << (n))
byte landed; /* the fragments of which a create succeeded */
byte next = 1, durable;

#define OPEN 0
#define SEALING 1
#define SEALED 2
#define RETIRED 3
#define FRAGMENT 0
#define DROPPED 3
typedef Metadata {
	byte state, at;
	byte packed = 1; /* the compacted cut is [1, packed) */
	byte index;      /* the job that wrote its index */
	byte home[N + 2]; /* where entry n is: FRAGMENT, a job's pack, or DROPPED */
	byte jobs, job   /* the last job begun; the current job, or 0 */
}
Metadata meta, point;
/* Metadata that the collector does not use. */
byte cutEnd = 1, floor = 1, gaps;

/* How old the view is that the slow process took. It stands for the
 * comparison of Raft indexes: STALE is older than the collection point. */
#define NO_VIEW 0
#define CURRENT 1
#define BEHIND 2
#define STALE 3
byte age;
#define COMMITTED age = (age == CURRENT -> BEHIND : age)

#ifdef GOAL
#define REACHED(g) if :: GOAL == g -> assert(false) :: else fi
#else
#define REACHED(g) skip
#endif

#define USES(m, j) (m.index == j || m.home[1] == j || m.home[2] == j || m.home[3] == j)
#define NEEDS(m, k) (m.state != RETIRED && \
	(k <= N + 1 -> m.home[k] == FRAGMENT && (m.state < SEALED || k < m.at) : \
	(k <= INDEX(N) -> k >= INDEX(m.packed) : m.job == k - OUTPUT(0) || USES(m, k - OUTPUT(0)))))

/* Every acknowledged entry that is not trimmed is where the metadata say,
 * unless the store lost it. */
#define KEPT(n) (n > durable || n < floor || meta.home[n] != DROPPED && \
	(meta.home[n] == FRAGMENT -> obj[n] == DATA || lost == n : obj[OUTPUT(meta.home[n])] == DATA))
inline invariants() {
	assert(KEPT(1) && KEPT(2) && KEPT(3));
	assert(meta.state < SEALED || durable < meta.at) /* no false acknowledgement */
}

/* A create may take effect at any time after it was sent, and more than once. */
#define LAND(n) d_step { scenario == SLOW_SEALER && n < next && obj[n] == HOLE -> land(n) }
inline land(n) {
	REACHED(1 && meta.state >= SEALED && n < meta.at && n > durable && !damaged);
	assert(!(gaps & BIT(n))); /* the writer would acknowledge what the seal counts as lost */
	obj[n] = DATA; landed = landed | BIT(n);
	lost = (lost == n -> 0 : lost)
}

/* A writer that finds a seal or a gap stops and answers "moved", which leaves
 * the outcome open. This one may also try again. */
proctype writer() {
	do
	:: d_step { scenario == SLOW_SEALER && next <= N && next <= durable + W -> next++ }
	:: LAND(1) :: LAND(2) :: LAND(3)
	:: d_step { landed & BIT(durable + 1) -> durable++; invariants() }
	/* The other scenarios have a writer without delays. */
	:: d_step { scenario != SLOW_SEALER && meta.state == OPEN && next <= N -> obj[next] = DATA; next++; durable++ }
	:: d_step { meta.state == OPEN && cutEnd <= durable -> obj[INDEX(cutEnd)] = DATA; cutEnd++; COMMITTED }
	od
}

/* A later object proves that the empty place n was durable. */
#define TELLS(m, n) (m > n && obj[m] != HOLE && (m >= n + W || obj[m] != DATA))
#define WAS_DURABLE(n) (TELLS(2, n) || TELLS(3, n) || TELLS(4, n))

/* As in chain.pml, the store loses no fragment while a sealer works, and only
 * one that it is known to have held. It may also lose the last cut's index. */
#define LOSE(n) d_step { !damaged && obj[n] == DATA && \
	(meta.state == OPEN && (n < cutEnd || WAS_DURABLE(n)) || scenario != SLOW_SEALER && meta.state == SEALED) -> lose(n) }
inline lose(k) { obj[k] = HOLE; lost = k; damaged = true }

proctype store() {
	do
	:: LOSE(1) :: LOSE(2)
	:: d_step { !damaged && scenario == SLOW_SEALER && meta.state == OPEN && cutEnd > 1 -> lose(INDEX(cutEnd - 1)) }
	od
}

inline commitSeal(n, found) {
	meta.state = SEALED; meta.at = n; gaps = found; COMMITTED;
	invariants()
}

/* The commands of a node that is up to date. Its sealer takes one step. */
proctype leader() {
	byte n, found;
	do
	:: d_step { meta.state <= SEALING ->
		n = cutEnd;
		do
		:: obj[n] == HOLE -> obj[n] = (WAS_DURABLE(n) -> GAP : SEAL)
		:: obj[n] == DATA -> n++
		:: obj[n] == GAP -> found = found | BIT(n); n++
		:: obj[n] == SEAL -> break
		od;
		commitSeal(n, found); n = 0; found = 0 }
	:: d_step { (scenario == SLOW_READER || scenario == TWO_JOBS) && floor == 1 && durable > 0 -> floor++; COMMITTED }
	:: d_step { meta.state == SEALED -> /* all is trimmed, and the chain is retired */
		meta.state = RETIRED; floor = N + 1; cutEnd = 1; meta.packed = 1; meta.index = 0; meta.job = 0;
		meta.home[1] = 0; meta.home[2] = 0; meta.home[3] = 0; COMMITTED }
	od
}

/* Rebuilds the index of the last cut, if it is missing, from the fragments and
 * the cut before. The result is wrong if a collector has been there. */
inline loadIndex() {
	i = n - 1;
	do
	:: i >= packed && obj[INDEX(i)] == HOLE -> wrong = wrong || obj[i] != DATA && lost != i; i--
	:: else -> break
	od;
	wrong = wrong || i > 0 && i < packed && obj[OUTPUT(index)] == HOLE;
	i = 0; packed = 0; index = 0
}

proctype slowSealer() {
	byte n, packed, index, found, i, kind;
	bool wrong;

	d_step { meta.state == OPEN -> meta.state = SEALING; age = CURRENT; n = cutEnd; packed = meta.packed; index = meta.index }
	d_step { loadIndex() }
	do
	:: d_step { kind == HOLE && obj[n] == DATA -> n++ }
	:: d_step { kind == HOLE && obj[n] == GAP -> found = found | BIT(n); n++ }
	:: d_step { kind == HOLE && obj[n] == HOLE -> kind = (WAS_DURABLE(n) -> GAP : SEAL) }
	:: d_step { kind != HOLE ->
		REACHED(2 && obj[n] == HOLE && kind == SEAL && meta.state >= SEALED);
		REACHED(3 && obj[n] == HOLE && kind == GAP && !damaged);
		obj[n] = (obj[n] == HOLE -> kind : obj[n]); kind = HOLE }
	:: kind == HOLE && obj[n] == SEAL -> break
	od;
#ifndef BUG_SEALER_UNCHECKED
	atomic { age != STALE -> age = NO_VIEW;
		assert(!wrong && (meta.state < SEALED || n == meta.at && found == gaps)) }
#endif
	atomic {
		if
		:: meta.state < SEALED -> assert(!wrong); commitSeal(n, found)
		/* A retired chain has no seal index to compare, so every Seal differs. */
#ifndef BUG_RETIRED_BREACH
		:: meta.state == RETIRED
#endif
		:: meta.state == SEALED && meta.packed > 1 && meta.packed >= cutEnd /* refused */
		:: else -> assert(meta.state == SEALED && !wrong && n == meta.at && found == gaps) /* BreachError */
		fi }
}

/* The last cut of an unsealed chain is not compacted. */
#define COMPACTABLE (meta.state == SEALED -> meta.at : cutEnd - 1)

/* A job rewrites [1, to), so it also joins the compacted cut that is there.
 * It may leave entry 1 in the object that holds it. */
inline takeInputs() { home[1] = meta.home[1]; home[2] = meta.home[2]; home[3] = meta.home[3] }
inline rewrite(n, keep) {
	if
	:: n >= to
	:: n < to && n < floor -> home[n] = DROPPED
	:: n < to && n >= floor ->
		if
		:: obj[(home[n] == FRAGMENT -> n : OUTPUT(home[n]))] == DATA -> home[n] = (keep -> home[n] : me)
#ifdef BUG_DROP_DAMAGED
		:: else -> home[n] = DROPPED
#else
		:: else /* a damaged input keeps its rows, so readers report the loss */
#endif
		fi
	fi
}

proctype compaction() {
	byte me, to, home[N + 1];

#ifdef BUG_INPUTS_BEFORE_BEGIN
	d_step { takeInputs() }
#endif
	atomic { meta.state != RETIRED && COMPACTABLE > 1 && COMPACTABLE >= meta.packed ->
		to = COMPACTABLE; meta.jobs++; me = meta.jobs; meta.job = me; COMMITTED;
#ifndef BUG_INPUTS_BEFORE_BEGIN
		takeInputs();
#endif
		if :: scenario == TWO_JOBS :: else -> goto write fi }
write:	atomic {
		if :: rewrite(1, false) :: to > 2 -> rewrite(1, true) fi;
		rewrite(2, false); rewrite(3, false);
		obj[OUTPUT(me)] = DATA;
		if :: scenario == TWO_JOBS :: else -> goto commit fi }
commit:	atomic {
		if
#ifdef BUG_ABANDONED_COMMITS
		:: meta.state != RETIRED && to >= meta.packed ->
#else
		:: meta.job == me ->
#endif
			meta.home[1] = home[1]; meta.home[2] = home[2]; meta.home[3] = home[3];
			meta.packed = to; meta.index = me; meta.job = 0; COMMITTED;
			REACHED(4 && me == 2 && home[1] == 1);
			invariants()
		:: else
		fi;
		me = 0; to = 0; home[1] = 0; home[2] = 0; home[3] = 0 }
}

#if defined(BUG_COLLECT_SEAL)
#define DELETABLE(k) (obj[k] == DATA || obj[k] == SEAL)
#elif defined(BUG_COLLECT_GAP)
#define DELETABLE(k) (obj[k] == DATA || obj[k] == GAP)
#else
#define DELETABLE(k) (obj[k] == DATA)
#endif
#ifdef BUG_UNKNOWN_JOB_ENDED
#define ENDED(j) (j != point.job)
#else
#define ENDED(j) (j != point.job && j <= point.jobs)
#endif
#define DEAD_FRAGMENT(n) (DELETABLE(n) && (point.state == RETIRED || point.state == SEALED && n > point.at || point.home[n] != FRAGMENT))
#define DEAD_INDEX(n) (obj[INDEX(n)] == DATA && (point.state == RETIRED || n < point.packed))
#define DEAD_OUTPUT(j) (obj[OUTPUT(j)] == DATA && (point.state == RETIRED || ENDED(j) && !USES(point, j)))

inline delete(k) {
	assert(!NEEDS(meta, k) && !NEEDS(point, k));
	obj[k] = HOLE;
	invariants()
}

/* A checkpoint becomes the collection point, or the collector deletes one
 * object. It deletes the dead indexes of cuts in one step. */
#define COLLECT_INDEX(n) if :: DEAD_INDEX(n) -> delete(INDEX(n)) :: else fi
proctype collector() {
	do
	:: d_step {
		point.state = meta.state; point.at = meta.at; point.packed = meta.packed; point.index = meta.index;
		point.home[1] = meta.home[1]; point.home[2] = meta.home[2]; point.home[3] = meta.home[3];
		point.jobs = meta.jobs; point.job = meta.job;
		age = (age == BEHIND -> STALE : age) }
	:: d_step { DEAD_FRAGMENT(1) -> delete(1) }
	:: d_step { DEAD_FRAGMENT(2) -> delete(2) }
	:: d_step { DEAD_FRAGMENT(3) -> delete(3) }
	:: d_step { DEAD_INDEX(1) || DEAD_INDEX(2) || DEAD_INDEX(3) -> COLLECT_INDEX(1); COLLECT_INDEX(2); COLLECT_INDEX(3) }
	:: d_step { DEAD_OUTPUT(1) -> delete(OUTPUT(1)) }
	:: d_step { DEAD_OUTPUT(2) -> delete(OUTPUT(2)) }
	od
}

/* A former leader reads a header and pauses. Its delete removes whatever the
 * key holds by then. */
proctype slowCollector() {
	byte k;
	if
	:: d_step { scenario == SLOW_SEALER && DEAD_FRAGMENT(2) -> k = 2 }
	:: d_step { scenario == TWO_JOBS && DEAD_FRAGMENT(1) -> k = 1 }
	:: d_step { scenario == TWO_JOBS && DEAD_OUTPUT(1) -> k = OUTPUT(1) }
	fi;
	d_step { REACHED(5 && obj[k] == SEAL); delete(k); k = 0 }
}

/* Looks up an entry, reads it, and reports data loss if it is not there. */
inline lookUp(n) {
	age = CURRENT; entry = n;
	data = (meta.home[n] == FRAGMENT -> n : OUTPUT(meta.home[n]));
	index = (n < meta.packed -> OUTPUT(meta.index) : data)
}
proctype slowReader() {
	byte entry, data, index;

	if
	:: d_step { floor <= 1 && durable >= 1 -> lookUp(1) }
	:: d_step { floor <= 2 && durable >= 2 -> lookUp(2) }
	fi;
#ifdef BUG_CHECK_BEFORE_READ
	age != STALE;
#endif
	obj[index] != DATA || obj[data] != DATA;
#ifdef BUG_INDEX_NOTED_LATE
	age = CURRENT;
#endif
#if !defined(BUG_READER_UNCHECKED) && !defined(BUG_CHECK_BEFORE_READ)
	age != STALE;
#endif
	d_step { assert(damaged && (lost == entry || lost == 0)); REACHED(6 && entry < meta.packed) }
}

/* A follower confirms its metadata and walks to the end of the chain. The end
 * must lie behind all that was acknowledged when it confirmed. */
#ifdef BUG_WALK_SEALED
#define WALKABLE true
#else
#define WALKABLE (meta.state < SEALED)
#endif
proctype slowWalk() {
	byte n, acknowledged, seen;

	d_step { WALKABLE -> age = CURRENT; acknowledged = durable;
#ifdef BUG_WALK_OLD_POSITION
		n = 1 /* where its feed broke off */
#else
		n = (meta.packed > cutEnd -> meta.packed : cutEnd)
#endif
	}
	do
	:: d_step { obj[n] == DATA -> n++ }
	:: d_step { obj[n] != DATA -> seen = obj[n] }
#ifndef BUG_WALK_UNCHECKED
		age != STALE;
#endif
		if
		:: d_step { seen == GAP -> assert(lost == n); n++; seen = HOLE }
		:: d_step { seen != GAP -> assert(n > acknowledged || lost == n); REACHED(7 && meta.packed > 1 && seen == SEAL) }
			break
		fi
	od
}

/* The scenario to search first. It only shortens the way to a goal or a bug. */
#if GOAL == 4 || defined(BUG_ABANDONED_COMMITS) || defined(BUG_INPUTS_BEFORE_BEGIN)
#define FIRST TWO_JOBS
#elif GOAL == 6 || defined(BUG_READER_UNCHECKED) || defined(BUG_CHECK_BEFORE_READ) || defined(BUG_INDEX_NOTED_LATE)
#define FIRST SLOW_READER
#elif GOAL == 7 || defined(BUG_WALK_UNCHECKED) || defined(BUG_WALK_SEALED) || defined(BUG_WALK_OLD_POSITION)
#define FIRST SLOW_WALK
#else
#define FIRST SLOW_SEALER
#endif

init {
	atomic {
		if :: scenario = FIRST :: scenario = SLOW_SEALER :: scenario = SLOW_READER :: scenario = SLOW_WALK :: scenario = TWO_JOBS fi;
		if
		:: scenario == SLOW_SEALER -> run slowCollector(); run slowSealer()
		:: scenario == SLOW_READER -> run slowReader()
		:: scenario == SLOW_WALK -> run slowWalk()
		:: scenario == TWO_JOBS -> run slowCollector(); run compaction()
		fi;
		run compaction(); run writer(); run store(); run leader(); run collector()
	}
}

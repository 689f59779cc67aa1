/*
 * The checkpoints in the bucket: two collectors of incarnation 1, a recovery
 * that begins incarnation 2, and a staleness check. No listing is atomic.
 *
 * A version is a Raft index of incarnation 1. Every version releases an object
 * that all lower versions need.
 *
 * With -DNEWEST the newest checkpoint is the collection point, and a recovery
 * has no checkpoint to fall back on.
 */
#define K 4

byte exists;  /* bit v: the checkpoint of version v is in the bucket */
byte applied; /* the newest version of incarnation 1 */
byte deleted; /* the highest version whose dead objects were deleted */
bool claimed; /* incarnations/2 exists */
bool chosen;  /* the recovery has read its base */
byte base;
bool checking; /* the check changes nothing, so a run has it or the recovery */
#define EXISTS(v) (exists & (1 << (v)))
#define CREATE(v) exists = exists | (1 << (v))

#ifdef GOAL
#define REACHED(g) if :: GOAL == g -> assert(false) :: else fi
#else
#define REACHED(g) skip
#endif

/* A listing visits one key per step, in ascending order from behind i. It
 * keeps the two highest versions that it saw. The caller visits key K. */
inline visit() {
	i++;
	if :: EXISTS(i) -> second = newest; newest = i :: else fi
}
inline list() {
	do
	:: d_step { i < K - 1 -> visit() }
	:: i >= K - 1 -> break
	od
}

/* Which checkpoint a collector may delete by, after it has written its own. */
#if defined(NEWEST) || defined(BUG_DELETE_BY_NEWEST)
#define USABLE(v) (v == mine)
#elif defined(BUG_PREVIOUS_IS_HIGHER)
#define USABLE(v) (v != mine)
#else
#define USABLE(v) (v < mine)
#endif
#define PICK(v) d_step { EXISTS(v) && USABLE(v) -> by = v; mine = 0 }
#define PICK_ANY if :: PICK(1) :: PICK(2) :: PICK(3) :: PICK(4) :: atomic { mine = 0; goto again } fi

#ifdef BUG_PRUNE_POINT
#define OLD(v) (v <= by)
#else
#define OLD(v) (v < by)
#endif
#define PRUNE(v) d_step { EXISTS(v) && OLD(v) -> exists = exists & ~(1 << v) }

inline deleteBy(v) {
	assert(!chosen || v <= base); /* incarnation 2 needs none of it */
	deleted = (v > deleted -> v : deleted)
}

/* A leader of incarnation 1. It finishes its cycle even after it has lost the
 * leadership. */
proctype collector(bool repeats) {
	byte mine, by;

cycle:	atomic { applied < K -> applied++; mine = applied };
#ifdef BUG_CHECK_BEFORE_WRITE
	!claimed;
#endif
	CREATE(mine);
#ifndef BUG_PICK_AFTER_CHECK
	PICK_ANY;
#endif
#if !defined(BUG_NO_INCARNATION_CHECK) && !defined(BUG_CHECK_BEFORE_WRITE)
	if :: !claimed :: atomic { claimed -> by = 0; mine = 0; goto again } fi;
#endif
#ifdef BUG_PICK_AFTER_CHECK
	PICK_ANY;
#endif
	do
	:: d_step { deleted < by -> REACHED(1 && chosen); deleteBy(by) }
	:: PRUNE(1) :: PRUNE(2) :: PRUNE(3)
	:: atomic { repeats -> by = 0; goto cycle }
	od;
again:	if :: repeats -> goto cycle fi
}

/* A node has missed an object that a collector deleted. Its metadata are of the
 * last version that needs the object. The check must call them stale. */
#ifdef NEWEST
#define STALE (newest > 0)
#else
#define STALE (second > 0)
#endif
proctype check() {
	byte i, newest, second;

	d_step { deleted > 0 && !claimed -> checking = true; i = deleted - 1 }
#ifdef BUG_UNORDERED_LISTING
	d_step { newest = (EXISTS(K) -> K : 0) }
	d_step { do :: i < K - 1 -> visit() :: else -> break od; assert(STALE) }
#else
	list();
	atomic { visit(); assert(STALE); REACHED(2 && !EXISTS(second)) }
#endif
}

proctype recovery() {
	byte i, newest, second;

#ifdef BUG_BASE_BEFORE_CLAIM
	list();
	atomic { visit(); claimed = true };
#else
	d_step { !checking -> claimed = true }
	list();
#endif
	atomic {
		if :: i < K -> visit() :: else fi;
		if
		:: base = newest
#ifndef NEWEST
		:: second > 0 -> base = second /* the newest is damaged */
#endif
#ifdef BUG_OLD_SNAPSHOT
		:: base = 0
#endif
		fi;
		assert(deleted <= base && (base == 0 || EXISTS(base)));
		chosen = true; i = 0; newest = 0; second = 0 };
#ifdef BUG_OTHER_INCARNATION
	/* The new leader deletes by a checkpoint that the old one wrote late. */
	d_step { EXISTS(K) -> deleteBy(K) }
#endif
}

init {
	atomic { run collector(false); run collector(true); run recovery(); run check() }
}

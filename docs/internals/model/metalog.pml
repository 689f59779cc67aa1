/*
 * The metadata log of a stateless node: an owner, two newcomers of which one
 * may be a recovery, collection, and a store that delays and repeats creates.
 * In some runs a follower takes the place of one newcomer.
 *
 * A record holds one command, so its key is its index. The history consists of
 * the first object that each key had. A fence in a key that was freed is stray.
 */
#ifndef K
#define K 4 /* keys */
#endif

/* An object is one bit, so that a byte holds a set of them. */
#define RECORD(i) (1 << (i))
#define FENCE(i) (8 << (i))
#define RECORDS 7
#define FENCES 56
#define BY(i) (RECORD(i) | FENCE(i))

byte history[K + 2];
byte committed;   /* the length of the history */
byte sent[K + 2]; /* the creates for a key, except the one that won it */
byte acked;       /* the highest index that an owner has applied and acknowledged */
byte point;       /* the collection point */
bool claimed;     /* incarnations/2 exists */
byte recovered;   /* the index from which incarnation 2 continues; 0: none yet */

/* Instance 0 is the first owner. */
byte at[3];   /* the index of its metadata */
bool owns[3]; /* it has started, and has met no error */
bool busy[3]; /* it has a create in flight */

#ifdef GOAL
#define REACHED(g) if :: GOAL == g -> assert(false) :: else fi
#else
#define REACHED(g) skip
#endif

/* Which keys a collector may free. */
#ifdef BUG_COLLECT_FENCE
#define KEPT(k) false
#else
#define KEPT(k) (history[k] & FENCES)
#endif
#ifdef BUG_COLLECT_BY_INTERIM
#define DEAD(k) (k <= acked && !KEPT(k))
#else
#define DEAD(k) (k <= point && !KEPT(k))
#endif

/* A dead key is deleted at any time, and each create that was ever sent for it
 * may land there at any time. A paused collector may delete that object too. So
 * each look at the key may find it free, or as in the history, or with any
 * object of STRAYS. */
#define MAY_BE_FREE(k) (k > committed || DEAD(k))
#define STRAYS(k) (DEAD(k) -> sent[k] : 0)
#define MAY_HOLD(k, objects) ((history[k] | STRAYS(k)) & (objects))

/* checkpoint.pml shows that the staleness check works while listings are not
 * atomic and old checkpoints are deleted. Here it is one step. */
#define STALE(index) (point > (index))

/* A create for a key that is never freed has no effect once it has lost. */
#define FORGET(k) sent[k] = (KEPT(k) || history[k] && k == K -> 0 : sent[k] & ~history[k])

#define LAND(o) d_step { sent[committed + 1] & o -> land(o) }
inline land(o) {
	assert(o & FENCES || history[committed] & (o | o * FENCE(0))); /* only a fence changes the owner */
	committed++;
	history[committed] = o;
	FORGET(committed)
}

inline send(k, o) {
	assert(k <= committed + 1);
	sent[k] = sent[k] | o;
	FORGET(k)
}

/* Any index that an owner has applied may get a checkpoint at any later time,
 * also from a superseded owner. The point needs a newer ordinary one, which may
 * be of incarnation 2. */
proctype bucket() {
	do
	:: d_step { point + 1 < acked || recovered > 0 && point < committed -> point++ }
	:: LAND(RECORD(0)) :: LAND(RECORD(1)) :: LAND(RECORD(2)) :: LAND(FENCE(1)) :: LAND(FENCE(2))
	od
}

/* A replay may begin at any checkpoint, ordinary or interim: its listing may be
 * old, and newer checkpoints may be damaged. */
inline chooseBase() {
	do :: base < acked -> base++ :: break od
}

inline acknowledge() {
	assert(recovered == 0 || at[me] <= recovered);
	acked = (at[me] > acked -> at[me] : acked)
}

inline beginAgain() {
	base = 0; at[me] = 0; wrong = false;
	goto begin
}

#define STRAY_FENCE (history[at[me]] != FENCE(me))
#if defined(BUG_FENCE_UNCHECKED) || defined(BUG_CHECK_BEFORE_CREATE)
#define FAILS_CHECK false
#elif defined(BUG_CHECK_AT_FENCE)
#define FAILS_CHECK STALE(at[me] - 1)
#else
#define FAILS_CHECK STALE(base)
#endif

/* A create ends when its sender learns what the key holds, from a response or
 * by reading it back. Its own bytes count as success. */
#define NEXT (at[me] + 1)
proctype instance(byte me; bool recovers) {
	byte base;
	byte fenced; /* its last fence in the history */
	bool wrong;  /* it has applied a stray object */

	if
	:: me == 0 -> goto own
#ifndef BUG_FENCE_BEFORE_CLAIM
	:: atomic { recovers -> claimed = true }
#endif
	:: else
	fi;
#ifdef BUG_INCARNATION_BEFORE_FENCE
	recovers || !claimed;
#endif

	/* Fence. Its listing may be old, but it shows the instance's earlier fences.
	 * Otherwise the instance could take one of them for its new one.
	 * What a read can find it can also find later, so the replay is one step. */
begin:	atomic {
		chooseBase();
		at[me] = base;
		do
		:: at[me] < committed -> at[me]++
		:: STRAYS(NEXT) -> wrong = true; at[me]++
		:: DEAD(NEXT) -> assert(STALE(base)); beginAgain() /* a listed record is gone */
		:: at[me] == K -> beginAgain()
#ifdef BUG_CHECK_BEFORE_CREATE
		:: STALE(base) -> beginAgain()
		:: fenced <= at[me] && at[me] < K && !STALE(base) ->
#else
		:: fenced <= at[me] && at[me] < K ->
#endif
			send(NEXT, FENCE(me)); break
		od };
	atomic {
		if
		:: MAY_HOLD(NEXT, ~FENCE(me)) -> beginAgain() /* this includes going on from the same base */
		:: MAY_HOLD(NEXT, FENCE(me))
		fi;
		at[me]++;
		fenced = (STRAY_FENCE -> fenced : at[me]);
		REACHED(1 && STRAY_FENCE);
		REACHED(2 && !STRAY_FENCE && wrong);
		if
		:: FAILS_CHECK -> REACHED(3 && !STRAY_FENCE && !wrong); beginAgain()
		:: else -> assert(!STRAY_FENCE && !wrong); base = 0; fenced = 0
		fi };

	if
	:: atomic { recovers -> claimed = true; recovered = at[me]; assert(acked <= recovered); goto end }
#ifdef BUG_INCARNATION_BEFORE_FENCE
	:: !recovers
#else
	:: !recovers && !claimed
#endif
	fi;

own:	atomic { owns[me] = true; acknowledge() };
	do
	:: d_step { at[me] < K -> busy[me] = true; send(NEXT, RECORD(me)) }
		if
		:: d_step { MAY_HOLD(NEXT, RECORD(me)) ->
			assert(history[NEXT] == RECORD(me));
			REACHED(4 && DEAD(NEXT));
			REACHED(5 && me > 0);
			at[me]++; busy[me] = false;
			acknowledge() }
		:: atomic { MAY_HOLD(NEXT, ~RECORD(me)) ->
#ifdef BUG_EXISTS_IS_UNCOMMITTED
			assert(history[NEXT] != RECORD(me));
#endif
			owns[me] = false; busy[me] = false; at[me] = 0;
			break }
		fi
	od;
end:	false
}

/* Owner.Confirm may succeed if it begins before the owner is superseded. After
 * that the owner's next key no longer changes, so the call is one step. */
#ifdef BUG_CONFIRM_IN_FLIGHT
#define MAY_CONFIRM(i) owns[i]
#else
#define MAY_CONFIRM(i) (owns[i] && !busy[i])
#endif
#define CONFIRMS(i) (MAY_CONFIRM(i) && (MAY_BE_FREE(at[i] + 1) || MAY_HOLD(at[i] + 1, BY(i))))
#define CONFIRM(i) d_step { CONFIRMS(i) -> assert(history[committed] & BY(i) && recovered == 0) }
proctype confirm() {
	do :: CONFIRM(0) :: CONFIRM(1) :: CONFIRM(2) od
}

inline follow() {
	have++;
	assert(!wrong && (recovered == 0 || have <= recovered))
}

#ifdef BUG_LIST_ONE_KEY
#define LAST_LISTED (have + 1)
#else
#define LAST_LISTED K
#endif

/* A follower stops when it finds a later incarnation. Each of its calls is a
 * Confirm, of which a Poll is the first part. */
proctype follower() {
	byte have; /* the index of its metadata */
	byte owed; /* what was committed before the call; K + 1: something in incarnation 2 */
	byte base, key;
	bool wrong;

	/* Load. A listing may miss what is created or deleted while it runs. */
load:	atomic {
		chooseBase();
		key = base;
		do
		:: key < committed -> key++
		:: STRAYS(key + 1) -> wrong = true; key++
		:: key >= have && key >= owed || MAY_BE_FREE(key + 1) -> break
		od;
		if
#ifndef BUG_LOAD_UNCHECKED
		:: STALE(base) -> base = 0; key = 0; wrong = false; goto load
#endif
		:: else
		fi;
		if
#ifdef BUG_LOAD_PAST_RECOVERY
		:: have == 0 && owed == 0 /* its first Load */
#endif
		:: !claimed
		:: else -> base = 0; key = 0; wrong = false; have = 0; owed = 0; goto end
		fi;
		assert(!wrong && key >= have && key >= owed);
		REACHED(6 && have > 0 && key > have);
		have = key; base = 0; key = 0; owed = 0 };

call:	owed = (recovered > 0 -> K + 1 : committed);
	do
	:: d_step { MAY_HOLD(have + 1, RECORDS) -> wrong = (STRAYS(have + 1) & RECORDS) != 0; follow() }
	:: d_step { MAY_HOLD(have + 1, FENCES) -> wrong = (STRAYS(have + 1) & FENCES) != 0 }
		atomic {
			if
#ifndef BUG_FOLLOW_UNCHECKED
			:: STALE(have) -> REACHED(7 && wrong); wrong = false; goto load
#endif
			:: else
			fi;
#ifndef BUG_FOLLOW_PAST_RECOVERY
			if :: claimed -> wrong = false; have = 0; owed = 0; goto end :: else fi;
#endif
			follow() }
	:: d_step { MAY_BE_FREE(have + 1) -> key = have + 1 }
		/* It lists the keys from there on, which is not atomic. An empty listing
		 * needs no staleness check: collection never frees the newest key. */
		do
		:: d_step { key <= LAST_LISTED && MAY_BE_FREE(key) -> key++ }
		:: atomic { key > LAST_LISTED -> assert(have >= owed); key = 0; owed = 0; goto call }
		:: atomic { key <= LAST_LISTED && MAY_HOLD(key, RECORDS | FENCES) -> key = 0; break }
		od;
		atomic {
			if
#ifndef BUG_CONFIRM_UNCHECKED
			:: STALE(have) -> goto load
#endif
			:: else -> assert(have >= owed); owed = 0; goto call
			fi }
	:: atomic { owed > 0 -> goto load } /* the owner is far ahead */
	od;
end:	false
}

init {
	atomic {
		history[0] = FENCE(0);
		run bucket();
		run instance(0, false);
		run confirm();
		if :: run instance(2, true) :: run instance(2, false) fi;
		if :: run follower() :: run instance(1, false) fi
	}
}

/*
 * One journal bucket, request by request: a writer, sealers, sweeps and a
 * read-only instance. It shows what buckets.pml assumes of a member:
 *
 *   - An intact answer to a sealer has every record that the member has
 *     acknowledged or ever will, except those that are uploaded.
 *   - After a sweep, the member acknowledges no new slot.
 *   - A reader's bound covers every acknowledged record that is not uploaded.
 *
 * There is no clock. A create or a delete that was sent may land at any later
 * time, and more than once. A listing looks at each key once, in any order,
 * while the bucket changes. A slot has one record or none, and each record is
 * a fragment, so a header's newest is its last.
 */

/* A run has one scenario. Bugs and goals choose theirs. */
#if defined(BUG_SWEEP_FENCE) || defined(BUG_SWEEP_UNFENCED) || defined(BUG_SWEEP_EARLY) || GOAL >= 7 && GOAL <= 10
#define SWEEP
#elif defined(BUG_SEARCH_FROM_KEEP) || defined(BUG_SKIP_MISSING) || defined(BUG_EMPTY_IS_INTACT) || GOAL == 11
#define LOSS
#elif defined(BUG_WALK_BEFORE_LIST) || defined(BUG_FENCE_WITHOUT_NEWEST) || GOAL >= 12
#define READER
#endif

#if GOAL == 6 || GOAL == 7 || GOAL == 9
#define SEALERS 2
#define N 2
#endif

#ifndef N
#define N 3 /* slots that the writer uses, and records; at most 3 */
#endif
#ifndef W
#define W 2 /* creates in flight */
#endif
#ifndef SEALERS
#define SEALERS 1
#endif

#ifdef GOAL
#define REACHED(g) if :: GOAL == g -> assert(false) :: else fi
#else
#define REACHED(g) skip
#endif

#define MAX(a, b) (a > b -> a : b)
#define MIN(a, b) (a < b -> a : b)
#define BIT(s) (1 << (s))
#define NONE 99

/* The bucket. A fence has the header of the writer's slot copied[s], apart from done. */
#define FREE 0
#define DATA 1
#define FENCE 2
byte obj[5], copied[5];
bool stop;
#define HEADER(s) (obj[s] == FENCE -> copied[s] : s)

/* The header that the writer gave each slot. Element 0 stands for an empty listing. */
byte hkeep[5] = 1, hfirst[5] = 1, hdone[5], hlast[5];
#define HAS_RECORD(s) (hlast[s] > hlast[s - 1])

/* The writer. acked is the last record in an acknowledged slot, and first the first one that is not uploaded. */
byte sent, done, acked, first = 1;
byte deletable = 1; /* it deletes the slots below this one */
byte landed;        /* the slots whose create has succeeded, perhaps unanswered */
bool ended;         /* it sends nothing more, and all its creates have succeeded */

bool sealed;   /* the seal is committed, perhaps from the answers of other members */
bool sweeping; /* a sweep has got past its fence */
bool damaged, emptied;

/* For the assertions. */
byte promised = NONE; /* the shortest intact answer before the seal */
byte closedAt = NONE; /* the first slot that had never existed when a sweep began to delete */
byte firstFence;

hidden byte i, from, last, intact;

inline acknowledge(s) {
	acked = MAX(acked, hlast[s]);
	assert(acked <= promised);
	assert(s < closedAt)
}

inline send(record) {
	sent++;
	hlast[sent] = record; hfirst[sent] = first; hdone[sent] = done;
	i = 1;
	do :: i <= done && hlast[i] < first -> i++ :: else -> break od;
	hkeep[sent] = i
}

/* The first fence must stay while the writer lives. A later one may lie in a swept key, and be deleted. */
inline remove(s) {
	assert(s != firstFence || ended);
	REACHED(7 && obj[s] == FENCE && !ended);
	obj[s] = FREE; copied[s] = 0
}

inline begin_deletes() {
	if
	:: !sweeping ->
		sweeping = true; closedAt = 1;
		do :: landed & BIT(closedAt) -> closedAt++ :: else -> break od
	:: else
	fi;
	skip
}

#define NEXT MAX(hlast[sent] + 1, first) /* a member that lags skips records, but no slot */

#define LAND(s) d_step { s <= sent && obj[s] == FREE && !emptied -> \
	obj[s] = DATA; landed = landed | BIT(s); REACHED(1 && s < deletable) }

/*
 * A sweep reads a slot's header, and deletes the key at any later time unless it has read a fence.
 * So any key that ever had the writer's slot may be deleted. That stands for any number of sweeps.
 */
#ifdef BUG_SWEEP_FENCE
#define SWEPT(s) sweeping
#else
#define SWEPT(s) (sweeping && landed & BIT(s))
#endif
#define DELETE(s) d_step { (s < deletable || SWEPT(s)) && obj[s] != FREE -> remove(s) }

/* The store loses a slot that a later one calls done. */
#define VOUCHES(t, s) (obj[t] == DATA && hdone[t] >= s)
#define LOSE(s) d_step { !damaged && !stop && obj[s] == DATA && (VOUCHES(2, s) || VOUCHES(3, s)) -> \
	damaged = true; obj[s] = FREE }

active proctype writer() {
#ifdef BUG_CHECK_THEN_CHOOSE
	bool checked;
#endif
	do
	:: d_step { !ended && sent < N && sent - done < W && NEXT <= N ->
		from = NEXT; REACHED(2 && from > hlast[sent] + 1); send(from) }
	/* A quiet writer creates a slot without records. */
	:: d_step { !ended && sent < N && sent == done && first > hfirst[sent] -> from = hlast[sent]; send(from) }
	/* An upload. The other members may have committed the record. */
	:: d_step { first <= N -> first++ }
	:: d_step { done < sent && landed & BIT(done + 1) -> done++; acknowledge(done); REACHED(8 && sweeping && obj[done] == FREE) }
#ifdef BUG_ACK_OUT_OF_ORDER
	:: d_step { obj[sent] == DATA -> acknowledge(sent) }
#endif
#ifdef BUG_SKIP_SLOT /* gives up on a slow create once its record is uploaded */
	:: d_step { done < sent && hlast[done + 1] < first -> done++ }
#endif
#ifdef BUG_OTHER_BYTES /* repeats a create with a newer record, and takes the old object for it */
	:: d_step { done + 1 == sent && obj[sent] == DATA && hlast[sent] < N -> acked = hlast[sent] + 1; done++; acknowledge(done) }
#endif
#if defined(BUG_NO_STOP_CHECK)
	:: d_step { deletable < hkeep[done] -> deletable = hkeep[done] }
#elif defined(BUG_CHECK_THEN_CHOOSE)
	:: d_step { !stop && !checked -> checked = true }
	:: d_step { checked -> deletable = hkeep[done]; checked = false }
#elif defined(BUG_DELETE_ALL_UPLOADED) /* although no stored keep says so */
	:: d_step { !stop && done > 0 && hlast[done] < first -> deletable = done + 1 }
#else
	/* It takes keep, and then finds stop absent. An older keep would only delete less. */
	:: d_step { !stop && deletable < hkeep[done] -> deletable = hkeep[done] }
#endif
	:: LAND(1) :: LAND(2) :: LAND(3)
	:: DELETE(1) :: DELETE(2) :: DELETE(3) :: DELETE(4)
#ifdef SWEEP
	:: d_step { !sealed -> sealed = true }
	/* The writer's own process sweeps without a fence. */
	:: d_step { sealed && !ended && landed == BIT(sent + 1) - 2 -> ended = true; begin_deletes() }
#ifdef BUG_SWEEP_UNFENCED
	:: d_step { sealed -> begin_deletes() }
#endif
#endif
#ifdef LOSS
	:: LOSE(1) :: LOSE(2)
	/* After the writer's end, all slots are deleted, but not member.json. */
	:: d_step { !damaged && !stop && done == sent ->
		damaged = true; emptied = true; ended = true; obj[1] = FREE; obj[2] = FREE; obj[3] = FREE }
#endif
	od
}

/* Only the highest slot of a listing matters, so the keys below one that it shows count as seen. */
#define LOOK(s) d_step { s <= N + 1 && !(seen & BIT(s)) -> seen = seen | BIT(s); \
	if :: obj[s] != FREE -> top = s; seen = seen | (BIT(s) - 2) :: else fi }
#define LISTED (seen == BIT(N + 2) - 2)

/*
 * The answer from the slots before the fence at n. They are read in one step: the step may
 * come at any time, so its assertion shows that none of them is ever missing.
 */
inline answer() {
	from = hfirst[h]; last = from - 1; intact = true;
	for (i : hkeep[h] .. n - 1) {
		if
		:: obj[i] == DATA && HAS_RECORD(i) && hlast[i] >= from ->
			if :: hlast[i] == last + 1 -> last++ :: else -> intact = false fi
#ifndef BUG_SKIP_MISSING
		:: obj[i] != DATA -> intact = false
#endif
		:: else
		fi
	}
	assert(intact || damaged);
	REACHED(11 && !intact);
#ifndef BUG_EMPTY_IS_INTACT
	intact = intact && last > 0;
#endif
	if
	:: intact ->
		assert(acked <= last);
		REACHED(3 && n > 1 && !HAS_RECORD(n - 1) && deletable == n - 1 && n > 2);
		REACHED(4 && n < N && obj[n + 1] == DATA);
		REACHED(6 && promised != NONE && deletable > 1);
		promised = MIN(promised, last)
	:: else
	fi
}

/* It fences, and may then sweep. A sweep fences in the same way, so it begins again. */
active [SEALERS] proctype sealer() {
	byte seen, top, h, n;

#ifndef BUG_LIST_BEFORE_STOP
	stop = true;
#endif
list:
	do
	:: LOOK(1) :: LOOK(2) :: LOOK(3) :: LOOK(4)
	:: atomic { LISTED -> seen = 0; stop = true;
		if
		:: top > 0 && obj[top] == FREE -> assert(sealed); top = 0 /* an error, and a new attempt */
		:: else ->
			h = HEADER(top);
#if defined(BUG_SEARCH_FROM_KEEP)
			n = hkeep[h];
#elif defined(BUG_SEARCH_FROM_ONE)
			n = 1;
#elif defined(BUG_SEARCH_FROM_TOP)
			n = top + 1;
#else
			n = (obj[top] == FENCE -> top : hdone[top] + 1);
#endif
			if :: obj[top] == FENCE -> top = 0 :: else fi; /* it has found the fence */
			if :: top == 0 && obj[n] == FENCE -> goto fenced :: else -> break fi
		fi }
	od;
	do
	:: d_step { n == top -> n++ }
	:: d_step { n < top && obj[n] == DATA -> n++ }
	/* The writer has passed the top. If the new listing shows less, the slot that said so is the top. */
	:: atomic { n > top && obj[n] == DATA -> REACHED(5);
		if
		:: top = 0; h = 0; n = 0; goto list
		:: top = n; h = n; n = hdone[h] + 1
		fi }
	:: atomic { n != top && obj[n] != DATA ->
#ifndef BUG_READ_IS_FENCE
		if
		:: obj[n] == FREE ->
			obj[n] = FENCE; copied[n] = h;
			REACHED(9 && n < firstFence && !ended);
			if :: firstFence == 0 -> firstFence = n :: else fi
		:: else
		fi;
#endif
		top = 0; break }
	od;
fenced:
	atomic {
		if
		:: !sealed ->
			d_step { answer(); assert(firstFence == 0 || n == firstFence) } /* all sealers meet at one fence */
		:: else
		fi;
		h = 0; n = 0
	}
#ifdef SWEEP
#ifdef BUG_SWEEP_EARLY
	d_step { begin_deletes() }
#else
	d_step { sealed -> REACHED(10 && ended && obj[1] == FENCE && landed > 0); begin_deletes() }
#endif
	goto list
#endif
}

#ifdef READER
/*
 * A listing that shows stop makes the reader wait for the seal. So its look at stop comes
 * first here, which lets most runs go on. buckets.pml covers a seal during the read.
 */
active proctype reader() {
	byte seen, top, due, bound, walked;

	d_step { !stop -> due = acked;
#ifdef BUG_WALK_BEFORE_LIST
		walked = first - 1
#endif
	}
	do
	:: LOOK(1) :: LOOK(2) :: LOOK(3) :: LOOK(4)
	:: atomic { LISTED ->
		if
		:: obj[top] == FREE -> REACHED(12 && top > 0); REACHED(13 && top == 0 && due > 0)
#ifdef BUG_FENCE_WITHOUT_NEWEST
		:: obj[top] == FENCE
#endif
		:: else -> bound = hlast[HEADER(top)]; REACHED(14 && obj[top] == FENCE && due >= first)
		fi;
#ifndef BUG_WALK_BEFORE_LIST
		walked = first - 1; /* a later walk finds no less */
#endif
		assert(due <= MAX(bound, walked));
		seen = 0; top = 0; due = 0; bound = 0; walked = 0;
		break }
	od
}
#endif

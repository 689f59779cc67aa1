package txncoordinator

// state is that of a transactional id, by Kafka's name. The usual way is:
//
//	Empty → Ongoing → PrepareCommit → CompleteCommit → Ongoing → …
//	                ↘ PrepareAbort  → CompleteAbort  ↗
//
// Unlike Kafka, the coordinator does not store the state, which would cost two more writes for each
// transaction. It follows from the row and the coordinator's memory: see transaction.state.
type state string

const (
	stateEmpty          state = "Empty"          // the producer has not begun a transaction yet
	stateOngoing        state = "Ongoing"        // a transaction is open
	statePrepareCommit  state = "PrepareCommit"  // a commit is stored, and participants may lack their markers
	statePrepareAbort   state = "PrepareAbort"   // the same for an abort
	stateCompleteCommit state = "CompleteCommit" // all participants have their markers
	stateCompleteAbort  state = "CompleteAbort"  // the same for an abort
)

// States are those of a transactional id, by Kafka's names.
var States = []string{
	string(stateEmpty), string(stateOngoing),
	string(statePrepareCommit), string(statePrepareAbort),
	string(stateCompleteCommit), string(stateCompleteAbort),
}

// event is what changes a state.
type event string

const (
	onInit        event = "init"         // Service.Init
	onParticipant event = "participant"  // Service.Add, or a participant joins
	onCommit      event = "commit"       // Service.End
	onAbort       event = "abort"        // Service.End
	onForcedAbort event = "forced abort" // a timeout, or an operator
	onRecovery    event = "recovery"     // coordinator.replaceRestored
	onMarkers     event = "markers"      // the participants have answered a delivery
)

// transition says that an event takes an id from any of some states to another.
type transition struct {
	on   event
	from []state
	to   state
}

// transitions lists each change of state within a term, as seen once its row is stored. TestTransitions tries all
// calls in all states, and fails if it sees a change that is not listed, or does not see one that is.
//
// A decision without participants passes through its Prepare state at once. An atomic append makes the calls of
// a producer. A new coordinator starts from the row: see coordinator.Load.
var transitions = []transition{
	// The usual way.
	{onParticipant, []state{stateEmpty, stateCompleteCommit, stateCompleteAbort}, stateOngoing},
	{onCommit, []state{stateOngoing}, statePrepareCommit},
	{onAbort, []state{stateOngoing}, statePrepareAbort},
	{onForcedAbort, []state{stateOngoing}, statePrepareAbort},
	{onMarkers, []state{statePrepareCommit}, stateCompleteCommit},
	{onMarkers, []state{statePrepareAbort}, stateCompleteAbort},

	// Unlike in Kafka, the next transaction may begin while the last one's markers are written.
	{onParticipant, []state{statePrepareCommit, statePrepareAbort}, stateOngoing},

	// Under version 2 of KIP-890, a producer that does not know whether it has begun a transaction may abort.
	{onAbort, []state{stateEmpty, stateCompleteCommit, stateCompleteAbort}, statePrepareAbort},

	// A new producer aborts what is open. The id is Empty as soon as no marker is missing.
	{onInit, []state{stateOngoing}, statePrepareAbort},
	{onInit, []state{stateCompleteCommit, stateCompleteAbort}, stateEmpty},
	{onMarkers, []state{statePrepareCommit, statePrepareAbort}, stateEmpty},

	// A new coordinator learns from its probe that a transaction is open. If the probe finds none, it still
	// takes a commit, because a participant may have joined in the last term without storing anything.
	{onMarkers, []state{stateEmpty, statePrepareCommit, statePrepareAbort}, stateOngoing},
	{onCommit, []state{stateEmpty, stateCompleteCommit, stateCompleteAbort}, statePrepareCommit},

	// A recovery replaces the producer. An id whose last transaction a recovery has aborted shows that abort.
	{onRecovery, []state{stateOngoing}, statePrepareAbort},
	{onRecovery, []state{stateCompleteCommit, stateCompleteAbort}, stateEmpty},
	{onRecovery, []state{stateEmpty}, stateCompleteAbort},
}

// state is the only place that derives an id's state.
func (t *transaction) state() state {
	last, producer := t.row.last, t.row.producer
	prepare, complete := statePrepareAbort, stateCompleteAbort
	if last.commit {
		prepare, complete = statePrepareCommit, stateCompleteCommit
	}
	// The last decision is shown until a new producer calls Init.
	sameProducer := last.next == producer
	noInitSinceRecovery := last.cause == byRecovery && producer.Epoch == 0

	switch {
	case t.isOpen():
		return stateOngoing
	case t.delivery != nil && last.exists():
		return prepare
	case sameProducer, noInitSinceRecovery:
		return complete
	}
	return stateEmpty
}

package figures

import "strings"

// Figure is something that is counted over a whole run.
type Figure struct {
	Name string // as in the table and in the records
	// Min and Max bound what a run for the record must come to. Max 0 is no
	// bound, unless Zero says that the figure must be 0.
	Min, Max int
	Zero     bool
	Test     string // that records it, behind its package
}

// The figures. Times are in whole minutes.
var (
	Seeds       = Figure{Name: "simulation: seeds", Min: 300, Test: simulation}
	Minutes     = Figure{Name: "simulation: minutes of cluster time", Min: 50 * 60, Test: simulation}
	SimFaults   = Figure{Name: "simulation: faults that took effect", Min: 6000, Test: simulation}
	SimInstalls = Figure{Name: "simulation: snapshots sent to nodes that were behind", Min: 300, Test: simulation}
	SimAcked    = Figure{Name: "simulation: acknowledged entries", Min: 300_000, Test: simulation}

	SimSickness      = Figure{Name: "simulation: sick minorities beside which every log took appends in time", Min: 200, Test: simulation}
	SimWrongVerdicts = Figure{Name: "simulation: wrong verdicts injected", Min: 300, Test: simulation}

	SimExpired     = Figure{Name: "simulation: entries that retention trimmed", Min: 30_000, Test: simulation}
	SimCompactions = Figure{Name: "simulation: compactions", Min: 10_000, Test: simulation}
	SimDeletions   = Figure{Name: "simulation: objects deleted, each of them checked", Min: 150_000, Test: simulation}

	SimJournaled = Figure{Name: "simulation: entries acknowledged from journals", Min: 60_000, Test: simulation}
	SimRecovered = Figure{Name: "simulation: chains sealed from journals, with entries not uploaded", Min: 300, Test: simulation}
	SimRuined    = Figure{Name: "simulation: damaged journals that a node met", Min: 300, Test: simulation}

	SimKafka          = Figure{Name: "simulation: Kafka records acknowledged and consumed", Min: 60_000, Test: simulation}
	SimKafkaRepeated  = Figure{Name: "simulation: stored Kafka batches sent again to another node", Min: 600, Test: simulation}
	SimKafkaAbandoned = Figure{Name: "simulation: refused Kafka batches, checked to be absent", Min: 600, Test: simulation}

	SimGenerations  = Figure{Name: "simulation: generations of a consumer group", Min: 500, Test: simulation}
	SimCommits      = Figure{Name: "simulation: answered commits of a group", Min: 4000, Test: simulation}
	SimStaleCommits = Figure{Name: "simulation: commits refused to stale members of a group", Min: 60, Test: simulation}

	SimTxnCommitted = Figure{Name: "simulation: committed transactions, checked to be whole", Min: 2000, Test: simulation}
	SimTxnAborted   = Figure{Name: "simulation: aborted transactions, checked to be unseen", Min: 800, Test: simulation}
	SimTxnFenced    = Figure{Name: "simulation: requests refused to fenced transactional producers", Min: 500, Test: simulation}

	SimEncrypted = Figure{Name: "simulation: encrypted logs", Min: 300, Test: simulation}

	SimCleaned = Figure{Name: "simulation: entries removed by key", Min: 60_000, Test: simulation}
	SimReplays = Figure{Name: "simulation: replays of a cleaned log that gave the model's table", Min: 3000, Test: simulation}

	SimWithJournals    = Figure{Name: "simulation: copies recovered with their journals", Min: 800, Test: simulation}
	SimWithoutJournals = Figure{Name: "simulation: copies recovered without journals", Min: 800, Test: simulation}
	SimGivenUp         = Figure{Name: "simulation: losses that those reported, each with a cause", Min: 500, Test: simulation}
	SimBackups         = Figure{Name: "simulation: backups of one moment recovered", Min: 500, Test: simulation}

	QuietRecoveries   = Figure{Name: "quiet runs: recoveries", Min: 3000, Test: quietRuns}
	QuietFiveNodes    = Figure{Name: "quiet runs: recoveries of five nodes", Min: 500, Test: quietRuns}
	QuietOneJournal   = Figure{Name: "quiet runs: recoveries with one journal copy", Min: 500, Test: quietRuns}
	QuietNoCheckpoint = Figure{Name: "quiet runs: recoveries before the first checkpoint", Min: 100, Test: quietRuns}
	QuietIdleMoves    = Figure{Name: "quiet runs: moves without an append", Min: 600, Test: quietRuns}

	StatelessSeeds            = Figure{Name: "stateless: seeds", Min: 90, Test: stateless}
	StatelessSuperseded       = Figure{Name: "stateless: open instances that were superseded", Min: 900, Test: stateless}
	StatelessSupersededStarts = Figure{Name: "stateless: instances superseded while they started", Min: 200, Test: stateless}
	StatelessStrayFences      = Figure{Name: "stateless: fences in collected keys", Min: 30, Test: stateless}
	StatelessFollowerReads    = Figure{Name: "stateless: linearizable reads at read-only instances", Min: 2000, Test: stateless}
	StatelessRestores         = Figure{Name: "stateless: restores from a snapshot", Min: 2000, Test: stateless}

	ZoneSeeds         = Figure{Name: "journal buckets: seeds", Min: 300, Test: zones}
	ZoneRecovered     = Figure{Name: "journal buckets: chains sealed from them, with entries not uploaded", Min: 500, Test: zones}
	ZoneFencesMet     = Figure{Name: "journal buckets: writers that met a fence", Min: 50, Test: zones}
	ZoneLostStarts    = Figure{Name: "journal buckets: starts with a lost zone", Min: 50, Test: zones}
	ZoneFallbacks     = Figure{Name: "journal buckets: fallbacks to the main bucket", Min: 50, Test: zones}
	ZoneFollowerReads = Figure{Name: "journal buckets: linearizable reads at read-only instances", Min: 1000, Test: zones}

	ContentionSeeds = Figure{Name: "contention on limited links: seeds", Min: 120, Test: contention}

	Lives         = Figure{Name: "an operator's life: seeds", Min: 1000, Test: life}
	LivesRepaired = Figure{Name: "an operator's life: seeds that needed a repair", Min: 500, Test: life}

	Histories = Figure{Name: "linearizability: histories", Min: 1000, Test: linear}
	Illegal   = Figure{Name: "linearizability: illegal", Zero: true, Test: linear}
	Undecided = Figure{Name: "linearizability: undecided", Zero: true, Test: linear}
	Planted   = Figure{Name: "linearizability: planted violations found, of 50", Min: 50, Max: 50, Test: planted}

	LinearJournaled = Figure{Name: "linearizability: appends acknowledged from journals", Min: 50_000, Test: linear}
	LinearRecovered = Figure{Name: "linearizability: chains sealed from journals, with entries not uploaded", Min: 10, Test: linear}

	CrashPoints = Figure{Name: "crash points", Min: 1000, Test: crashes}
	Mutants     = Figure{Name: "corruption: mutants", Min: 10_000, Test: corruption}
	Accepted    = Figure{Name: "corruption: accepted in silence", Zero: true, Test: corruption}
	Schedules   = Figure{Name: "schedules of a faulty store", Min: 2000, Test: schedules}

	Kills   = Figure{Name: "real processes: kill -9", Min: 20, Test: chaos}
	Pauses  = Figure{Name: "real processes: pauses beyond the lease", Min: 5, Test: chaos}
	Outages = Figure{Name: "real processes: outages of the store", Min: 3, Test: chaos}
	Deaths  = Figure{Name: "real processes: kills of the whole cluster", Min: 2, Test: chaos}
	Acked   = Figure{Name: "real processes: acknowledged entries", Min: 50_000, Test: chaos}

	ChaosJournaled = Figure{Name: "real processes: entries acknowledged from journals", Min: 5000, Test: chaos}
	ChaosRecovered = Figure{Name: "real processes: chains sealed from journals, with entries not uploaded", Min: 2, Test: chaos}

	ChaosKafka         = Figure{Name: "real processes: Kafka records acknowledged and consumed", Min: 500, Test: chaos}
	ChaosKafkaRepeated = Figure{Name: "real processes: stored Kafka batches sent again to another node", Min: 2, Test: chaos}
	ChaosCommits       = Figure{Name: "real processes: answered commits of a group", Min: 30, Test: chaos}

	ChaosTxnCommitted = Figure{Name: "real processes: committed transactions, checked to be whole", Min: 15, Test: chaos}
	ChaosTxnAborted   = Figure{Name: "real processes: aborted transactions, checked to be unseen", Min: 4, Test: chaos}

	ChaosReplays      = Figure{Name: "real processes: replays of a cleaned log that gave the model's table", Min: 10, Test: chaos}
	ChaosTopicReplays = Figure{Name: "real processes: replays of a cleaned topic that gave the committed table", Min: 3, Test: chaos}

	// ChaosDeletions is counted by the soak test only, so All leaves it out.
	ChaosDeletions = Figure{Name: "real processes: objects deleted during faults, with TLS and tokens", Test: chaos + "Secured"}
)

// The tests behind them.
const (
	simulation = "./testcluster/sim TestSimulation"
	quietRuns  = "./testcluster/sim TestQuietRuns"
	stateless  = "./testcluster/sim TestStateless"
	zones      = "./testcluster/sim TestJournalBuckets"
	contention = "./testcluster/sim TestContention"
	linear     = "./testcluster/faults TestHistories"
	planted    = "./testcluster/faults TestPlanted"
	crashes    = "./testcluster/faults TestCrashPoints"
	corruption = "./testcluster/faults TestMutants"
	schedules  = "./blobstore/drivers TestSchedules"
	chaos      = "./testcluster/chaos TestChaos"
	life       = "./internal/dev/life TestLife"
)

// All returns the figures, in the order of the report.
func All() []Figure {
	return []Figure{
		Seeds, Minutes, SimFaults, SimSickness, SimWrongVerdicts, SimInstalls, SimAcked, SimExpired, SimCompactions, SimDeletions,
		SimJournaled, SimRecovered, SimRuined, SimKafka, SimKafkaRepeated, SimKafkaAbandoned,
		SimGenerations, SimCommits, SimStaleCommits, SimTxnCommitted, SimTxnAborted, SimTxnFenced, SimEncrypted, SimCleaned, SimReplays,
		SimWithJournals, SimWithoutJournals, SimGivenUp, SimBackups,
		QuietRecoveries, QuietFiveNodes, QuietOneJournal, QuietNoCheckpoint, QuietIdleMoves,
		StatelessSeeds, StatelessSuperseded, StatelessSupersededStarts, StatelessStrayFences, StatelessFollowerReads, StatelessRestores,
		ZoneSeeds, ZoneRecovered, ZoneFencesMet, ZoneLostStarts, ZoneFallbacks, ZoneFollowerReads,
		ContentionSeeds,
		Lives, LivesRepaired,
		Histories, Illegal, Undecided, LinearJournaled, LinearRecovered, Planted,
		CrashPoints, Mutants, Accepted, Schedules,
		Kills, Pauses, Outages, Deaths, Acked, ChaosJournaled, ChaosRecovered, ChaosKafka, ChaosKafkaRepeated, ChaosCommits,
		ChaosTxnCommitted, ChaosTxnAborted, ChaosReplays, ChaosTopicReplays,
	}
}

// Met says whether a run that came to value is enough.
func (f Figure) Met(value int) bool {
	if f.Zero {
		return value == 0
	}
	return value >= f.Min && (f.Max == 0 || value <= f.Max)
}

// Tests lists the tests that record figures, a line for each package: its path, and
// their names as go test -run takes them.
func Tests() string {
	var b strings.Builder
	var last string
	for i, f := range All() {
		pkg, test, _ := strings.Cut(f.Test, " ")
		switch {
		case i > 0 && f.Test == All()[i-1].Test:
		case pkg == last:
			b.WriteString("|" + test)
		default:
			b.WriteString("\n" + f.Test)
		}
		last = pkg
	}
	return b.String()[1:] + "\n"
}

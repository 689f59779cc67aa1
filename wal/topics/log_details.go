package topics

// A topic's logs have properties that no Kafka setting tells. DescribeConfigs gives them as read-only settings, and only
// to a request that names them, so that no tool takes them for settings that it must copy or unset. wpd mirror reads them.
const (
	// LogContentType is LogConfig.ContentType.
	LogContentType = "wpd.log.content.type"
	// LogCleaning is true or false, as Compaction.Enabled. It can be false although the policy has compact.
	LogCleaning = "wpd.log.cleaning"
	// LogState lists, with commas, the items below that any partition has. It needs the permission read.
	LogState = "wpd.log.state"
)

// The items of LogState. A later version may add more.
const (
	StateExclusive       = "exclusive"
	StateTerm            = "term" // followed by = and the highest term of any partition
	StateClosed          = "closed"
	StateExpiry          = "expiry"
	StateSnapshots       = "snapshots"
	StateHolds           = "holds"
	StateCursors         = "cursors"
	StateProducers       = "producers"
	StateProducerExpiry  = "producer-expiry"
	StateDedicated       = "dedicated"
	StateRetentionPaused = "retention-paused"
)

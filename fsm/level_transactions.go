package fsm

// LevelTransactions is the feature level of transactions, and of the permission for them.
const LevelTransactions uint64 = 5

// LevelAtomicStreams is the feature level at which an atomic append can name exclusive writers, and be larger than a message.
const LevelAtomicStreams uint64 = 6

// TransactionLogsPrefix begins the names of the internal logs that keep transactional ids.
const TransactionLogsPrefix = InternalPrefix + "transactions/"

// UsesTransactions reports whether any log of the cluster may hold a transaction.
func (s *State) UsesTransactions() bool {
	for range s.Logs(TransactionLogsPrefix) {
		return true
	}
	return false
}

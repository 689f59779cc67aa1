package fsm

// LevelSplitIndexes is the feature level at which large indexes are stored in parts.
const LevelSplitIndexes uint64 = 6

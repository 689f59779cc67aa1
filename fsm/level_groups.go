package fsm

// LevelGroups is the feature level of Kafka consumer groups, and of the permission for them.
const LevelGroups uint64 = 4

// GroupLogsPrefix begins the names of the internal logs that keep consumer groups.
const GroupLogsPrefix = InternalPrefix + "groups/"

package fsm

// LevelDeepPipelines is the feature level at which a producer may have fragment.InFlightDeepMax batches in flight.
const LevelDeepPipelines uint64 = 7

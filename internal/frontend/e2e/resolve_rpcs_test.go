package e2e

import (
	"google.golang.org/protobuf/proto"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/records"
	"github.com/wpd-io/wpd/wal/topics"
)

// rpcsWithoutLog has the RPCs that name no log, by the reason. A service stands for those of its RPCs that have no row.
var rpcsWithoutLog = map[string][]string{
	"it takes a prefix": {
		"LogService/ListLogs", "PrefixService/ReadPrefix", "SubscriptionService/ListSubscriptions", "TopicService/ListTopics", "TrashService/ListTrash",
	},
	"it names a token":       {"TokenService"},
	"it names a group":       {"GroupService"},
	"it names a transaction": {"TransactionService/GetTransaction", "TransactionService/AbortTransaction"},
	"it is about the cluster": {
		"AdminService", "BackupService", "ClusterService", "GCService", "KeyService", "TopicDefaultsService", "LogService/Hello",
		"TransactionService/PauseCommits", "TrashService/GetTrashWindow", "TrashService/SetTrashWindow", "TrashService/EmptyTrash",
	},
}

func oneEntry() []*logv1.Entry { return []*logv1.Entry{{Data: []byte("x")}} }

func subscriptionOf(l namedLog, name string) *logv1.SubscriptionRef {
	return &logv1.SubscriptionRef{Name: name, Log: l.name}
}

func streamOpen(open *logv1.StreamOpen) proto.Message {
	return &logv1.AppendStreamRequest{Kind: &logv1.AppendStreamRequest_Open{Open: open}}
}

// strangersBatch returns the second batch of a producer that no log has opened.
func strangersBatch(log uint64) *logv1.AppendPart {
	var b fragment.BatchBuilder
	if err := b.Add(nil, []byte("x")); err != nil {
		panic(err)
	}
	data := b.Finish(fragment.BatchMeta{Producer: neverGiven, ProducerEpoch: 1, FirstSeq: 2}).Bytes()
	return &logv1.AppendPart{Request: 1, LogId: log, BatchBytes: uint32(len(data)), Data: data}
}

func oneRecord() []byte {
	batch, err := records.Record{Key: []byte("k")}.Batch(records.None, 1<<20)
	if err != nil {
		panic(err)
	}
	records.SetProducer(batch, topics.Producer{ID: 1})
	return batch
}

// Where RPCs depart from the rule. Released clients may depend on these answers.
var (
	takesAnyID = outcomes{byID: {missingLog: isServed, deletedLog: isServed, staleID: isServed}}
	// ErrDeleted matches ErrNotFound too.
	unknownIsDeleted = outcomes{byID: {missingLog: isDeleted}}
	deletedIsUnknown = outcomes{byID: {deletedLog: isNotFound, staleID: isNotFound}}
	// A log is also a topic of one partition. A topic's id that does not belong to its name is not found.
	namesTopic = outcomes{byBoth: {missingLog: isNotFound, deletedLog: isNotFound, staleID: isNotFound, twoLogs: isNotFound}}
	// A previewed reset is invalid if its topic was created again.
	previewedTopic = outcomes{byBoth: {missingLog: isNotFound, deletedLog: isNotFound, staleID: isInvalid, twoLogs: isInvalid}}
)

var rpcCalls = []logCall{
	{name: "LogService/CreateLog", by: byName, ownLog: true, live: isTaken, except: takesFreeName, request: func(l namedLog) proto.Message {
		return &logv1.CreateLogRequest{Name: l.name}
	}},
	{name: "LogService/GetLog", by: byName, request: func(l namedLog) proto.Message {
		return &logv1.GetLogRequest{Log: &logv1.GetLogRequest_Name{Name: l.name}}
	}},
	{name: "LogService/GetLog", by: byID, request: func(l namedLog) proto.Message {
		return &logv1.GetLogRequest{Log: &logv1.GetLogRequest_Id{Id: l.id}}
	}},
	{name: "LogService/ConfigureLog", by: byID, ownLog: true, request: func(l namedLog) proto.Message {
		return &logv1.ConfigureLogRequest{LogId: l.id, ConfigVersion: 1, Config: &logv1.LogConfig{}}
	}},
	{name: "LogService/CloseLog", by: byID, ownLog: true, except: unknownIsDeleted, request: func(l namedLog) proto.Message {
		return &logv1.CloseLogRequest{LogId: l.id}
	}},
	{name: "LogService/DeleteLog", by: byID, ownLog: true, request: func(l namedLog) proto.Message {
		return &logv1.DeleteLogRequest{LogId: l.id}
	}},
	{name: "LogService/TrimLog", by: byID, request: func(l namedLog) proto.Message {
		return &logv1.TrimLogRequest{LogId: l.id, BeforeLsn: 1}
	}},
	// The answer is only a hint, which is empty for an unknown log.
	{name: "LogService/GetWriter", by: byID, except: takesAnyID, request: func(l namedLog) proto.Message {
		return &logv1.GetWriterRequest{LogId: l.id}
	}},
	{name: "LogService/GetTail", by: byID, stale: isRestored, request: func(l namedLog) proto.Message {
		return &logv1.GetTailRequest{LogId: l.id, Level: &logv1.Level{AtLeastLsn: callerNext - 1, Incarnation: l.incarnation}}
	}},
	{name: "LogService/OpenProducer", by: byID, request: func(l namedLog) proto.Message {
		return &logv1.OpenProducerRequest{LogId: l.id}
	}},
	// A deleted log has no producers left to close.
	{name: "LogService/CloseProducer", by: byID, except: takesAnyID, request: func(l namedLog) proto.Message {
		return &logv1.CloseProducerRequest{LogId: l.id, ProducerId: neverGiven, Epoch: 1}
	}},
	{name: "LogService/ReleaseExclusive", by: byID, request: func(l namedLog) proto.Message {
		return &logv1.ReleaseExclusiveRequest{LogId: l.id}
	}},
	{name: "LogService/GetProducer", by: byID, request: func(l namedLog) proto.Message {
		return &logv1.GetProducerRequest{LogId: l.id, Name: "p"}
	}},
	{name: "LogService/ListProducers", by: byID, request: func(l namedLog) proto.Message {
		return &logv1.ListProducersRequest{LogId: l.id}
	}},
	{name: "LogService/DeleteProducer", by: byID, ownLog: true, request: func(l namedLog) proto.Message {
		return &logv1.DeleteProducerRequest{LogId: l.id, Name: "p"}
	}},
	{name: "LogService/Append", by: byID, live: isUnknownProducer, request: func(l namedLog) proto.Message {
		return &logv1.AppendRequest{Parts: []*logv1.AppendPart{strangersBatch(l.id)}}
	}},
	{name: "LogService/Read", by: byID, stale: isRestored, request: func(l namedLog) proto.Message {
		return &logv1.ReadRequest{LogId: l.id, From: logv1.ReadFrom_READ_FROM_LSN, Value: callerNext, Level: &logv1.Level{Incarnation: l.incarnation}}
	}},

	{name: "EntryService/AppendEntries", by: byAny, request: func(l namedLog) proto.Message {
		return &logv1.AppendEntriesRequest{Log: l.name, LogId: l.id, Entries: oneEntry()}
	}},
	{name: "EntryService/AppendStream", by: byAny, request: func(l namedLog) proto.Message {
		return streamOpen(&logv1.StreamOpen{Log: l.name, LogId: l.id, Producer: "s"})
	}},
	{name: "EntryService/AppendStream", by: byID | byBoth, stale: isFenced, request: func(l namedLog) proto.Message {
		return streamOpen(&logv1.StreamOpen{Log: l.name, LogId: l.id, Producer: "resumed", Resume: l.resume})
	}},
	{name: "EntryService/AppendIf", by: byName | byBoth, ownLog: true, stale: isRestored, request: func(l namedLog) proto.Message {
		return &logv1.AppendIfRequest{Log: l.name, IfLogId: l.id, Incarnation: l.incarnation, IfTail: callerNext, Id: l.unused, Entries: oneEntry()}
	}},
	{name: "EntryService/ReadEntries", by: byAny, stale: isRestored, request: func(l namedLog) proto.Message {
		return &logv1.ReadEntriesRequest{Log: l.name, LogId: l.id, From: logv1.ReadFrom_READ_FROM_LSN, Value: callerNext, Level: &logv1.Level{Incarnation: l.incarnation}}
	}},
	{name: "FilterService/FilterEntries", by: byAny, stale: isRestored, request: func(l namedLog) proto.Message {
		return &logv1.FilterEntriesRequest{Log: l.name, LogId: l.id, From: logv1.ReadFrom_READ_FROM_LSN, Value: callerNext, Level: &logv1.Level{Incarnation: l.incarnation}, Where: "true"}
	}},
	{name: "FenceService/CheckFences", by: byID, live: isFenced, request: func(l namedLog) proto.Message {
		return &logv1.CheckFencesRequest{Claims: []*logv1.FenceClaim{{LogId: l.id, Generation: neverGiven}}, Confirm: true}
	}},
	{name: "RecordService/AppendRecords", by: byBoth, except: namesTopic, request: func(l namedLog) proto.Message {
		return &logv1.AppendRecordsRequest{Topic: l.name, LogId: l.id, Part: oneRecord()}
	}},

	{name: "CursorService/OpenCursor", by: byAny, request: func(l namedLog) proto.Message {
		return &logv1.OpenCursorRequest{Log: l.name, LogId: l.id, Name: "c"}
	}},
	{name: "CursorService/CommitCursor", by: byAny, stale: isRestored, request: func(l namedLog) proto.Message {
		return &logv1.CommitCursorRequest{Log: l.name, LogId: l.id, Name: "committed", Epoch: l.epoch, NextLsn: callerNext, Incarnation: l.incarnation}
	}},
	{name: "CursorService/SetCursor", by: byAny, request: func(l namedLog) proto.Message {
		return &logv1.SetCursorRequest{Log: l.name, LogId: l.id, Name: "c", To: &logv1.CursorStart{}}
	}},
	{name: "CursorService/DeleteCursor", by: byAny, ownLog: true, filled: true, request: func(l namedLog) proto.Message {
		return &logv1.DeleteCursorRequest{Log: l.name, LogId: l.id, Name: "c"}
	}},
	{name: "CursorService/GetCursor", by: byAny, request: func(l namedLog) proto.Message {
		return &logv1.GetCursorRequest{Log: l.name, LogId: l.id, Name: "c"}
	}},
	{name: "CursorService/ListCursors", by: byAny, request: func(l namedLog) proto.Message {
		return &logv1.ListCursorsRequest{Log: l.name, LogId: l.id}
	}},

	{name: "SubscriptionService/Pull", by: byName, request: func(l namedLog) proto.Message {
		return &logv1.PullRequest{Subscription: subscriptionOf(l, "s"), Start: "tail"}
	}},
	{name: "SubscriptionService/ResetSubscription", by: byName, request: func(l namedLog) proto.Message {
		return &logv1.ResetSubscriptionRequest{Subscription: subscriptionOf(l, "s")}
	}},
	// The two rows above have created the subscription of each live log.
	{name: "SubscriptionService/Answer", by: byName, request: func(l namedLog) proto.Message {
		return &logv1.AnswerRequest{Subscription: subscriptionOf(l, "s")}
	}},
	{name: "SubscriptionService/GetSubscription", by: byName, request: func(l namedLog) proto.Message {
		return &logv1.GetSubscriptionRequest{Subscription: subscriptionOf(l, "s")}
	}},
	{name: "SubscriptionService/SkipEntry", by: byName, live: isNotFound, request: func(l namedLog) proto.Message {
		return &logv1.SkipEntryRequest{Subscription: subscriptionOf(l, "s"), Lsn: 1}
	}},
	{name: "SubscriptionService/DeleteSubscription", by: byName, live: isNotFound, request: func(l namedLog) proto.Message {
		return &logv1.DeleteSubscriptionRequest{Subscription: subscriptionOf(l, "none")}
	}},

	{name: "RetentionService/TrimLogByTime", by: byID, request: func(l namedLog) proto.Message {
		return &logv1.TrimLogByTimeRequest{LogId: l.id, BeforeMicros: 1}
	}},
	{name: "RetentionService/TrimLogFenced", by: byID, live: isFenced, request: func(l namedLog) proto.Message {
		return &logv1.TrimLogFencedRequest{LogId: l.id, Generation: neverGiven, BeforeLsn: 1}
	}},
	{name: "RetentionService/SetHold", by: byID, ownLog: true, request: func(l namedLog) proto.Message {
		return &logv1.SetHoldRequest{LogId: l.id, Hold: &logv1.Hold{Name: "h", FromLsn: 1}}
	}},
	{name: "RetentionService/ReleaseHold", by: byID, live: isNotFound, request: func(l namedLog) proto.Message {
		return &logv1.ReleaseHoldRequest{LogId: l.id, Name: "none"}
	}},
	{name: "RetentionService/SetValueSpan", by: byID, ownLog: true, request: func(l namedLog) proto.Message {
		return &logv1.SetValueSpanRequest{LogId: l.id, Value: 1, FirstLsn: 2, LastLsn: 3}
	}},

	{name: "SnapshotService/BeginSnapshot", by: byID, ownLog: true, request: func(l namedLog) proto.Message {
		return &logv1.BeginSnapshotRequest{LogId: l.id, NextLsn: callerNext}
	}},
	{name: "SnapshotService/CommitSnapshot", by: byID, request: func(l namedLog) proto.Message {
		return &logv1.CommitSnapshotRequest{LogId: l.id, Snapshot: &logv1.Snapshot{Id: l.snapshot, NextLsn: 2}}
	}},
	{name: "SnapshotService/AbortSnapshot", by: byID, ownLog: true, filled: true, request: func(l namedLog) proto.Message {
		return &logv1.AbortSnapshotRequest{LogId: l.id, SnapshotId: l.snapshot}
	}},
	{name: "SnapshotService/ListSnapshots", by: byID, except: unknownIsDeleted, request: func(l namedLog) proto.Message {
		return &logv1.ListSnapshotsRequest{LogId: l.id}
	}},
	{name: "SnapshotService/DeleteSnapshot", by: byID, ownLog: true, filled: true, request: func(l namedLog) proto.Message {
		return &logv1.DeleteSnapshotRequest{LogId: l.id, SnapshotId: l.snapshot}
	}},
	{name: "SnapshotService/PinSnapshot", by: byID, except: unknownIsDeleted, request: func(l namedLog) proto.Message {
		return &logv1.PinSnapshotRequest{LogId: l.id, SnapshotId: l.snapshot}
	}},
	{name: "TransferService/WriteSnapshot", by: byAny, ownLog: true, stale: isRestored, request: func(l namedLog) proto.Message {
		return &logv1.WriteSnapshotRequest{Log: l.name, LogId: l.id, NextLsn: callerNext, Incarnation: l.incarnation, Last: true}
	}},
	{name: "TransferService/ReadSnapshot", by: byAny, except: unknownIsDeleted, request: func(l namedLog) proto.Message {
		return &logv1.ReadSnapshotRequest{Log: l.name, LogId: l.id}
	}},
	{name: "TransferService/AppendValue", by: byAny, request: func(l namedLog) proto.Message {
		return &logv1.AppendValueRequest{Log: l.name, LogId: l.id, Data: []byte("x"), Last: true}
	}},
	{name: "TransferService/ReadValue", by: byAny, stale: isRestored, request: func(l namedLog) proto.Message {
		return &logv1.ReadValueRequest{Log: l.name, LogId: l.id, Lsn: callerNext - 1, Incarnation: l.incarnation}
	}},

	{name: "TransactionService/AppendAtomic", by: byAny, request: func(l namedLog) proto.Message {
		return &logv1.AppendAtomicRequest{Id: l.unused, Sequence: 1, Parts: []*logv1.AtomicPart{{Log: l.name, LogId: l.id, Entries: oneEntry()}}}
	}},
	{name: "TransactionService/AppendAtomicStream", by: byAny, then: &logv1.AppendAtomicStreamRequest{Entries: oneEntry()}, request: func(l namedLog) proto.Message {
		request := &logv1.AppendAtomicRequest{Id: l.unused, Sequence: 1, Parts: []*logv1.AtomicPart{{Log: l.name, LogId: l.id}}}
		return &logv1.AppendAtomicStreamRequest{Head: &logv1.AtomicHead{Request: request, Items: 1, ContentBytes: 1}}
	}},
	// The log only filters the list.
	{name: "TransactionService/ListTransactions", by: byID, except: takesAnyID, request: func(l namedLog) proto.Message {
		return &logv1.ListTransactionsRequest{LogId: l.id}
	}},

	{name: "ForkService/ForkLog", by: byID, ownLog: true, except: unknownIsDeleted, request: func(l namedLog) proto.Message {
		return &logv1.ForkLogRequest{LogId: l.id, Name: l.unused}
	}},
	{name: "PreviewService/PreviewChange", by: byID, except: deletedIsUnknown, request: func(l namedLog) proto.Message {
		return &logv1.PreviewChangeRequest{Change: &logv1.PreviewChangeRequest_DeleteLog{DeleteLog: &logv1.DeleteLogRequest{LogId: l.id}}}
	}},
	{name: "PreviewService/PreviewChange", by: byBoth, except: namesTopic, request: func(l namedLog) proto.Message {
		return &logv1.PreviewChangeRequest{Change: &logv1.PreviewChangeRequest_DeleteTopic{DeleteTopic: &logv1.DeleteTopicRequest{Name: l.name, Id: l.id}}}
	}},
	{name: "TrashService/RestoreTrash", by: byName, ownLog: true, live: isNotFound, except: takesFromTrash, request: func(l namedLog) proto.Message {
		return &logv1.RestoreTrashRequest{Name: l.name, NewName: l.unused}
	}},
	{name: "TrashService/PurgeTrash", by: byName, ownLog: true, live: isNotFound, except: takesFromTrash, request: func(l namedLog) proto.Message {
		return &logv1.PurgeTrashRequest{Name: l.name}
	}},
	{name: "ClusterService/MoveLog", by: byName, request: func(l namedLog) proto.Message {
		return &adminv1.MoveLogRequest{LogName: l.name, NodeId: "n1"}
	}},

	{name: "ImportService/CreateImport", by: byName, ownLog: true, live: isTaken, except: takesFreeName, request: func(l namedLog) proto.Message {
		return &logv1.CreateImportRequest{Name: l.name, Source: "elsewhere", FirstLsns: []uint64{1}}
	}},
	// The live log is no import, for this row and the next ones.
	{name: "ImportService/OpenImport", by: byID, live: isInvalid, request: func(l namedLog) proto.Message {
		return &logv1.OpenImportRequest{LogId: l.id}
	}},
	{name: "ImportService/ImportWriters", by: byID, live: isInvalid, request: func(l namedLog) proto.Message {
		return &logv1.ImportWritersRequest{LogId: l.id}
	}},
	{name: "ImportService/PromoteImport", by: byID, live: isInvalid, request: func(l namedLog) proto.Message {
		return &logv1.PromoteImportRequest{LogId: l.id}
	}},
	{name: "MirrorService/SetMirrorState", by: byID, ownLog: true, live: isInvalid, except: unknownIsDeleted, request: func(l namedLog) proto.Message {
		return &logv1.SetMirrorStateRequest{LogId: l.id, ConfigVersion: 1}
	}},

	{name: "TopicService/CreateTopic", by: byName, ownLog: true, live: isTaken, except: takesFreeName, request: func(l namedLog) proto.Message {
		return &logv1.CreateTopicRequest{Name: l.name, Partitions: 1}
	}},
	{name: "TopicService/GetTopic", by: byName, request: func(l namedLog) proto.Message {
		return &logv1.GetTopicRequest{Name: l.name}
	}},
	{name: "TopicService/GrowTopic", by: byName, ownLog: true, request: func(l namedLog) proto.Message {
		return &logv1.GrowTopicRequest{Name: l.name, Partitions: 2}
	}},
	{name: "TopicService/ConfigureTopic", by: byBoth, ownLog: true, except: namesTopic, request: func(l namedLog) proto.Message {
		return &logv1.ConfigureTopicRequest{Name: l.name, Id: l.id, ConfigVersion: 1}
	}},
	{name: "TopicService/DeleteTopic", by: byName, ownLog: true, request: func(l namedLog) proto.Message {
		return &logv1.DeleteTopicRequest{Name: l.name}
	}},
	{name: "TopicService/DeleteTopic", by: byBoth, ownLog: true, except: namesTopic, request: func(l namedLog) proto.Message {
		return &logv1.DeleteTopicRequest{Name: l.name, Id: l.id}
	}},
	{name: "GroupService/ResetGroup", by: byName, request: func(l namedLog) proto.Message {
		topics := []*logv1.TopicPartitions{{Topic: l.name}}
		return &logv1.ResetGroupRequest{Name: l.unused, Topics: topics, To: &logv1.ResetGroupRequest_Earliest{Earliest: true}}
	}},
	{name: "GroupService/ResetGroup", by: byBoth, except: previewedTopic, request: func(l namedLog) proto.Message {
		previewed := &logv1.ResetGroupResponse{Changes: []*logv1.OffsetChange{{Topic: l.name, LogId: l.id}}}
		return &logv1.ResetGroupRequest{Name: l.unused, To: &logv1.ResetGroupRequest_Previewed{Previewed: previewed}}
	}},
	{name: "TopicForkService/ForkTopic", by: byName, ownLog: true, request: func(l namedLog) proto.Message {
		return &logv1.ForkTopicRequest{Source: l.name, Name: l.unused}
	}},
	{name: "TopicForkService/ForkTopic", by: byBoth, ownLog: true, except: namesTopic, request: func(l namedLog) proto.Message {
		return &logv1.ForkTopicRequest{Source: l.name, SourceId: l.id, Name: l.unused}
	}},
}

package auth

import "strings"

// rules has the rule of every RPC, by its full name, and of every HTTP route, by its
// pattern. docs/operations/tokens.md#the-permission-of-each-call lists the same for users.
var rules = map[string]rule{
	"grpc.health.v1.Health/Check": open,
	"grpc.health.v1.Health/List":  open,
	"grpc.health.v1.Health/Watch": open,

	"grpc.reflection.v1.ServerReflection/ServerReflectionInfo":      authenticated,
	"grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo": authenticated,

	"wpd.log.v1.LogService/Hello":            authenticated,
	"wpd.log.v1.LogService/CreateLog":        onLog(Create, "name").anyWith("exist_ok"), // the handler then checks Create if it creates
	"wpd.log.v1.LogService/GetLog":           onLog(Any, "name", "id"),
	"wpd.log.v1.LogService/ListLogs":         inHandler,
	"wpd.log.v1.LogService/ConfigureLog":     onLog(Admin, "log_id"),
	"wpd.log.v1.LogService/CloseLog":         onLog(Append, "log_id"),
	"wpd.log.v1.LogService/DeleteLog":        onLog(Delete, "log_id"),
	"wpd.log.v1.LogService/TrimLog":          onLog(Trim, "log_id"),
	"wpd.log.v1.LogService/GetWriter":        onLog(Any, "log_id"),
	"wpd.log.v1.LogService/GetTail":          onLog(Any, "log_id").waiting(),
	"wpd.log.v1.LogService/OpenProducer":     onLog(Append, "log_id"),
	"wpd.log.v1.LogService/CloseProducer":    onLog(Append, "log_id"),
	"wpd.log.v1.LogService/ReleaseExclusive": onLog(Append, "log_id"),
	"wpd.log.v1.LogService/DeleteProducer":   onLog(Append, "log_id"), // it already allows to take over any name
	"wpd.log.v1.LogService/GetProducer":      onLog(Append|Read, "log_id"),
	"wpd.log.v1.LogService/ListProducers":    onLog(Append|Read, "log_id"),
	"wpd.log.v1.LogService/Append":           inHandler,
	"wpd.log.v1.LogService/Read":             onLog(Read, "log_id"),

	"wpd.log.v1.FenceService/CheckFences": inHandler,

	"wpd.log.v1.EntryService/AppendEntries": onLog(Append, "log", "log_id"),
	"wpd.log.v1.EntryService/AppendStream":  inHandler,
	"wpd.log.v1.EntryService/ReadEntries":   onLog(Read, "log", "log_id"),

	"wpd.log.v1.EntryService/AppendIf": onLog(Append, "log"), // and Create if it creates the log

	"wpd.log.v1.RecordService/AppendRecords": onLog(Append, "log_id"),

	"wpd.log.v1.FilterService/FilterEntries": onLog(Read, "log", "log_id"),

	"wpd.log.v1.PrefixService/ReadPrefix": onPrefix(Read, "prefix"),

	"wpd.log.v1.CursorService/OpenCursor":   onLog(Cursor, "log", "log_id"),
	"wpd.log.v1.CursorService/CommitCursor": onLog(Cursor, "log", "log_id"),
	"wpd.log.v1.CursorService/SetCursor":    onLog(Cursor, "log", "log_id"), // and Trim for a holding cursor
	"wpd.log.v1.CursorService/DeleteCursor": onLog(Cursor, "log", "log_id"), // likewise
	"wpd.log.v1.CursorService/GetCursor":    onLog(Read|Cursor, "log", "log_id"),
	"wpd.log.v1.CursorService/ListCursors":  onLog(Read|Cursor, "log", "log_id"),

	"wpd.log.v1.SubscriptionService/Pull":               inHandler.waiting(), // Read and Cursor on the source, Append on the log for dead letters
	"wpd.log.v1.SubscriptionService/Answer":             inHandler,
	"wpd.log.v1.SubscriptionService/GetSubscription":    inHandler,
	"wpd.log.v1.SubscriptionService/ListSubscriptions":  inHandler,
	"wpd.log.v1.SubscriptionService/ResetSubscription":  inHandler,
	"wpd.log.v1.SubscriptionService/SkipEntry":          inHandler,
	"wpd.log.v1.SubscriptionService/DeleteSubscription": inHandler,

	"wpd.log.v1.RetentionService/TrimLogByTime": onLog(Trim, "log_id"),
	"wpd.log.v1.RetentionService/TrimLogFenced": onLog(Trim, "log_id"),
	"wpd.log.v1.RetentionService/SetHold":       onLog(Trim, "log_id"),
	"wpd.log.v1.RetentionService/ReleaseHold":   onLog(Trim, "log_id"),
	"wpd.log.v1.RetentionService/SetValueSpan":  onLog(Append, "log_id"), // it is a part of appending a value

	"wpd.log.v1.PreviewService/PreviewChange": inHandler,

	"wpd.log.v1.SnapshotService/BeginSnapshot":  onLog(Trim, "log_id"), // a new snapshot replaces older ones; its data needs Append
	"wpd.log.v1.SnapshotService/CommitSnapshot": onLog(Trim, "log_id"),
	"wpd.log.v1.SnapshotService/AbortSnapshot":  onLog(Trim, "log_id"),
	"wpd.log.v1.SnapshotService/DeleteSnapshot": onLog(Trim, "log_id"),
	"wpd.log.v1.SnapshotService/ListSnapshots":  onLog(Any, "log_id"),
	"wpd.log.v1.SnapshotService/PinSnapshot":    onLog(Read, "log_id"), // it only delays the trims of later snapshots

	"wpd.log.v1.TransferService/WriteSnapshot": onLog(Trim, "log", "log_id"), // the handler checks Append too
	"wpd.log.v1.TransferService/ReadSnapshot":  onLog(Read, "log", "log_id"),
	"wpd.log.v1.TransferService/AppendValue":   onLog(Append, "log", "log_id"),
	"wpd.log.v1.TransferService/ReadValue":     onLog(Read, "log", "log_id"),

	"wpd.log.v1.TrashService/GetTrashWindow": authenticated,
	"wpd.log.v1.TrashService/SetTrashWindow": onCluster(Admin),
	"wpd.log.v1.TrashService/ListTrash":      inHandler,
	"wpd.log.v1.TrashService/RestoreTrash":   onLog(Create, "new_name", "name"), // the handler checks Read on the old name
	"wpd.log.v1.TrashService/PurgeTrash":     onLog(Delete, "name"),
	"wpd.log.v1.TrashService/EmptyTrash":     onCluster(Admin),

	"wpd.log.v1.ForkService/ForkLog":        onLog(Create, "name"), // the handler checks Read on the source
	"wpd.log.v1.TopicForkService/ForkTopic": onLog(Create, "name"), // likewise, and the groups

	"wpd.log.v1.ImportService/CreateImport":  onLog(Create, "name"), // the handlers check Append too
	"wpd.log.v1.ImportService/OpenImport":    onLog(Create, "log_id"),
	"wpd.log.v1.ImportService/ImportWriters": onLog(Create, "log_id"),
	"wpd.log.v1.ImportService/PromoteImport": onLog(Create, "log_id"),

	"wpd.log.v1.MirrorService/SetMirrorState": onLog(Create, "log_id"), // the handler checks Append, and Admin for a change of settings

	"wpd.log.v1.GroupService/ListGroups":  inHandler,
	"wpd.log.v1.GroupService/GetGroup":    inHandler,
	"wpd.log.v1.GroupService/ResetGroup":  inHandler,
	"wpd.log.v1.GroupService/DeleteGroup": inHandler,

	"wpd.log.v1.TransactionService/AppendAtomic":       inHandler,
	"wpd.log.v1.TransactionService/AppendAtomicStream": inHandler,
	"wpd.log.v1.TransactionService/ListTransactions":   inHandler,
	"wpd.log.v1.TransactionService/GetTransaction":     inHandler,
	"wpd.log.v1.TransactionService/AbortTransaction":   inHandler,
	"wpd.log.v1.TransactionService/PauseCommits":       onCluster(Admin),

	"wpd.log.v1.TopicService/CreateTopic":    onLog(Create, "name"),
	"wpd.log.v1.TopicService/GetTopic":       onLog(Any, "name"),
	"wpd.log.v1.TopicService/ListTopics":     inHandler,
	"wpd.log.v1.TopicService/ConfigureTopic": onLog(Admin, "name"),
	"wpd.log.v1.TopicService/GrowTopic":      onLog(Admin, "name"),
	"wpd.log.v1.TopicService/DeleteTopic":    onLog(Delete, "name"),

	"wpd.log.v1.TopicDefaultsService/GetTopicDefaults":    authenticated,
	"wpd.log.v1.TopicDefaultsService/ChangeTopicDefaults": onCluster(Admin),

	"wpd.admin.v1.AdminService/GetStatus":   onCluster(Metrics),
	"wpd.admin.v1.AdminService/WatchStats":  onCluster(Metrics),
	"wpd.admin.v1.AdminService/GetConfig":   onCluster(Admin),
	"wpd.admin.v1.AdminService/SetLogLevel": onCluster(Admin),
	"wpd.admin.v1.AdminService/ReadObject":  onCluster(Admin), // an object holds entries of any log
	"wpd.admin.v1.AdminService/Verify":      onCluster(Admin),
	"wpd.admin.v1.AdminService/MeasureRaw":  onCluster(Admin),

	"wpd.admin.v1.ClusterService/GetCluster":        onCluster(Metrics),
	"wpd.admin.v1.ClusterService/ListNodes":         onCluster(Metrics),
	"wpd.admin.v1.ClusterService/MoveLog":           onCluster(Admin),
	"wpd.admin.v1.ClusterService/DrainNode":         onCluster(Admin),
	"wpd.admin.v1.ClusterService/FillNode":          onCluster(Admin),
	"wpd.admin.v1.ClusterService/RemoveNode":        onCluster(Admin),
	"wpd.admin.v1.ClusterService/AcceptLoss":        onCluster(Admin),
	"wpd.admin.v1.ClusterService/AcceptJournalLoss": onCluster(Admin),
	"wpd.admin.v1.ClusterService/TransferLeader":    onCluster(Admin),
	"wpd.admin.v1.ClusterService/SaveSnapshot":      onCluster(Admin),
	"wpd.admin.v1.ClusterService/UpgradeCluster":    onCluster(Admin),

	"wpd.admin.v1.BackupService/RecordBackup": onCluster(Admin),

	"wpd.admin.v1.GCService/GetGCStatus": onCluster(Metrics),
	"wpd.admin.v1.GCService/SetGCPaused": onCluster(Admin),
	"wpd.admin.v1.GCService/RunGC":       onCluster(Admin),
	"wpd.admin.v1.GCService/StartGC":     onCluster(Admin),
	"wpd.admin.v1.GCService/PlanGC":      onCluster(Admin),
	"wpd.admin.v1.GCService/GetUsage":    onCluster(Admin),

	"wpd.admin.v1.KeyService/EraseKey":      onCluster(Admin),
	"wpd.admin.v1.KeyService/GetKeyStore":   onCluster(Admin),
	"wpd.admin.v1.KeyService/AdoptKeyStore": onCluster(Admin),
	"wpd.admin.v1.KeyService/AddClusterKey": onCluster(Admin),

	"wpd.admin.v1.TokenService/CreateToken": onCluster(Admin),
	"wpd.admin.v1.TokenService/CreateLogin": onCluster(Admin),
	"wpd.admin.v1.TokenService/SetToken":    onCluster(Admin),
	"wpd.admin.v1.TokenService/ListTokens":  onCluster(Admin),
	"wpd.admin.v1.TokenService/RevokeToken": onCluster(Admin),
	"wpd.admin.v1.TokenService/ResumeToken": onCluster(Admin),

	"wpd.peer.v1.PeerService/*":    nodesOnly,
	"wpd.peer.v1.JournalService/*": nodesOnly,
	"wpd.peer.v1.StreamService/*":  nodesOnly,
	"wpd.peer.v1.PauseService/*":   nodesOnly,
	"wpd.peer.v1.ProbeService/*":   nodesOnly,
	"wpd.peer.v1.FeedService/*":    nodesOnly,
	"wpd.peer.v1.UploadService/*":  nodesOnly,

	"wpd.peer.v1.TransactionService/*": nodesOnly,
	"wpd.peer.v1.PositionService/*":    nodesOnly,

	"PUT /v1/stream/{name...}":    onLog(Create, "name"), // and append for content, read for a fork's source
	"POST /v1/stream/{name...}":   onLog(Append, "name"),
	"GET /v1/stream/{name...}":    onLog(Read, "name").orLink(),
	"DELETE /v1/stream/{name...}": onLog(Delete, "name"),

	"GET /v1/entries/{name...}":  onLog(Read, "name").orLink(),
	"POST /v1/entries/{name...}": onLog(Append, "name"),
	"GET /v1/entries":            onPrefix(Read, "prefix").orLink(),
	"GET /v1/logs":               inHandler,

	"POST /v1/writer/{name...}": onLog(Append, "name"),
	"GET /v1/writer/{name...}":  onLog(Append, "name"),
	"POST /v1/trim/{name...}":   onLog(Trim, "name"),

	"GET /v1/cursors/{name...}":            onLog(Read|Cursor, "name"),
	"GET /v1/cursor/{cursor}/{name...}":    onLog(Read|Cursor, "name"),
	"POST /v1/cursor/{cursor}/{name...}":   onLog(Cursor, "name"),
	"PUT /v1/cursor/{cursor}/{name...}":    onLog(Cursor, "name"), // and Trim for a holding cursor
	"DELETE /v1/cursor/{cursor}/{name...}": onLog(Cursor, "name"), // likewise

	// The service checks Read and Cursor on the source, and Append on the log for dead letters.
	"POST /v1/subscription/{subscription}/pull":   inHandler.waiting(),
	"POST /v1/subscription/{subscription}/answer": inHandler,
	"POST /v1/subscription/{subscription}/skip":   inHandler,
	"GET /v1/subscription/{subscription}":         inHandler,
	"PUT /v1/subscription/{subscription}":         inHandler,
	"DELETE /v1/subscription/{subscription}":      inHandler,
	"GET /v1/subscriptions":                       inHandler,

	"PUT /v1/snapshot/{name...}":    onLog(Trim, "name"), // the handler checks Append too
	"GET /v1/snapshot/{name...}":    onLog(Read, "name"),
	"DELETE /v1/snapshot/{name...}": onLog(Trim, "name"),
	"GET /v1/snapshots/{name...}":   onLog(Any, "name"),
	"POST /v1/value/{name...}":      onLog(Append, "name"),
	"GET /v1/value/{name...}":       onLog(Read, "name").orLink(),

	// The console's own calls. Its other calls are RPCs, and have the rules above.
	"console/TopicRecords":  inHandler,
	"console/TopicSettings": authenticated,

	"console/Preview": inHandler, // calls the RPCs that describe the change
	"console/Confirm": inHandler, // and then the RPC that makes it

	"console/WhoAmI":     authenticated,
	"console/SearchLogs": inHandler,
	"console/Consumers":  inHandler,
	"console/Groups":     inHandler,
	"console/GetLog":     inHandler, // calls GetLog
	"console/GetStorage": inHandler, // calls GetLog
	"console/Usage":      inHandler, // calls GetUsage
	"console/Overview":   onCluster(Metrics),

	"GET /healthz":             open,
	"GET /readyz":              open,
	"GET /{$}":                 authenticated,
	"/":                        authenticated, // answers 404 or 405
	"GET /metrics":             onCluster(Metrics),
	"GET /loglevel":            onCluster(Admin),
	"PUT /loglevel":            onCluster(Admin),
	"GET /debug/pprof/":        onCluster(Admin),
	"GET /debug/pprof/cmdline": onCluster(Admin),
	"GET /debug/pprof/profile": onCluster(Admin),
	"GET /debug/pprof/symbol":  onCluster(Admin),
	"POST /debug/pprof/symbol": onCluster(Admin),
	"GET /debug/pprof/trace":   onCluster(Admin),
}

// rule says who may make a call. The zero rule denies every call.
type rule struct {
	kind   ruleKind
	need   Permission // any one of these
	fields []string   // that may name the log
	prefix bool       // the field has a prefix of names: see onPrefix
	waits  bool
	links  bool // see orLink

	lenient string // see anyWith
}

type ruleKind int

const (
	kindNone ruleKind = iota
	kindOpen
	kindAuthenticated
	kindLog
	kindCluster
	kindNodes
)

var (
	// open needs no credentials. Only health checks are open.
	open = rule{kind: kindOpen}
	// authenticated needs valid credentials, and no permission.
	authenticated = rule{kind: kindAuthenticated}
	// inHandler is authenticated for a call that names many logs. Its handler must check
	// each of them with the methods of Call.
	inHandler = authenticated
	// nodesOnly needs a node's certificate. Only this rule may cover a whole service.
	nodesOnly = rule{kind: kindNodes}
)

// onLog needs one of the permissions on a log. The first of the request's fields that is set
// names the log: a string by name, a number by id. For an HTTP route, the field is a wildcard
// of its pattern.
func onLog(need Permission, fields ...string) rule {
	return rule{kind: kindLog, need: need, fields: fields}
}

// onCluster needs Admin on all logs, or Metrics.
func onCluster(need Permission) rule { return rule{kind: kindCluster, need: need} }

// waiting marks a unary call that may wait for long and changes nothing. Like a stream, it
// ends when its token does. Other unary calls run to their end, so that their outcome is known.
func (r rule) waiting() rule {
	r.waits = true
	return r
}

// orLink opens an HTTP read to signed links. Its handler must change nothing for them: see Call.ByLink.
func (r rule) orLink() rule {
	r.links = true
	return r
}

// anyWith lets any permission on the log do for a unary request that has set a field.
func (r rule) anyWith(field string) rule {
	r.lenient = field
	return r
}

// administrative reports whether the audit log gets a call that was allowed.
func (r rule) administrative() bool { return r.need != 0 && r.need&(Append|Read|Cursor|Metrics) == 0 }

func ruleOf(action string) rule {
	if r, ok := rules[action]; ok {
		return r
	}
	service, _, _ := strings.Cut(action, "/")
	if r := rules[service+"/*"]; r.kind == kindNodes {
		return r
	}
	return rule{}
}

// HasRule reports whether an RPC or an HTTP route has a rule.
func HasRule(action string) bool { return ruleOf(action).kind != kindNone }

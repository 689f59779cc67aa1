package server

import (
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/reflection"

	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
)

// register registers the gRPC services. One is left out if its field of Config is nil.
func (s *Server) register() {
	c := &s.cfg
	r := registrar{Server: s.grpc, s: s}
	s.registerLogs(r)
	if c.Topics != nil {
		s.registerTopics(r)
	}
	if c.Admin != nil {
		s.registerAdmin(r)
	}
	if c.Tokens != nil {
		adminv1.RegisterTokenServiceServer(r, &tokenService{tokens: c.Tokens})
	}
	if c.Keys != nil {
		adminv1.RegisterKeyServiceServer(r, &keyService{keys: c.Keys})
	}
	if c.Register != nil {
		c.Register(registrar{Server: s.grpc, s: s, peers: true})
	}
	healthv1.RegisterHealthServer(r, healthService{s.health, s})
	if c.Reflection {
		reflection.Register(r)
	}
}

func (s *Server) registerLogs(r registrar) {
	c := &s.cfg
	waiting := newWaitingAppends(c.Limits.ReceiveBytes, s.logs)
	logv1.RegisterLogServiceServer(r, &logService{s: s})
	logv1.RegisterEntryServiceServer(r, &entryService{s: s, streams: newAppendStreams(s), waiting: waiting})
	logv1.RegisterFilterServiceServer(r, &filterService{s: s})
	logv1.RegisterPrefixServiceServer(r, &prefixService{s: s})
	logv1.RegisterRetentionServiceServer(r, &retentionService{logs: s.logs})
	logv1.RegisterSnapshotServiceServer(r, &snapshotService{logs: s.logs})
	logv1.RegisterImportServiceServer(r, &importService{s: s, imports: s.logs.Imports()})
	logv1.RegisterMirrorServiceServer(r, &mirrorService{imports: s.logs.Imports()})
	logv1.RegisterForkServiceServer(r, &forkService{logs: s.logs})
	logv1.RegisterFenceServiceServer(r, &fenceService{s: s})
	logv1.RegisterTrashServiceServer(r, &trashService{trash: s.logs})
	if c.Records != nil {
		logv1.RegisterRecordServiceServer(r, &recordService{limits: c.Limits, topics: c.Records, waiting: waiting})
	}
	if c.Transfers != nil {
		logv1.RegisterTransferServiceServer(r, &transferService{s: s, entries: &entryService{s: s}, transfers: c.Transfers})
	}
	if c.Cursors != nil {
		logv1.RegisterCursorServiceServer(r, &cursorService{s: s, cursors: c.Cursors})
	}
	if c.Subscriptions != nil {
		logv1.RegisterSubscriptionServiceServer(r, &subscriptionService{s: s, subscriptions: c.Subscriptions})
	}
	if c.Transactions != nil {
		logv1.RegisterTransactionServiceServer(r, c.Transactions)
	}
	if c.Groups != nil {
		logv1.RegisterGroupServiceServer(r, c.Groups)
	}
}

func (s *Server) registerTopics(r registrar) {
	c := &s.cfg
	topics := &topicService{logs: s.logs, topics: c.Topics}
	logv1.RegisterTopicServiceServer(r, topics)
	logv1.RegisterTopicDefaultsServiceServer(r, &topicDefaultsService{admin: c.Topics})
	if c.Previews != nil {
		previews := &previewService{logs: &logService{s: s}, topics: topics, previews: c.Previews}
		logv1.RegisterPreviewServiceServer(r, previews)
	}
	if c.TopicForks != nil {
		logv1.RegisterTopicForkServiceServer(r, &topicForkService{topics: topics, forker: c.TopicForks})
	}
}

func (s *Server) registerAdmin(r registrar) {
	c := &s.cfg
	admin := newAdminService(s)
	adminv1.RegisterAdminServiceServer(r, admin)
	if c.Cluster != nil {
		adminv1.RegisterClusterServiceServer(r, &clusterService{admin: admin, cluster: c.Cluster})
		adminv1.RegisterBackupServiceServer(r, &backupService{cluster: c.Cluster})
	}
	if c.Collector != nil {
		adminv1.RegisterGCServiceServer(r, &gcService{admin: admin, gc: c.Collector})
	}
}

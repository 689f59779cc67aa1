package server

import (
	"context"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/rpc"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logcall"
	"github.com/wpd-io/wpd/wal/logservice"
)

// pageBytes bounds the response of a listing, well below a client's size limit.
const pageBytes = rpc.MessageBytesMax / 2

// logService is wpd.log.v1.LogService.
type logService struct {
	logv1.UnimplementedLogServiceServer
	s *Server
}

func (l *logService) logs() logservice.Router { return l.s.logs }

func (l *logService) Hello(ctx context.Context, _ *logv1.HelloRequest) (*logv1.HelloResponse, error) {
	c := l.s.cfg
	m := &logv1.HelloResponse{ClusterId: c.ClusterID, NodeId: c.NodeID, Version: c.Version, Addr: c.Addr, Zone: c.Zone}
	// Clients up to 0.8.0 send no setting unless the node says that it knows it.
	m.KnowsRetention = true
	m.KnowsForks = true
	m.KnowsDurability = true
	m.KnowsContentType = true
	m.KnowsCompaction = true
	m.KnowsProducerExpiry = true
	m.KnowsEncryption = true
	m.KnowsTtl = true
	m.Incarnation = l.s.logs.Incarnation()
	m.Sick = l.s.logs.Withdrawal().ReadFailure() != nil
	m.SignsLinks = auth.From(ctx).SignsLinks()
	if c.Nodes != nil {
		m.OtherAddrs = c.Nodes()
	}
	if c.Zones != nil {
		m.OtherZones = c.Zones()
	}
	return m, nil
}

// writer returns the address of the node that writes a log, or "" if that is unknown.
func (s *Server) writer(log fragment.LogID) string {
	if s.cfg.Writer == nil {
		return ""
	}
	return s.cfg.Writer(log)
}

// logTo returns the message that describes a log.
func (l *logService) logTo(ctx context.Context, info api.LogInfo) *logv1.Log {
	if info.Fork.Source != "" && !auth.From(ctx).Sees(info.Fork.Source) {
		info.Fork.Source = ""
	}
	m := rpc.LogTo(info)
	m.WriterAddr = l.s.writer(info.ID)
	return m
}

func (l *logService) GetWriter(_ context.Context, r *logv1.GetWriterRequest) (*logv1.GetWriterResponse, error) {
	return &logv1.GetWriterResponse{Addr: l.s.writer(fragment.LogID(r.GetLogId()))}, nil
}

func (l *logService) CreateLog(ctx context.Context, r *logv1.CreateLogRequest) (*logv1.CreateLogResponse, error) {
	if r.GetExistOk() {
		return l.createOrOpen(ctx, r.GetName(), rpc.ConfigFrom(r.GetConfig()))
	}
	info, err := l.logs().Create(ctx, r.GetName(), rpc.ConfigFrom(r.GetConfig()))
	if err != nil {
		return nil, err
	}
	return &logv1.CreateLogResponse{Log: l.logTo(ctx, info)}, nil
}

// createOrOpen checks the permission create itself, because the call's rule has accepted any.
func (l *logService) createOrOpen(ctx context.Context, name string, config api.LogConfig) (*logv1.CreateLogResponse, error) {
	found, err := logservice.CreateOrOpen(ctx, l.logs(), name, config, func() (api.LogInfo, error) {
		call := auth.From(ctx)
		if err := call.Allow(auth.Create, name); err != nil {
			return api.LogInfo{}, err
		}
		call.Audit("create", true)
		return l.logs().Create(ctx, name, config)
	})
	return &logv1.CreateLogResponse{Log: &logv1.Log{Name: name, Id: uint64(found.ID)}}, err
}

func (l *logService) GetLog(ctx context.Context, r *logv1.GetLogRequest) (*logv1.GetLogResponse, error) {
	var info api.LogInfo
	var err error
	switch by := r.GetLog().(type) {
	case *logv1.GetLogRequest_Name:
		var found logservice.Found
		if found, err = l.logs().Lookup(ctx, by.Name); err != nil {
			return nil, err
		}
		id := found.ID
		if r.GetIdOnly() {
			importing := l.s.logs.MayBeImporting(id)
			m := &logv1.Log{Name: by.Name, Id: uint64(id), WriterAddr: l.s.writer(id), Importing: importing}
			if found.Journal {
				m.Config = rpc.ConfigTo(api.LogConfig{Durability: api.DurabilityJournal})
			}
			return &logv1.GetLogResponse{Log: m}, nil
		}
		info, err = l.describe(ctx, id, r)
	case *logv1.GetLogRequest_Id:
		info, err = l.describe(ctx, fragment.LogID(by.Id), r)
	default:
		err = fmt.Errorf("%w: neither a name nor an id of a log", api.ErrInvalid)
	}
	if err != nil {
		return nil, err
	}
	return &logv1.GetLogResponse{Log: l.logTo(ctx, info)}, nil
}

// describe returns the description that r asks for.
func (l *logService) describe(ctx context.Context, log fragment.LogID, r *logv1.GetLogRequest) (api.LogInfo, error) {
	if r.GetIdOnly() {
		return l.logs().Info(ctx, log, api.WithoutSizes)
	}
	if r.GetAllowStale() {
		return l.logs().Info(ctx, log, api.WithSizes)
	}
	info, err := logservice.Describe(ctx, l.logs(), log)
	if err != nil {
		return api.LogInfo{}, err
	}
	return info, logservice.CheckConfirmed(info)
}

// list returns the page that r asks for.
func (l *logService) list(ctx context.Context, r *logv1.ListLogsRequest) ([]api.LogInfo, error) {
	caller, limit := auth.From(ctx), page(r.GetLimit())
	if upTo := r.GetWrittenUpTo(); upTo != "" {
		all, err := l.logs().ListWritten(ctx, logservice.Written{Prefix: r.GetPrefix(), After: r.GetAfter(), UpTo: upTo, Limit: limit})
		return slices.DeleteFunc(all, func(info api.LogInfo) bool { return !caller.Sees(info.Name) }), err
	}
	all, err := logcall.List(ctx, caller, l.logs(), logservice.Listing{Prefix: r.GetPrefix(), After: r.GetAfter(), Limit: limit, AllowStale: r.GetAllowStale()})
	if err != nil || r.GetAllowStale() || r.GetMarkUnconfirmed() {
		return all, err
	}
	return all, logservice.CheckConfirmed(all...)
}

func (l *logService) ListLogs(ctx context.Context, r *logv1.ListLogsRequest) (*logv1.ListLogsResponse, error) {
	all, err := l.list(ctx, r)
	if err != nil {
		return nil, err
	}
	answer, bytes := &logv1.ListLogsResponse{}, 0
	for _, info := range all {
		m := l.logTo(ctx, info)
		if bytes += proto.Size(m); bytes > pageBytes && len(answer.Logs) > 0 {
			break // the client asks for what comes after the last
		}
		answer.Logs = append(answer.Logs, m)
	}
	return answer, nil
}

// page is how many items an answer may have.
func page(limit uint32) int {
	if limit == 0 || limit > rpc.PageMax {
		return rpc.PageMax
	}
	return int(limit)
}

func (l *logService) ConfigureLog(ctx context.Context, r *logv1.ConfigureLogRequest) (*logv1.ConfigureLogResponse, error) {
	config, err := l.keepRetention(ctx, r)
	if err != nil {
		return nil, err
	}
	info, err := l.logs().Configure(ctx, fragment.LogID(r.GetLogId()), r.GetConfigVersion(), config)
	if err != nil {
		return nil, err
	}
	return &logv1.ConfigureLogResponse{Log: l.logTo(ctx, info)}, nil
}

func (l *logService) DeleteLog(ctx context.Context, r *logv1.DeleteLogRequest) (*logv1.DeleteLogResponse, error) {
	request := logservice.Delete{Log: fragment.LogID(r.GetLogId()), Owner: r.GetTrashOwner()}
	if r.GetErase() {
		return &logv1.DeleteLogResponse{}, l.logs().Erase(ctx, request)
	}
	return &logv1.DeleteLogResponse{}, l.logs().Delete(ctx, request)
}

func (l *logService) TrimLog(ctx context.Context, r *logv1.TrimLogRequest) (*logv1.TrimLogResponse, error) {
	return &logv1.TrimLogResponse{}, l.s.logs.Trim(ctx, trimFrom(r))
}

func (l *logService) GetTail(ctx context.Context, r *logv1.GetTailRequest) (*logv1.GetTailResponse, error) {
	tail, age, err := l.logs().Tail(ctx, fragment.LogID(r.GetLogId()), rpc.LevelFrom(levelOf(ctx, r.GetLevel())))
	return &logv1.GetTailResponse{TailLsn: uint64(tail), AgeMicros: uint64(max(age, 0).Microseconds())}, err
}

func (l *logService) OpenProducer(ctx context.Context, r *logv1.OpenProducerRequest) (*logv1.OpenProducerResponse, error) {
	request, err := rpc.OpenFrom(r)
	if err != nil {
		return nil, err
	}
	opened, err := l.logs().OpenProducer(ctx, request)
	m := rpc.OpenedTo(opened)
	m.WriterAddr = l.s.writer(fragment.LogID(r.GetLogId()))
	return m, err
}

func (l *logService) GetProducer(ctx context.Context, r *logv1.GetProducerRequest) (*logv1.GetProducerResponse, error) {
	info, err := l.logs().Producer(ctx, fragment.LogID(r.GetLogId()), r.GetName())
	return &logv1.GetProducerResponse{Producer: rpc.ProducerTo(info)}, err
}

func (l *logService) ListProducers(ctx context.Context, r *logv1.ListProducersRequest) (*logv1.ListProducersResponse, error) {
	all, err := l.logs().Producers(ctx, fragment.LogID(r.GetLogId()), r.GetAfter(), page(r.GetLimit()))
	answer := &logv1.ListProducersResponse{}
	for _, p := range all {
		answer.Producers = append(answer.Producers, rpc.ProducerTo(p))
	}
	return answer, err
}

func (l *logService) Append(stream logv1.LogService_AppendServer) error {
	return newAppending(l.s, stream).run()
}

func (l *logService) Read(r *logv1.ReadRequest, stream logv1.LogService_ReadServer) error {
	r.Level = levelOf(stream.Context(), r.GetLevel())
	request, err := rpc.ReadFrom(r)
	if err != nil {
		return err
	}
	return newReading(l.s, r, request, stream).run()
}

package server

import (
	"slices"
	"strings"

	"google.golang.org/grpc"
)

// method is a method that the server has.
type method struct {
	name       string // in full, as the rules of package auth have it
	label      string // for metrics and logs: service and method, without the package
	oneRequest bool   // exactly one message comes
	upload     bool   // its messages are one request: see uploadStream
	always     bool   // also while the node drains
	whileSick  bool   // also while the node refuses its clients, because its metadata are stale
	foreign    bool   // it does not handle Drain itself, so Close cancels its streams
	reads      bool   // it streams answers to one request, or waits for entries
	peers      bool   // only other nodes call it

	// invoke runs the wrapped handler without gRPC's transport; nil: it takes a stream of requests.
	invoke func(*localStream) error
}

// always lists the status methods, which are served during a drain too.
var always = []string{
	"grpc.health.v1.Health/Check", "grpc.health.v1.Health/List", "grpc.health.v1.Health/Watch",
	"wpd.admin.v1.AdminService/GetStatus",
}

// whileSick lists what operators need, besides the AdminService, to look at a sick node. Their client begins with
// Hello, and the list of nodes comes from the leader.
var whileSick = []string{"wpd.log.v1.LogService/Hello", "wpd.admin.v1.ClusterService/ListNodes"}

// registrar registers services with all their methods wrapped. It is a
// reflection.GRPCServer.
type registrar struct {
	*grpc.Server
	s     *Server
	peers bool // the services are for other nodes
}

// RegisterService implements grpc.ServiceRegistrar.
func (r registrar) RegisterService(d *grpc.ServiceDesc, impl any) {
	wrapped := *d
	wrapped.Methods, wrapped.Streams = slices.Clone(d.Methods), slices.Clone(d.Streams)
	for i := range wrapped.Methods {
		m := &wrapped.Methods[i]
		m.Handler = r.s.unary(m.Handler)
		x := r.method(d.ServiceName, m.MethodName)
		x.oneRequest, x.invoke = true, invokeUnary(impl, m.Handler)
	}
	for i := range wrapped.Streams {
		m := &wrapped.Streams[i]
		m.Handler = r.s.streaming(m.Handler)
		if x := r.method(d.ServiceName, m.StreamName); !m.ClientStreams {
			x.reads = true
			x.oneRequest, x.invoke = true, func(s *localStream) error { return m.Handler(impl, s) }
		}
	}
	r.Server.RegisterService(&wrapped, impl)
}

func (r registrar) method(service, name string) *method {
	full := service + "/" + name
	m := &method{
		name:    full,
		label:   service[strings.LastIndexByte(service, '.')+1:] + "/" + name,
		always:  r.peers || slices.Contains(always, full),
		foreign: r.peers || strings.HasPrefix(service, "grpc."),
		peers:   r.peers,
		reads:   full == "wpd.log.v1.LogService/GetTail" || full == "wpd.log.v1.SubscriptionService/Pull",
		upload:  slices.Contains(uploads, full),
	}
	m.whileSick = m.always || service == "wpd.admin.v1.AdminService" || slices.Contains(whileSick, full)
	r.s.methods["/"+full] = m
	return m
}

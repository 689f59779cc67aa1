package kafka

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd/wal/api"
)

// A client that has only a certificate sends no SASL request that could be refused, and it takes a closed connection
// for a fault of the network. The TLS handshake cannot refuse it either, because a password may follow. So the
// requests with which clients begin get authorization errors. No handler sees them.

// refusesCertificate reports whether err is the refusal of a client that has shown only a certificate.
func (c *conn) refusesCertificate(err error) bool {
	return !c.known.Load() && c.cred.OnlyCertificate() && errors.Is(err, api.ErrUnauthenticated)
}

// denialOf returns an endpoint that answers a request of that size with the error of conn.begin. It returns nil if
// there is no error, or if the connection must be closed.
func (c *conn) denialOf(e *endpoint, size int, why error) *endpoint {
	if why == nil || !c.refusesCertificate(why) || size > anonymousBytesMax || time.Since(c.opened) > loginTimeout {
		return nil
	}
	switch kmsg.Key(e.key) {
	case kmsg.Metadata, kmsg.FindCoordinator, kmsg.InitProducerID, kmsg.DescribeCluster:
	default:
		return nil
	}
	c.server.warn("refused a Kafka client's certificate", "peer", c.peer, "err", why)
	denial := *e
	denial.begin = nil
	denial.serve = func(_ context.Context, r *request, req kmsg.Request) (kmsg.Response, error) { return deny(r, req, why) }
	return &denial
}

func deny(r *request, req kmsg.Request, why error) (kmsg.Response, error) {
	switch req := req.(type) {
	case *kmsg.MetadataRequest:
		return denyMetadata(r, req, why)
	case *kmsg.FindCoordinatorRequest:
		return denyCoordinators(req, why), nil
	case *kmsg.InitProducerIDRequest:
		resp := kmsg.NewPtrInitProducerIDResponse()
		resp.ErrorCode = kerr.ClusterAuthorizationFailed.Code
		if req.TransactionalID != nil {
			resp.ErrorCode = kerr.TransactionalIDAuthorizationFailed.Code
		}
		return resp, nil
	case *kmsg.DescribeClusterRequest:
		resp := kmsg.NewPtrDescribeClusterResponse()
		resp.ErrorCode, resp.ErrorMessage = kerr.ClusterAuthorizationFailed.Code, new(why.Error())
		return resp, nil
	}
	return nil, why
}

// denyMetadata names one broker, normally this one, because clients ignore a response without any.
func denyMetadata(r *request, req *kmsg.MetadataRequest, why error) (kmsg.Response, error) {
	if req.Topics == nil || req.Version == 0 && len(req.Topics) == 0 {
		return nil, why // an empty list of all topics would look like a success
	}
	resp, layout := kmsg.NewPtrMetadataResponse(), r.layout()
	resp.ControllerID = controllerOf(layout)
	for _, b := range layout.Brokers {
		if b.ID == resp.ControllerID {
			host, port := hostPort(b.Addr)
			resp.Brokers = append(resp.Brokers, kmsg.MetadataResponseBroker{NodeID: b.ID, Host: host, Port: port})
		}
	}
	for _, asked := range req.Topics {
		t := kmsg.NewMetadataResponseTopic()
		t.Topic, t.TopicID = new(orEmpty(asked.Topic)), asked.TopicID
		t.ErrorCode = kerr.TopicAuthorizationFailed.Code
		resp.Topics = append(resp.Topics, t)
	}
	return resp, nil
}

func denyCoordinators(req *kmsg.FindCoordinatorRequest, why error) kmsg.Response {
	code := kerr.GroupAuthorizationFailed
	if req.CoordinatorType == ofTransaction {
		code = kerr.TransactionalIDAuthorizationFailed
	}
	resp := kmsg.NewPtrFindCoordinatorResponse()
	resp.ErrorCode, resp.ErrorMessage = code.Code, new(why.Error())
	resp.NodeID = -1
	reason := why.Error()
	for _, key := range req.CoordinatorKeys {
		resp.Coordinators = append(resp.Coordinators, noCoordinator(key, code, reason))
		reason = "" // only once, or a small request could have a huge response
	}
	return resp
}

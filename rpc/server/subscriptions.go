package server

import (
	"context"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/rpc"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

// subscriptionService is wpd.log.v1.SubscriptionService. The service behind it checks the requests and the permissions.
type subscriptionService struct {
	logv1.UnimplementedSubscriptionServiceServer
	s             *Server
	subscriptions logservice.Subscriptions
}

// Pull counts as a read, so a drain ends its wait.
func (x *subscriptionService) Pull(ctx context.Context, m *logv1.PullRequest) (*logv1.PullResponse, error) {
	var response *logv1.PullResponse
	err := x.s.serveRead(ctx, func(ctx context.Context) error {
		pulled, err := x.subscriptions.Pull(ctx, rpc.PullFrom(m))
		if err == nil {
			response = pulledTo(pulled, entryConverter(ctx))
		}
		return err
	})
	if response != nil { // also during a drain, because its deliveries are leased
		return response, nil
	}
	return nil, err
}

func pulledTo(p api.Pulled, convert func([]api.Match) []*logv1.Entry) *logv1.PullResponse {
	response := &logv1.PullResponse{Id: p.ID, Pending: p.Pending, Waiting: p.Waiting, Finished: p.Finished}
	for _, d := range p.Deliveries {
		response.Deliveries = append(response.Deliveries, &logv1.Delivery{
			Receipt: d.Receipt, Log: d.Log, LogId: uint64(d.LogID), Attempt: d.Attempt, Entries: convert(d.Entries),
		})
	}
	return response
}

func (x *subscriptionService) Answer(ctx context.Context, m *logv1.AnswerRequest) (*logv1.AnswerResponse, error) {
	answers := make([]api.Answer, len(m.GetAnswers()))
	for i, a := range m.GetAnswers() {
		answers[i] = rpc.AnswerFrom(a)
	}
	late, err := x.subscriptions.Answer(ctx, rpc.SubscriptionRefFrom(m.GetSubscription()), answers)
	response := &logv1.AnswerResponse{}
	for _, i := range late {
		response.Late = append(response.Late, uint32(i))
	}
	return response, err
}

func (x *subscriptionService) GetSubscription(ctx context.Context, m *logv1.GetSubscriptionRequest) (*logv1.GetSubscriptionResponse, error) {
	s, err := x.subscriptions.Subscription(ctx, rpc.SubscriptionRefFrom(m.GetSubscription()))
	return &logv1.GetSubscriptionResponse{Subscription: rpc.SubscriptionTo(s)}, err
}

func (x *subscriptionService) ListSubscriptions(ctx context.Context, m *logv1.ListSubscriptionsRequest) (*logv1.ListSubscriptionsResponse, error) {
	page, err := x.subscriptions.ListSubscriptions(ctx, rpc.SubscriptionListingFrom(m))
	response := &logv1.ListSubscriptionsResponse{Next: page.Next}
	for _, s := range page.Subscriptions {
		response.Subscriptions = append(response.Subscriptions, rpc.SubscriptionTo(s))
	}
	return response, err
}

func (x *subscriptionService) ResetSubscription(ctx context.Context, m *logv1.ResetSubscriptionRequest) (*logv1.ResetSubscriptionResponse, error) {
	s, err := x.subscriptions.ResetSubscription(ctx, rpc.SubscriptionResetFrom(m))
	return &logv1.ResetSubscriptionResponse{Subscription: rpc.SubscriptionTo(s)}, err
}

func (x *subscriptionService) SkipEntry(ctx context.Context, m *logv1.SkipEntryRequest) (*logv1.SkipEntryResponse, error) {
	ref := rpc.SubscriptionRefFrom(m.GetSubscription())
	return &logv1.SkipEntryResponse{}, x.subscriptions.SkipEntry(ctx, ref, fragment.LogID(m.GetLogId()), fragment.LSN(m.GetLsn()))
}

func (x *subscriptionService) DeleteSubscription(ctx context.Context, m *logv1.DeleteSubscriptionRequest) (*logv1.DeleteSubscriptionResponse, error) {
	return &logv1.DeleteSubscriptionResponse{}, x.subscriptions.DeleteSubscription(ctx, rpc.SubscriptionRefFrom(m.GetSubscription()))
}

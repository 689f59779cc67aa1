package client

import (
	"context"
	"fmt"
	"slices"
	"unicode/utf8"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/rpc"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
)

// answerBytesMax bounds the answers of one request. It leaves room for their tags and for the subscription's name.
const answerBytesMax = rpc.MessageBytesMax - 64<<10

// askSubscriptions asks the subscription service. A response may be as large as an entry.
func askSubscriptions[Q, A any](ctx context.Context, s *Service, k kind, q Q, f func(logv1.SubscriptionServiceClient, context.Context, Q, ...grpc.CallOption) (A, error)) (A, error) {
	of := func(c *conn) logv1.SubscriptionServiceClient { return logv1.NewSubscriptionServiceClient(c.ClientConn) }
	return ask(ctx, s.pool, k, q, of, func(c logv1.SubscriptionServiceClient, ctx context.Context, q Q, opts ...grpc.CallOption) (A, error) {
		return f(c, ctx, q, append(opts, grpc.MaxCallRecvMsgSize(pageBytesMax))...)
	})
}

// checkSendable refuses the texts that gRPC could not send. The node checks the rest.
func checkSendable(ref api.SubscriptionRef, more ...string) error {
	for _, text := range append(append(make([]string, 0, 8), ref.Name, ref.Log, ref.Prefix), more...) {
		if !utf8.ValidString(text) || len(text) > rpc.MessageBytesMax/8 {
			return fmt.Errorf("%w: %.40q is too long or is not UTF-8", api.ErrInvalid, text)
		}
	}
	return nil
}

// Pull implements logservice.Subscriptions.
func (s *Service) Pull(ctx context.Context, r api.PullRequest) (api.Pulled, error) {
	if err := checkSendable(r.Ref, r.Start, r.Config.DeadLetters); err != nil {
		return api.Pulled{}, err
	}
	ctx = metadata.AppendToOutgoingContext(ctx, api.MetadataValueHeaders, "1")
	a, err := askSubscriptions(ctx, s, polling, rpc.PullTo(r), logv1.SubscriptionServiceClient.Pull)
	if err != nil {
		return api.Pulled{}, err
	}
	pulled := api.Pulled{ID: a.GetId(), Pending: a.GetPending(), Waiting: a.GetWaiting(), Finished: a.GetFinished()}
	pulled.Deliveries = slices.Grow(pulled.Deliveries, len(a.GetDeliveries()))
	for _, m := range a.GetDeliveries() {
		if len(m.GetEntries()) == 0 {
			return api.Pulled{}, protocolErrorf("a delivery has no entries")
		}
		d := api.Delivery{Receipt: m.GetReceipt(), Log: m.GetLog(), LogID: fragment.LogID(m.GetLogId()), Attempt: m.GetAttempt()}
		d.Entries = make([]api.Match, len(m.GetEntries()))
		for i, e := range m.GetEntries() {
			d.Entries[i] = matchFrom(e)
		}
		pulled.Deliveries = append(pulled.Deliveries, d)
	}
	return pulled, nil
}

// Answer implements logservice.Subscriptions. Answers that do not fit into one message take several calls. An error
// then does not undo the earlier calls.
func (s *Service) Answer(ctx context.Context, ref api.SubscriptionRef, answers []api.Answer) (late []int, _ error) {
	if len(answers) > api.AnswersMax {
		return nil, fmt.Errorf("%w: %d answers in one call; want at most %d", api.ErrInvalid, len(answers), api.AnswersMax)
	}
	if err := checkSendable(ref); err != nil {
		return nil, err
	}
	messages := make([]*logv1.DeliveryAnswer, len(answers))
	for i, a := range answers {
		if err := checkSendable(api.SubscriptionRef{}, a.Receipt); err != nil {
			return nil, fmt.Errorf("the receipt of answer %d: %w", i, err)
		}
		messages[i] = rpc.AnswerTo(a)
	}
	for sent := 0; ; {
		part := answersThatFit(messages[sent:])
		q := &logv1.AnswerRequest{Subscription: rpc.SubscriptionRefTo(ref), Answers: part}
		a, err := askSubscriptions(ctx, s, idempotent, q, logv1.SubscriptionServiceClient.Answer)
		if err != nil {
			return nil, err
		}
		for _, i := range a.GetLate() {
			if i >= uint32(len(part)) {
				return nil, protocolErrorf("answer %d of %d is late", i, len(part))
			}
			late = append(late, sent+int(i))
		}
		sent += len(part)
		if sent == len(messages) {
			return late, nil
		}
	}
}

// answersThatFit returns the first answers, as many as one request can have.
func answersThatFit(answers []*logv1.DeliveryAnswer) []*logv1.DeliveryAnswer {
	bytes := 0
	for i, a := range answers {
		bytes += proto.Size(a)
		if bytes > answerBytesMax {
			return answers[:i]
		}
	}
	return answers
}

// Subscription implements logservice.Subscriptions.
func (s *Service) Subscription(ctx context.Context, ref api.SubscriptionRef) (api.Subscription, error) {
	if err := checkSendable(ref); err != nil {
		return api.Subscription{}, err
	}
	q := &logv1.GetSubscriptionRequest{Subscription: rpc.SubscriptionRefTo(ref)}
	a, err := askSubscriptions(ctx, s, idempotent, q, logv1.SubscriptionServiceClient.GetSubscription)
	return rpc.SubscriptionFrom(a.GetSubscription()), err
}

// ListSubscriptions implements logservice.Subscriptions.
func (s *Service) ListSubscriptions(ctx context.Context, r api.SubscriptionListing) (api.SubscriptionPage, error) {
	if err := checkSendable(api.SubscriptionRef{}, r.Under, r.After); err != nil {
		return api.SubscriptionPage{}, err
	}
	a, err := askSubscriptions(ctx, s, listing, rpc.SubscriptionListingTo(r), logv1.SubscriptionServiceClient.ListSubscriptions)
	page := api.SubscriptionPage{Next: a.GetNext()}
	for _, m := range a.GetSubscriptions() {
		page.Subscriptions = append(page.Subscriptions, rpc.SubscriptionFrom(m))
	}
	return page, err
}

// ResetSubscription implements logservice.Subscriptions. It is not repeated after a broken connection, because a second
// call might undo what workers have done after the first.
func (s *Service) ResetSubscription(ctx context.Context, r api.SubscriptionReset) (api.Subscription, error) {
	if err := checkSendable(r.Ref, r.Start, r.Config.DeadLetters); err != nil {
		return api.Subscription{}, err
	}
	a, err := askSubscriptions(ctx, s, nonIdempotent, rpc.SubscriptionResetTo(r), logv1.SubscriptionServiceClient.ResetSubscription)
	return rpc.SubscriptionFrom(a.GetSubscription()), err
}

// SkipEntry implements logservice.Subscriptions.
func (s *Service) SkipEntry(ctx context.Context, ref api.SubscriptionRef, log fragment.LogID, lsn fragment.LSN) error {
	if err := checkSendable(ref); err != nil {
		return err
	}
	q := &logv1.SkipEntryRequest{Subscription: rpc.SubscriptionRefTo(ref), LogId: uint64(log), Lsn: uint64(lsn)}
	_, err := askSubscriptions(ctx, s, nonIdempotent, q, logv1.SubscriptionServiceClient.SkipEntry)
	return err
}

// DeleteSubscription implements logservice.Subscriptions.
func (s *Service) DeleteSubscription(ctx context.Context, ref api.SubscriptionRef) error {
	if err := checkSendable(ref); err != nil {
		return err
	}
	q := &logv1.DeleteSubscriptionRequest{Subscription: rpc.SubscriptionRefTo(ref)}
	_, err := askSubscriptions(ctx, s, nonIdempotent, q, logv1.SubscriptionServiceClient.DeleteSubscription)
	return err
}

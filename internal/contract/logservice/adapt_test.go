package logservice_test

import (
	"context"
	"errors"
	"reflect"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/contract/logservice"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/wal/api"
)

// bare is another program's service with no optional method.
type bare struct {
	api.Service
	opened api.OpenRequest
}

func (*bare) Limits(fragment.LogID) (fragment.Limits, error) { return fragment.Limits{}, nil }

func (*bare) Tail(context.Context, fragment.LogID, api.Level) (fragment.LSN, error) { return 7, nil }

func (b *bare) OpenProducer(_ context.Context, r api.OpenRequest) (api.Opened, error) {
	b.opened = r
	return api.Opened{}, nil
}

// errorsOf calls each method of the interface I that takes a context, except those named, and returns the errors by name.
func errorsOf[I any](t *testing.T, service I, except ...string) map[string]error {
	errs := make(map[string]error)
	for method := range reflect.TypeFor[I]().Methods() {
		_, required := reflect.TypeFor[api.Service]().MethodByName(method.Name)
		if required || method.Type.NumIn() == 0 || method.Type.In(0) != reflect.TypeFor[context.Context]() || slices.Contains(except, method.Name) {
			continue
		}
		args := []reflect.Value{reflect.ValueOf(t.Context())}
		for i := 1; i < method.Type.NumIn(); i++ {
			args = append(args, reflect.Zero(method.Type.In(i)))
		}
		results := reflect.ValueOf(service).MethodByName(method.Name).Call(args)
		errs[method.Name], _ = results[len(results)-1].Interface().(error)
	}
	require.NotEmpty(t, errs)
	return errs
}

// servedByRequired is the calls that the adapter serves with the methods of api.Service, or with nothing.
var servedByRequired = []string{"TailAge", "TrimLog", "DeleteLog", "CloseProducer", "TryAppend", "ListConfirmed", "ListWritten"}

func TestMissingCallsAreRefused(t *testing.T) {
	service := logservice.Adapt(&bare{})
	for name, err := range errorsOf(t, service, servedByRequired...) {
		_, collects := reflect.TypeFor[logservice.Collector]().MethodByName(name)
		_, ofTokens := reflect.TypeFor[logservice.Tokens]().MethodByName(name)
		if collects || ofTokens {
			assert.ErrorIs(t, err, errors.ErrUnsupported, name)
			continue
		}
		assert.ErrorIs(t, err, api.ErrInvalid, name)
		assert.ErrorContains(t, err, "*logservice_test.bare does not implement", name)
	}
	for name, err := range errorsOf(t, service.Imports()) {
		assert.ErrorIs(t, err, api.ErrInvalid, name)
	}
	_, err := service.ClusterID()
	require.ErrorIs(t, err, api.ErrInvalid)
	require.Nil(t, service.Embedded())
	all := logservice.Lacking{Eraser: true, Fences: true, Forks: true, Imports: true, Retention: true, Snapshots: true, Transactions: true, Trash: true}
	require.Equal(t, all, service.Lacks())
}

// TestMissingCallsKeepTheirCodes lists the calls that a server refuses as unimplemented although it has their service.
func TestMissingCallsKeepTheirCodes(t *testing.T) {
	var unimplemented []string
	for name, err := range errorsOf(t, logservice.AdaptRouter(&bare{}), servedByRequired...) {
		require.ErrorIs(t, err, api.ErrInvalid, name)
		if errors.Is(err, logservice.ErrNotImplemented) {
			unimplemented = append(unimplemented, name)
		}
	}
	require.ElementsMatch(t, []string{"PinSnapshot", "SetValueSpan"}, unimplemented)
}

func TestRequiredMethodsStandIn(t *testing.T) {
	foreign := &bare{}
	service := logservice.Adapt(foreign)

	tail, age, err := service.TailAge(t.Context(), 1, api.Level{})
	require.NoError(t, err)
	require.EqualValues(t, 7, tail)
	require.Zero(t, age)

	_, err = service.OpenProducer(t.Context(), api.OpenRequest{Log: 3, Reuse: true})
	require.NoError(t, err)
	require.Equal(t, api.OpenRequest{Log: 3}, foreign.opened, "it cannot take a producer back")
	require.NoError(t, service.CloseProducer(t.Context(), 3, 1, 1))
}

// overriding is another program's service that embeds a dialled one, and overrides the calls that have a
// counterpart with a request. It records the requests that the dialled service would make of them.
type overriding struct {
	*client.Service
	requests []any
}

func (o *overriding) refuse(request any) error {
	o.requests = append(o.requests, request)
	return api.ErrForbidden
}

func (o *overriding) Trim(ctx context.Context, log fragment.LogID, before fragment.LSN) error {
	return o.refuse(logservice.TrimFrom(ctx, log, before))
}

func (o *overriding) TrimBefore(ctx context.Context, log fragment.LogID, before fragment.Micros) (fragment.LSN, error) {
	return 0, o.refuse(logservice.TrimByTimeFrom(ctx, log, before))
}

func (o *overriding) Delete(ctx context.Context, log fragment.LogID) error {
	return o.refuse(logservice.DeleteFrom(ctx, log))
}

func (o *overriding) Erase(ctx context.Context, log fragment.LogID) error {
	return o.refuse(logservice.DeleteFrom(ctx, log))
}

func (o *overriding) StartGC(ctx context.Context) error { return o.refuse(logservice.CycleFrom(ctx)) }

func (o *overriding) RunGC(ctx context.Context) (api.GCReport, error) {
	return api.GCReport{}, o.refuse(logservice.CycleFrom(ctx))
}

func (o *overriding) PlanGC(ctx context.Context, _ func(api.Garbage) error) (api.GCPlan, error) {
	return api.GCPlan{}, o.refuse(logservice.CycleFrom(ctx))
}

func TestOverriddenMethodsGetTheRequests(t *testing.T) {
	ctx := t.Context()
	foreign := &overriding{}
	service := logservice.Adapt(foreign)
	require.Zero(t, service.Lacks())

	trim := logservice.Trim{Log: 1, Before: 2, Keep: true}
	require.ErrorIs(t, service.TrimLog(ctx, trim), api.ErrForbidden)
	byTime := logservice.TrimByTime{Log: 1, Before: 3, Keep: true}
	_, err := service.TrimLogByTime(ctx, byTime)
	require.ErrorIs(t, err, api.ErrForbidden)

	deletion := logservice.Delete{Log: 1, Owner: "ann"}
	require.ErrorIs(t, service.DeleteLog(ctx, deletion), api.ErrForbidden)
	require.ErrorIs(t, service.EraseLog(ctx, deletion), api.ErrForbidden)

	cycle := logservice.Cycle{PurgeThrough: 4}
	require.ErrorIs(t, service.StartCycle(ctx, cycle), api.ErrForbidden)
	_, err = service.RunCycle(ctx, cycle)
	require.ErrorIs(t, err, api.ErrForbidden)
	_, err = service.PlanCycle(ctx, cycle, nil)
	require.ErrorIs(t, err, api.ErrForbidden)

	require.Equal(t, []any{trim, byTime, deletion, deletion, cycle, cycle, cycle}, foreign.requests)
}

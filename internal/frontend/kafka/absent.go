package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	noACLs   = "wpd has no authorizer for ACLs: tokens carry the permissions; see wpd token create"
	noQuotas = "wpd has no quotas for users or client ids: tokens carry the quotas; see wpd token create"
	noSCRAM  = "wpd's SCRAM users are tokens: manage them with wpd token create --user, wpd token set and wpd token list"
)

// absentAPIs lists the calls of features that wpd lacks. They are answered as by a broker on which
// the feature is off or not permitted: lists are empty, and changes are refused. Tools take a broker
// that does not know these calls for one from before they existed, and turn other features off.
func absentAPIs() []*endpoint {
	noDelegation := kerr.DelegationTokenAuthDisabled.Code
	return []*endpoint{
		stateless(3, func(_ *kmsg.DescribeACLsRequest, resp *kmsg.DescribeACLsResponse) {
			resp.ErrorCode, resp.ErrorMessage = kerr.SecurityDisabled.Code, new(noACLs)
		}),
		stateless(3, func(req *kmsg.CreateACLsRequest, resp *kmsg.CreateACLsResponse) {
			for range req.Creations {
				resp.Results = append(resp.Results, kmsg.CreateACLsResponseResult{ErrorCode: kerr.SecurityDisabled.Code, ErrorMessage: new(noACLs)})
			}
		}),
		stateless(3, func(req *kmsg.DeleteACLsRequest, resp *kmsg.DeleteACLsResponse) {
			for range req.Filters {
				resp.Results = append(resp.Results, kmsg.DeleteACLsResponseResult{ErrorCode: kerr.SecurityDisabled.Code, ErrorMessage: new(noACLs)})
			}
		}),

		stateless(1, func(_ *kmsg.DescribeClientQuotasRequest, resp *kmsg.DescribeClientQuotasResponse) {
			resp.Entries = []kmsg.DescribeClientQuotasResponseEntry{} // Java's client fails on null
		}),
		stateless(1, refuseQuotas),
		stateless(0, describeSCRAM),
		stateless(0, refuseSCRAM),

		stateless(3, func(_ *kmsg.CreateDelegationTokenRequest, resp *kmsg.CreateDelegationTokenResponse) {
			resp.ErrorCode = noDelegation
		}),
		stateless(2, func(_ *kmsg.RenewDelegationTokenRequest, resp *kmsg.RenewDelegationTokenResponse) {
			resp.ErrorCode = noDelegation
		}),
		stateless(2, func(_ *kmsg.ExpireDelegationTokenRequest, resp *kmsg.ExpireDelegationTokenResponse) {
			resp.ErrorCode = noDelegation
		}),
		stateless(3, func(_ *kmsg.DescribeDelegationTokenRequest, resp *kmsg.DescribeDelegationTokenResponse) {
			resp.ErrorCode = noDelegation
		}),
	}
}

// stateless is handle for a response that depends only on the request.
func stateless[Req kmsg.Request, Resp kmsg.Response](newest int16, fill func(Req, Resp)) *endpoint {
	return handle(0, newest, func(_ context.Context, _ *request, req Req) (Resp, error) {
		resp := req.ResponseKind().(Resp)
		fill(req, resp)
		return resp, nil
	})
}

func refuseQuotas(req *kmsg.AlterClientQuotasRequest, resp *kmsg.AlterClientQuotasResponse) {
	for _, asked := range req.Entries {
		out := kmsg.AlterClientQuotasResponseEntry{ErrorCode: kerr.InvalidRequest.Code, ErrorMessage: new(noQuotas)}
		for _, e := range asked.Entity {
			out.Entity = append(out.Entity, kmsg.AlterClientQuotasResponseEntryEntity{Type: e.Type, Name: e.Name})
		}
		resp.Entries = append(resp.Entries, out)
	}
}

func describeSCRAM(req *kmsg.DescribeUserSCRAMCredentialsRequest, resp *kmsg.DescribeUserSCRAMCredentialsResponse) {
	for _, user := range req.Users {
		resp.Results = append(resp.Results, kmsg.DescribeUserSCRAMCredentialsResponseResult{User: user.Name, ErrorCode: kerr.ResourceNotFound.Code, ErrorMessage: new(noSCRAM)})
	}
}

func refuseSCRAM(req *kmsg.AlterUserSCRAMCredentialsRequest, resp *kmsg.AlterUserSCRAMCredentialsResponse) {
	var users []string
	for _, d := range req.Deletions {
		users = append(users, d.Name)
	}
	for _, u := range req.Upsertions {
		users = append(users, u.Name)
	}
	for user := range distinct(users, func(name string) string { return name }) {
		resp.Results = append(resp.Results, kmsg.AlterUserSCRAMCredentialsResponseResult{User: user, ErrorCode: kerr.UnsupportedSaslMechanism.Code, ErrorMessage: new(noSCRAM)})
	}
}

package kafka

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/internal/service/groups"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/changelog"
)

// groupsAtOnce bounds the groups of one request that are in progress. They share rounds.
const groupsAtOnce = 256

// eachGroup answers the groups of a request. It answers a name once, or a small request could
// have a huge response.
func eachGroup[In, Out any](ctx context.Context, asked []In, name func(In) string, f func(context.Context, In) Out) []Out {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	seen := make(map[string]bool)
	asked = slices.DeleteFunc(asked, func(in In) bool {
		twice := seen[name(in)]
		seen[name(in)] = true
		return twice
	})
	out := make([]Out, len(asked))
	running := make(slots, groupsAtOnce)
	var wg sync.WaitGroup
	for i, in := range asked {
		running <- struct{}{}
		wg.Go(func() {
			defer running.leave()
			out[i] = f(ctx, in)
		})
	}
	wg.Wait()
	return out
}

func itself(name string) string { return name }

// groupOperations returns what a caller who sees a group may do with it.
func groupOperations(call *auth.Call, group string) int32 {
	if call.UsesGroup(group) {
		return 1<<kmsg.ACLOperationRead | 1<<kmsg.ACLOperationDescribe | 1<<kmsg.ACLOperationDelete
	}
	return 1 << kmsg.ACLOperationDescribe
}

// describeGroup returns api.ErrNotFound also for a group of the other protocol. Clients try the
// calls of both protocols, so that error is neither counted nor logged.
func (h *groupHandler) describeGroup(ctx context.Context, r *request, name string, incremental bool) (d groups.Description, err error) {
	if err = r.call.AllowDescribeGroup(name); err == nil {
		d, err = h.groups.Describe(ctx, name)
	}
	if err == nil && d.Incremental != incremental {
		err = fmt.Errorf("%w: group %q has the %s protocol, which another call describes", api.ErrNotFound, name, d.Type())
	}
	return d, err
}

// filterOf ignores case. An empty list lets everything pass.
func filterOf(list []string) func(string) bool {
	wanted := make(map[string]bool)
	for _, word := range list {
		wanted[strings.ToLower(strings.TrimSpace(word))] = true
	}
	return func(word string) bool { return len(wanted) == 0 || wanted[strings.ToLower(word)] }
}

func (h *groupHandler) describeGroups(ctx context.Context, r *request, req *kmsg.DescribeGroupsRequest) (*kmsg.DescribeGroupsResponse, error) {
	resp := kmsg.NewPtrDescribeGroupsResponse()
	resp.Groups = eachGroup(ctx, req.Groups, itself, func(ctx context.Context, name string) kmsg.DescribeGroupsResponseGroup {
		out := kmsg.NewDescribeGroupsResponseGroup()
		out.Group = name
		d, err := h.describeGroup(ctx, r, name, false)
		if errors.Is(err, api.ErrNotFound) {
			out.State = "Dead"
			if req.Version >= 6 {
				out.ErrorCode, out.ErrorMessage = kerr.GroupIDNotFound.Code, new(err.Error())
			}
			return out
		}
		if err != nil {
			out.ErrorCode, out.ErrorMessage = r.explain(r.ofGroupError(err))
			return out
		}
		out.State = string(d.State)
		out.ProtocolType = d.ProtocolType
		if d.State == groups.Stable {
			out.Protocol = d.Protocol
		}
		for _, m := range d.Members {
			member := kmsg.DescribeGroupsResponseGroupMember{MemberID: m.ID, InstanceID: orNull(m.Instance), ClientID: m.Client, ClientHost: "/" + m.Host}
			if d.State == groups.Stable {
				member.ProtocolMetadata, member.MemberAssignment = m.Metadata(d.Protocol), m.Assignment
			}
			out.Members = append(out.Members, member)
		}
		if req.IncludeAuthorizedOperations {
			out.AuthorizedOperations = groupOperations(r.call, name)
		}
		return out
	})
	size := 0
	for _, g := range resp.Groups {
		for _, m := range g.Members {
			size += elementBytes + len(m.ProtocolMetadata) + len(m.MemberAssignment)
		}
	}
	return resp, takeMemory(r.conn.ctx, &r.response, size)
}

func (h *groupHandler) listGroups(ctx context.Context, r *request, req *kmsg.ListGroupsRequest) (*kmsg.ListGroupsResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	all, err := h.groups.List(ctx)
	if err != nil {
		return &kmsg.ListGroupsResponse{ErrorCode: r.groupCode(err)}, nil
	}
	states, types := filterOf(req.StatesFilter), filterOf(req.TypesFilter)
	resp := kmsg.NewPtrListGroupsResponse()
	for _, d := range all {
		if r.call.SeesGroup(d.Name) && states(string(d.State)) && types(d.Type()) {
			resp.Groups = append(resp.Groups, kmsg.ListGroupsResponseGroup{Group: d.Name, ProtocolType: d.ProtocolType, GroupState: string(d.State), GroupType: d.Type()})
		}
	}
	return resp, nil
}

func (h *groupHandler) deleteGroups(ctx context.Context, r *request, req *kmsg.DeleteGroupsRequest) (*kmsg.DeleteGroupsResponse, error) {
	return &kmsg.DeleteGroupsResponse{Groups: eachGroup(ctx, req.Groups, itself, func(ctx context.Context, name string) kmsg.DeleteGroupsResponseGroup {
		err := r.audited("group", name, func(call *auth.Call) error {
			if err := call.AllowGroup(name); err != nil {
				return err
			}
			return h.groups.Delete(auth.With(changelog.WithOrigin(ctx, "kafka", r.conn.peer), call), name)
		})
		return kmsg.DeleteGroupsResponseGroup{Group: name, ErrorCode: r.groupCode(err)}
	})}, nil
}

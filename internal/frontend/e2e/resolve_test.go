package e2e

import (
	"cmp"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
)

// logCase is what has happened to the log that a call names.
type logCase string

const (
	missingLog       logCase = "a missing log"       // no log ever had the name or the id
	deletedLog       logCase = "a deleted log"       // and the name is free
	staleID          logCase = "a stale id"          // the log was deleted, and a new one has its name
	staleIncarnation logCase = "a stale incarnation" // the caller's position is beyond what a recovery has kept
	twoLogs          logCase = "two logs"            // the name is that of one live log, and the id that of another
)

// naming is how a call names its log. A handle names it by id.
type naming int

const (
	byID naming = 1 << iota
	byName
	byBoth
	byAny = byID | byName | byBoth
)

func (n naming) String() string {
	return map[naming]string{byID: "id", byName: "name", byBoth: "name and id"}[n]
}

// outcome is the kind of a call's answer.
type outcome string

const (
	isServed          outcome = "served"
	isNotFound        outcome = "not found"
	isDeleted         outcome = "deleted"
	isRestored        outcome = "restored from an older copy"
	isOtherLog        outcome = "another log"
	isFenced          outcome = "fenced"
	isInvalid         outcome = "invalid"
	isTaken           outcome = "exists"
	isUnknownProducer outcome = "unknown producer"
)

func outcomeOf(err error) outcome {
	beyond, _ := errors.AsType[*api.BeyondTailError](err)
	switch {
	case err == nil:
		return isServed
	case errors.Is(err, wpd.ErrOtherLog):
		return isOtherLog
	case beyond != nil && beyond.Restored:
		return isRestored
	case errs.Has[*api.FencedError](err):
		return isFenced
	case errors.Is(err, api.ErrDeleted):
		return isDeleted
	case errors.Is(err, api.ErrNotFound):
		return isNotFound
	case errors.Is(err, api.ErrInvalid):
		return isInvalid
	case errors.Is(err, api.ErrExists):
		return isTaken
	case errors.Is(err, api.ErrUnknownProducer):
		return isUnknownProducer
	}
	return outcome(err.Error())
}

type outcomes map[naming]map[logCase]outcome

// usualOutcomes is the rule. A call reaches a live log in the cases that it leaves out.
var usualOutcomes = outcomes{
	byID:   {missingLog: isNotFound, deletedLog: isDeleted, staleID: isDeleted},
	byName: {missingLog: isNotFound, deletedLog: isNotFound},
	byBoth: {missingLog: isDeleted, deletedLog: isDeleted, staleID: isDeleted, twoLogs: isDeleted},
}

// logCall is a row of the table. It has either a method or a request.
type logCall struct {
	name    string // of the method, as in Log.Info, or of the RPC, as in LogService/GetTail
	by      naming
	method  func(c goCall) error
	request func(l namedLog) proto.Message
	then    proto.Message // the second message of an upload; may be nil

	ownLog bool     // the call needs an untouched log, or spoils its log for other calls
	filled bool     // that log needs a snapshot and cursors, which the shared ones have
	live   outcome  // for a live log; empty: isServed
	stale  outcome  // for a stale incarnation; empty: as live, because the call carries none
	except outcomes // where the call departs from the rule
}

func (c logCall) want(by naming, lc logCase) outcome {
	live := cmp.Or(c.live, isServed)
	if lc == staleIncarnation {
		live = cmp.Or(c.stale, live)
	}
	return cmp.Or(c.except[by][lc], usualOutcomes[by][lc], live)
}

// trial is one call in one case, through one client.
type trial struct {
	logCall
	naming  naming
	logCase logCase
	via     via
	log     *caseLog
}

// trialsOf returns the trials of a row, without their logs.
func trialsOf(c logCall) (all []trial) {
	for _, by := range []naming{byID, byName, byBoth} {
		if c.by&by == 0 {
			continue
		}
		cases := []logCase{missingLog, deletedLog, staleID, staleIncarnation}
		if by == byBoth {
			cases = append(cases, twoLogs)
		}
		for _, lc := range cases {
			for _, v := range vias {
				if c.method != nil || !v.embedded {
					all = append(all, trial{logCall: c, naming: by, logCase: lc, via: v})
				}
			}
		}
	}
	return all
}

// TestCallsResolveTheirLogAlike expects one answer of a call, whichever client makes it and whichever node gets it.
func TestCallsResolveTheirLogAlike(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newResolveWorld(t)
		var trials []trial
		for _, c := range slices.Concat(methodCalls, rpcCalls) {
			trials = append(trials, trialsOf(c)...)
		}
		shared := map[logCase]*caseLog{}
		for i, x := range trials {
			want := x.want(x.naming, x.logCase)
			if x.ownLog && (want == isServed || want == x.live) {
				trials[i].log = w.plan(x.logCase, x.filled)
				continue
			}
			if shared[x.logCase] == nil {
				shared[x.logCase] = w.plan(x.logCase, true)
			}
			trials[i].log = shared[x.logCase]
		}
		w.build()

		for _, x := range trials {
			err := w.try(x)
			if want, got := x.want(x.naming, x.logCase), outcomeOf(err); got != want {
				t.Errorf("%s by %s, with %s, %s: got %q, want %q: %v", x.name, x.naming, x.logCase, x.via, got, want, err)
			}
		}
		for _, lc := range []logCase{staleID, staleIncarnation, twoLogs} {
			_, err := w.Client().Log(w.ctx, shared[lc].name)
			require.NoError(t, err, "no refused call has deleted %s", lc)
		}
	})
}

func hasRow(rows []logCall, name string, fits func(logCall) bool) bool {
	return slices.ContainsFunc(rows, func(c logCall) bool { return c.name == name && fits(c) })
}

func anyRow(logCall) bool { return true }

func TestEveryMethodResolvesItsLog(t *testing.T) {
	var all []string
	for _, handle := range []reflect.Type{reflect.TypeFor[*wpd.Client](), reflect.TypeFor[*wpd.Log]()} {
		for i := range handle.NumMethod() {
			all = append(all, handle.Elem().Name()+"."+handle.Method(i).Name)
		}
	}
	var listed []string
	for _, names := range methodsWithoutLog {
		listed = append(listed, names...)
	}
	require.Subset(t, all, listed)
	for _, name := range all {
		assert.NotEqual(t, slices.Contains(listed, name), hasRow(methodCalls, name, anyRow),
			"%s needs either a row in methodCalls or an entry in methodsWithoutLog", name)
	}
}

func rowName(m method) string { return fmt.Sprintf("%s/%s", m.Parent().Name(), m.Name()) }

// hasField reports whether a message, or one inside it, has a field of that name.
func hasField(d protoreflect.MessageDescriptor, name protoreflect.Name) bool {
	for i := range d.Fields().Len() {
		f := d.Fields().Get(i)
		if f.Name() == name || f.Message() != nil && hasField(f.Message(), name) {
			return true
		}
	}
	return false
}

// The calls between nodes are left out. The forwarding node makes them.
func TestEveryRPCResolvesItsLog(t *testing.T) {
	var listed, known []string
	for _, names := range rpcsWithoutLog {
		listed = append(listed, names...)
	}
	for _, m := range methods("wpd.log.", "wpd.admin.") {
		name, service := rowName(m), string(m.Parent().Name())
		known = append(known, name, service)
		hasName := hasField(m.Input(), "log") || hasField(m.Input(), "log_name")
		hasID := hasField(m.Input(), "log_id") || hasField(m.Input(), "if_log_id")
		if !hasRow(rpcCalls, name, anyRow) {
			excused := slices.Contains(listed, name) || slices.Contains(listed, service)
			assert.True(t, excused, "%s needs either a row in rpcCalls or an entry in rpcsWithoutLog", name)
			assert.False(t, hasName || hasID, "%s names a log, so it needs a row in rpcCalls", name)
			continue
		}
		if hasName && hasID && service != "SubscriptionService" { // SkipEntry's id is that of an entry's log under the source
			assert.True(t, hasRow(rpcCalls, name, func(c logCall) bool { return c.by&byBoth != 0 }), "%s needs a row by name and id", name)
		}
		if hasField(m.Input(), "incarnation") {
			assert.True(t, hasRow(rpcCalls, name, func(c logCall) bool { return c.stale != "" }), "%s needs a row that refuses a stale incarnation", name)
		}
	}
	require.Subset(t, known, listed)
}

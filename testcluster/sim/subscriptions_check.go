package sim

import (
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/wal/api"
)

// The keys of Result.Space for subscriptions.
const (
	jobsDone           = "jobs that workers have done"
	deadLetters        = "dead letters"
	lateAnswers        = "late answers"
	expiredLeases      = "expired leases"
	coordinatorChanges = "changes of a subscription's coordinator"
	inheritedAnswers   = "answers that a later coordinator has accepted"
)

var subscriptionCounts = []string{jobsDone, deadLetters, lateAnswers, expiredLeases, coordinatorChanges, inheritedAnswers}

// leaseOf reads a receipt, because nothing else tells a client which coordinator has made a delivery.
func leaseOf(receipt string) (term, serial uint64, _ error) {
	const version, termAt, serialAt = 1, 9, 10
	b, err := base64.RawURLEncoding.DecodeString(receipt)
	var numbers [serialAt + 1]uint64
	in := bytes.NewReader(b)
	for i := 0; i < len(numbers) && err == nil; i++ {
		numbers[i], err = binary.ReadUvarint(in)
	}
	if err != nil || numbers[0] != version {
		return 0, 0, fmt.Errorf("the receipt %q has an unknown form: %v", receipt, err)
	}
	return numbers[termAt], numbers[serialAt], nil
}

// job is an entry of a subscription's source, and what became of it.
type job struct {
	wpd.Entry
	id       jobID
	unit     string
	previous *job // in its unit; nil: none

	deliveries []*delivery // in the order of their arrival
	// These say when the first answer that calls it done was sent, and when the first such answer was accepted.
	claimed, accepted moment
	dead              bool
}

// history is all that is known about a subscription at the end of a run.
type history struct {
	*subscriber
	jobs    map[jobID]*job
	inOrder []*job
	units   map[string][]*delivery // in the order of their arrival
}

// check needs the entries of all sources, and the dead letters of all subscriptions.
func (s *subscriber) check(ctx context.Context, entries, letters map[jobID]wpd.Entry) error {
	h := &history{subscriber: s, jobs: map[jobID]*job{}, units: map[string][]*delivery{}}
	h.addJobs(entries)
	if err := h.addDeliveries(); err != nil {
		return err
	}
	h.addAnswers()
	dead, err := h.addLetters(letters)
	if err != nil {
		return err
	}
	for _, j := range h.inOrder {
		if err := cmp.Or(h.checkDone(j), j.checkOrder(), checkLeases(j, h.units[j.unit])); err != nil {
			return fmt.Errorf("%w\n%s", err, h.tell(j))
		}
	}
	h.count(dead)
	info, err := s.client.Service().Subscription(ctx, s.ref)
	if err == nil && (info.DeadLettered != uint64(dead) || info.Skipped+info.DeletedLogs != 0 || info.Warning != "") {
		return fmt.Errorf("it has %d dead letters and has missed nothing, but describes itself as %+v", dead, info)
	}
	return err
}

func (h *history) addJobs(entries map[jobID]wpd.Entry) {
	byPlace := func(a, b jobID) int { return cmp.Or(cmp.Compare(a.log, b.log), cmp.Compare(a.lsn, b.lsn)) }
	last := map[string]*job{}
	for _, id := range slices.SortedFunc(maps.Keys(entries), byPlace) {
		if h.ref.Log != "" && h.ref.Log != id.log {
			continue
		}
		j := &job{Entry: entries[id], id: id, unit: id.String()}
		if h.config.Order == api.OrderByLog {
			j.unit = id.log
		} else if key, ok := j.Key(); ok && h.config.Order == api.OrderByKey {
			j.unit = fmt.Sprintf("key %s of %s", key, id.log)
		}
		j.previous = last[j.unit]
		last[j.unit] = j
		h.jobs[id] = j
		h.inOrder = append(h.inOrder, j)
	}
}

// addDeliveries checks that each has the data of the source, and is a run of one unit without a gap.
func (h *history) addDeliveries() error {
	for _, d := range h.deliveries {
		var previous *job
		for i, e := range d.Entries {
			j := h.jobs[d.job(i)]
			if j == nil || !bytes.Equal(j.Data, e.Data) || !slices.EqualFunc(j.Headers, e.Headers, sameHeader) {
				return fmt.Errorf("%v came as %+v, which its source does not have", d.job(i), e)
			}
			if i > 0 && j.previous != previous {
				return fmt.Errorf("%v does not follow %v in its unit, but in the delivery %v", j.id, previous.id, d)
			}
			j.deliveries = append(j.deliveries, d)
			previous = j
		}
		h.units[previous.unit] = append(h.units[previous.unit], d)
	}
	return nil
}

func sameHeader(a, b wpd.Header) bool { return a.Key == b.Key && bytes.Equal(a.Value, b.Value) }

func (h *history) addAnswers() {
	keepFirst := func(first *moment, m moment) {
		if first.step == 0 || m.before(*first) {
			*first = m
		}
	}
	for _, a := range h.answers {
		for i := range a.done {
			j := h.jobs[a.of.job(i)]
			keepFirst(&j.claimed, a.sent)
			keepFirst(&j.accepted, a.accepted)
		}
	}
}

// addLetters checks that each dead letter of the subscription is the only one of its entry, and has a cause.
func (h *history) addLetters(letters map[jobID]wpd.Entry) (n int, _ error) {
	for at, letter := range letters {
		origin := map[string]string{}
		var own []wpd.Header
		for _, header := range letter.Headers {
			if field, ok := strings.CutPrefix(header.Key, "wpd.dead."); ok {
				origin[field] = string(header.Value)
			} else {
				own = append(own, header)
			}
		}
		if origin["subscription"] != h.ref.Name {
			continue
		}
		lsn, badLSN := strconv.ParseUint(origin["lsn"], 10, 64)
		attempts, badAttempts := strconv.ParseUint(origin["attempts"], 10, 32)
		j := h.jobs[jobID{origin["log"], wpd.LSN(lsn)}]
		switch {
		case badLSN != nil || badAttempts != nil || j == nil:
			return 0, fmt.Errorf("the dead letter at %v has the origin %v", at, origin)
		case !bytes.Equal(letter.Data, j.Data) || !slices.EqualFunc(own, j.Headers, sameHeader):
			return 0, fmt.Errorf("the dead letter at %v is %+v, but %v is %+v", at, letter, j.id, j.Entry)
		case j.dead:
			return 0, fmt.Errorf("%v has two dead letters\n%s", j.id, h.tell(j))
		case h.config.MaxAttempts == 0 || uint32(attempts) < h.config.MaxAttempts || !j.mayHaveFailed(origin["error"]):
			return 0, fmt.Errorf("%v has a dead letter without a cause: %v\n%s", j.id, origin, h.tell(j))
		}
		j.dead = true
		n++
	}
	return n, nil
}

// mayHaveFailed reports whether an error can be the job's. A lease also expires if its delivery got lost.
func (j *job) mayHaveFailed(text string) bool {
	return text == failureOf(j.id) || strings.Contains(text, "has not answered within its lease")
}

// checkDone checks that an acknowledged entry is done or a dead letter, and that it stays done.
func (h *history) checkDone(j *job) error {
	if _, acked := h.acked[j.id]; acked && j.claimed.step == 0 && !j.dead {
		return fmt.Errorf("%v is neither done nor a dead letter", j.id)
	}
	for _, d := range j.deliveries {
		if j.accepted.before(d.asked) {
			return fmt.Errorf("%v was accepted as done at %v, and came again for a pull of %v", j.id, j.accepted, d.asked)
		}
	}
	return nil
}

// checkOrder checks that a run begins with the job only when the job before it is over for good.
func (j *job) checkOrder() error {
	p := j.previous
	first := slices.IndexFunc(j.deliveries, func(d *delivery) bool { return d.job(0) == j.id })
	if p == nil || first < 0 {
		return nil
	}
	received := j.deliveries[first].received
	if !p.dead && !p.claimed.before(received) {
		return fmt.Errorf("%v came at %v, before %v was done", j.id, received, p.id)
	}
	for _, d := range p.deliveries {
		if received.before(d.asked) {
			return fmt.Errorf("%v came at %v, and %v came again for a pull of %v", j.id, received, p.id, d.asked)
		}
	}
	return nil
}

// checkLeases checks that no delivery of the job was made while its coordinator had an earlier one of the unit out.
func checkLeases(j *job, ofUnit []*delivery) error {
	for _, d := range j.deliveries {
		for _, earlier := range ofUnit {
			if earlier.term == d.term && earlier.serial < d.serial && earlier.isLiveDuring(d) {
				return fmt.Errorf("%s has had two leases at a time: those of %v and %v", j.unit, earlier.received, d.received)
			}
		}
	}
	return nil
}

// isLiveDuring reports whether the lease has certainly lasted until a later delivery of its coordinator was received.
func (d *delivery) isLiveDuring(later *delivery) bool {
	began := d.asked
	for _, a := range d.answers {
		if a.Outcome == api.OutcomeWorking && a.accepted.before(later.asked) { // so no successor has accepted it
			began = a.sent
		}
	}
	return !d.isEndedBefore(later.received) && later.received.time < began.time+d.lease
}

// isEndedBefore reports whether the worker has sent an answer that ends the lease.
func (d *delivery) isEndedBefore(m moment) bool {
	return slices.ContainsFunc(d.answers, func(a *answer) bool { return a.Outcome != api.OutcomeWorking && a.sent.before(m) })
}

// count adds what the faults have provably brought about to the run's result.
func (h *history) count(dead int) {
	h.w.did(deadLetters, dead)
	for _, j := range h.inOrder {
		if j.accepted.step != 0 && !j.dead {
			h.w.did(jobsDone, 1)
		}
	}
	for _, all := range h.units {
		for i := 1; i < len(all); i++ {
			if d, next := all[i-1], all[i]; d.term == next.term && d.serial < next.serial && !d.isEndedBefore(next.received) {
				h.w.did(expiredLeases, 1)
			}
		}
	}
	seen := map[uint64]bool{}
	replaced := map[uint64]moment{}
	for i, d := range h.deliveries {
		if i > 0 && !seen[d.term] {
			h.w.did(coordinatorChanges, 1)
			replaced[h.deliveries[i-1].term] = d.received
		}
		seen[d.term] = true
	}
	for _, a := range h.answers {
		switch {
		case a.late.step != 0 && !a.accepted.before(a.late):
			h.w.did(lateAnswers, 1)
		case a.accepted.step != 0 && replaced[a.of.term].before(a.sent):
			h.w.did(inheritedAnswers, 1)
		}
	}
}

// tell lists the deliveries of a job's unit that begin near it.
func (h *history) tell(j *job) string {
	const near = 12 // LSNs
	var lines []string
	for _, d := range h.units[j.unit] {
		if first := d.job(0).lsn; first+near >= j.LSN && first <= j.LSN+near {
			lines = append(lines, d.String())
		}
	}
	return strings.Join(lines, "\n")
}

var outcomeNames = map[api.Outcome]string{api.OutcomeDone: "done", api.OutcomeRetry: "retry", api.OutcomeWorking: "working", api.OutcomeRelease: "release"}

func (d *delivery) String() string {
	var lsns []wpd.LSN
	for _, e := range d.Entries {
		lsns = append(lsns, e.LSN)
	}
	text := fmt.Sprintf("%v to %v: %v, attempt %d, lease %x/%d of %v", d.asked, d.received, lsns, d.Attempt, d.term, d.serial, d.lease)
	for _, a := range d.answers {
		text += fmt.Sprintf("\n\t%s after %d entries: sent %v, accepted %v, late %v", outcomeNames[a.Outcome], a.done, a.sent, a.accepted, a.late)
	}
	return text
}

package faults

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/anishathalye/porcupine"
)

// aroundMax is how many operations are shown before a violation, and at it.
const aroundMax = 12

// explain tells of a history that is not linearizable how far an order of it gets,
// and what can't follow then. All of it is in a file, to be looked at in a
// browser.
func (h *history) explain() string {
	log := newModel(h.contents())
	m := log.porcupine()
	result, info := porcupine.CheckOperationsVerbose(m, h.operations(log.never), decideMax)
	var b strings.Builder
	fmt.Fprintf(&b, "%s of seed %d is %v\n", h.name, h.seed>>16, result)
	order, stuck := h.furthest(info, log.never)
	fmt.Fprintf(&b, "an order of %d operations ends with\n%s", len(order), h.lines(order[max(0, len(order)-aroundMax):]))
	fmt.Fprintf(&b, "none of these can follow\n%s", h.lines(stuck[:min(len(stuck), aroundMax)]))
	if f, err := os.CreateTemp("", "wpd-history-*.html"); err == nil {
		err = porcupine.Visualize(m, info, f)
		fmt.Fprintf(&b, "the whole history: %s, %v\n", f.Name(), cmp.Or(err, f.Close()))
	}
	return b.String()
}

// furthest returns the longest order that was found, and the operations that
// would be next: those that began before the first of the others was over.
func (h *history) furthest(info porcupine.LinearizationInfo, but func(*operation) bool) (order, stuck []operation) {
	done := make(map[*operation]bool)
	for _, partial := range info.PartialLinearizationsOperations()[0] {
		if len(partial) > len(order) {
			clear(done)
			order = order[:0]
			for _, o := range partial {
				order = append(order, *o.Input.(*operation))
				done[o.Input.(*operation)] = true
			}
		}
	}
	first := h.ops[len(h.ops)-1].ret
	for i := range h.ops {
		if !done[&h.ops[i]] {
			first = min(first, h.ops[i].ret)
		}
	}
	for i := range h.ops {
		if o := &h.ops[i]; !done[o] && !but(o) && o.call <= first {
			stuck = append(stuck, *o)
		}
	}
	slices.SortFunc(stuck, func(a, b operation) int { return cmp.Compare(a.ret, b.ret) })
	return order, stuck
}

// lines tells operations, one a line, with when they began and were over.
func (h *history) lines(ops []operation) string {
	var b strings.Builder
	start := h.ops[0].call
	for _, o := range ops {
		fmt.Fprintf(&b, "  %11v %11v  client %d: %v\n", time.Duration(o.call-start), time.Duration(o.ret-start), o.client, o)
	}
	return b.String()
}

package topicio

import (
	"container/heap"
	"context"
)

// Source is one partition in a merge.
type Source interface {
	// NextTime returns the append time of the next record in microseconds, or a lower bound if that record is
	// not fetched yet. Only Step changes it.
	NextTime() int64
	// Step writes records of that time, or fetches more. It reports whether the partition has ended.
	Step(ctx context.Context) (ended bool, err error)
}

// MergeByTime steps the sources so that their records come in the order of their append times. At equal times, the
// earlier source comes first. It returns when all have ended, or when done reports true.
func MergeByTime(ctx context.Context, sources []Source, done func() bool) error {
	q := make(queue, len(sources))
	for i, s := range sources {
		q[i] = &queued{source: s, rank: i, time: s.NextTime()}
	}
	heap.Init(&q)
	for len(q) > 0 && !done() {
		if err := ctx.Err(); err != nil {
			return err
		}
		first := q[0]
		ended, err := first.source.Step(ctx)
		if err != nil {
			return err
		}
		if ended {
			heap.Pop(&q)
		} else if next := first.source.NextTime(); next != first.time {
			first.time = next
			heap.Fix(&q, 0)
		}
	}
	return nil
}

// queued is a source with its place in the order.
type queued struct {
	source Source
	time   int64
	rank   int
}

// queue is a heap of the sources that have not ended.
type queue []*queued

func (q queue) Len() int      { return len(q) }
func (q queue) Swap(i, j int) { q[i], q[j] = q[j], q[i] }
func (q *queue) Push(s any)   { *q = append(*q, s.(*queued)) }

func (q queue) Less(i, j int) bool {
	return q[i].time < q[j].time || q[i].time == q[j].time && q[i].rank < q[j].rank
}

func (q *queue) Pop() any {
	last := (*q)[len(*q)-1]
	*q = (*q)[:len(*q)-1]
	return last
}

package fragment

import (
	"math"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// goldenTimes has slices, rows and states with and without bounds.
func goldenTimes(t testing.TB) Frozen {
	var b Builder
	b.Add(1, goldenBatches(t)[1][0], 0)
	b.Add(900, goldenBatches(t)[900][1], BoundAt(1_789_999_999_990))
	rows := []Row{
		{N: 3, Offset: 112, Length: 500, First: 100, Count: 4, TimeMin: 1000, TimeMax: 2999, RecordTime: BoundAt(1 << 50)},
		{N: 4, Offset: 112, Length: 99, First: 104, Count: 1, TimeMin: 3000, TimeMax: 3000, RecordTime: BoundAt(-1)},
	}
	states := goldenStates(t)
	states[1].RecordTimes = TimeSteps(nil).Add(rows)
	return freeze(&b, goldenHead(KindFragment, 64), &Directory{States: states[1:], Index: &Index{From: 1, To: 65, States: states, Logs: []IndexLog{
		{1, 11, []Row{{N: 3, Offset: 612, Length: 200, First: 1, Count: 4, TimeMin: 1000, TimeMax: 2000}}}, {2, 12, rows},
	}}})
}

func TestHeaderTimeMax(t *testing.T) {
	timed := func(values ...string) (it item) {
		for _, v := range values {
			it.headers = append(it.headers, Header{Key: "kafka.kafka.time", Value: []byte("99")}, Header{Key: "kafka.time", Value: []byte(v)})
		}
		return it
	}
	for _, c := range []struct {
		items   []item
		millis  int64
		untimed bool
	}{
		{[]item{timed()}, math.MinInt64, true},
		{[]item{timed("5"), timed("7"), timed("-1")}, 7, false},
		{[]item{timed("x", "3", "9")}, 3, false},
		{[]item{timed("x"), timed("4")}, 4, true},
	} {
		millis, untimed, err := makeBatch(t, BatchMeta{Codec: CodecS2}, c.items...).HeaderTimeMax()
		require.NoError(t, err)
		require.Equal(t, []any{c.millis, c.untimed}, []any{millis, untimed})
	}
}

// The steps bound every range up to their end, in whatever portions the rows come.
func TestTimeStepsAreBounds(t *testing.T) {
	r := newRand(t)
	for range 200 {
		var steps TimeSteps
		var rows []Row
		times := []int64{0} // by LSN
		for range 30 {
			millis := []int64{math.MaxInt64, math.MinInt64, r.Int64N(100), r.Int64N(100), r.Int64N(100) - int64(9*len(times))}[r.IntN(5)]
			if times = append(times, millis); r.IntN(10) == 0 {
				continue // no row has it
			}
			rows = append(rows, Row{First: LSN(len(times) - 1), Count: 1, RecordTime: BoundAt(millis)})
			steps = steps.Add(rows[len(rows)-1:])
			require.Equal(t, steps, TimeSteps(nil).Add(rows))
			require.LessOrEqual(t, len(steps), timeStepsMax)
			for from := 1; from < len(times); from++ {
				if have, want := steps.Bound(LSN(from), LSN(len(times))).Millis(), slices.Max(times[from:]); have < want {
					t.Fatalf("%+v bounds %v from LSN %d at %d", steps, times, from, have)
				}
			}
			require.Zero(t, steps.Bound(1, LSN(len(times)+1)))
		}
	}
}

func TestTimeStepsKeepAnOutlierApart(t *testing.T) {
	rows := []Row{{First: 1, Count: 1, RecordTime: BoundAt(1 << 50)}}
	for i := range int64(100) {
		rows = append(rows, Row{First: LSN(2 + i), Count: 1, RecordTime: BoundAt(1000 - i)})
	}
	steps := TimeSteps(nil).Add(rows)
	require.Equal(t, []int64{1 << 50, 1000}, []int64{steps.Bound(1, 102).Millis(), steps.Bound(2, 102).Millis()})
}

func TestBoundBelowARecordIsDamage(t *testing.T) {
	f := goldenRecords(t)
	var b Builder
	b.Add(1, f.Batches[0][0], 0)
	d := &Directory{}
	b.Layout(d)
	require.EqualValues(t, 1_700_000_000_000, d.Slices[0].RecordTime.Millis())
	d.Slices[0].RecordTime = BoundAt(1_699_999_999_999)
	_, err := Decode(object(b.Freeze(f.Head, d).Object))
	require.ErrorContains(t, err, "the directory allows 1699999999999")
}

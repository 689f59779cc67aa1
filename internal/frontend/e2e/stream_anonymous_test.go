package e2e

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/rpc"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

func TestAnonymousStreamGoesOnAfterItsProducerIsForgotten(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := testcluster.New(t, 1, testcluster.WithConfig(func(_ int, c *node.Config) { c.Log.AnonymousProducersMax = 1 }))
		cc, err := rpc.Connect(c.Node(0).Addr(), c.Net.Host("app").Dial, rpc.Tries{PauseMin: time.Second, PauseMax: time.Second, Timeout: time.Second})
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, cc.Close()) })
		log, err := c.Client().Create(t.Context(), "a", wpd.LogConfig{EntryBytesMax: 1024})
		require.NoError(t, err)
		open := func(resume string) *entryStream {
			s, err := openEntryStream(t.Context(), cc, &logv1.StreamOpen{Log: "a", Term: 3, Resume: resume})
			require.NoError(t, err)
			return s
		}
		store := func(s *entryStream, sequence uint64, text string) {
			s.send(sequence, 0, text)
			m, err := s.Recv()
			require.NoError(t, err)
			require.Equal(t, sequence, m.GetAppended().GetSequence())
		}
		refused := func(s *entryStream, sequence uint64, text, reason string) (resume string) {
			s.send(sequence, 0, text)
			_, err := s.Recv()
			require.Equal(t, reason, reasonOf(err), "%v", err)
			require.Equal(t, sequence-1, detailOf(err).GetLastSequence())
			return detailOf(err).GetResume()
		}
		s := open("")
		generation := s.opened.GetGeneration()
		forget := func() { // a log at its limit forgets idle producers when it is offered one
			time.Sleep(11 * time.Minute)
			_, err := logv1.NewLogServiceClient(cc).CloseProducer(t.Context(), &logv1.CloseProducerRequest{LogId: uint64(log.ID())})
			require.NoError(t, err)
			_, err = logv1.NewLogServiceClient(cc).OpenProducer(t.Context(), &logv1.OpenProducerRequest{LogId: uint64(log.ID()), Generation: generation, Reuse: true})
			require.NoError(t, err)
		}
		store(s, 1, "a")
		forget()
		s = open(refused(s, 2, "b", "UNKNOWN_PRODUCER"))
		store(s, 2, "b")

		forget()
		tooLarge := strings.Repeat("x", 2000)
		s = open(refused(s, 3, tooLarge, "UNKNOWN_PRODUCER"))
		s = open(refused(s, 3, tooLarge, "LIMIT"))
		store(s, 3, "c")
		require.Equal(t, generation, s.opened.GetGeneration(), "the new producer has fenced no writer")
		require.Equal(t, []string{"a", "b", "c"}, textsOf(t, log))
	})
}

// docs/use/grpc.md has these steps.
func TestValueIsStoredOnceUnderAnAnonymousProducer(t *testing.T) {
	inPlain(t, func(t *testing.T, p *plain) {
		open := func(id uint64) *logv1.OpenProducerResponse {
			o, err := logv1.NewLogServiceClient(p.cc).OpenProducer(p.ctx, &logv1.OpenProducerRequest{LogId: uint64(p.log.ID()), ProducerId: id})
			require.NoError(t, err)
			return o
		}
		begin := func(o *logv1.OpenProducerResponse) sending[valuePart, logv1.AppendValueResponse] {
			producer := &logv1.ProducerSequence{ProducerId: o.GetProducerId(), Epoch: o.GetEpoch(), Sequence: 1}
			return p.beginValue(p.ctx, &valuePart{Producer: producer}).data(randomBytes(1500 << 10))
		}
		first := open(0)
		delayed := begin(first)
		time.Sleep(time.Second)

		second := open(first.GetProducerId())
		require.Zero(t, second.GetLastSequence())
		_, err := delayed.finish()
		require.ErrorAs(t, err, new(*wpd.FencedError))
		appended, err := begin(second).finish()
		require.NoError(t, err)

		p.Kill(p.Writer("a"))
		_, err = p.Client().AppendIf(p.world.ctx, "a", wpd.Conditional{Entries: make([]wpd.Entry, 1), IfTail: wpd.LSN(appended.GetLsn() + 1), ID: "outlasts the take-over"})
		require.NoError(t, err)
		third := open(first.GetProducerId())
		require.EqualValues(t, 1, third.GetLastSequence())
		require.Equal(t, appended.GetLsn(), third.GetLastLsn())
	})
}

package e2e

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/rpc"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// entryStream is an AppendStream call.
type entryStream struct {
	logv1.EntryService_AppendStreamClient
	opened *logv1.StreamOpened
	cancel context.CancelFunc
}

func openEntryStream(ctx context.Context, cc *grpc.ClientConn, open *logv1.StreamOpen) (*entryStream, error) {
	ctx, cancel := context.WithCancel(ctx)
	call, err := logv1.NewEntryServiceClient(cc).AppendStream(ctx)
	var m *logv1.AppendStreamResponse
	if err == nil {
		_ = call.Send(&logv1.AppendStreamRequest{Kind: &logv1.AppendStreamRequest_Open{Open: open}}) // Recv has the error
		m, err = call.Recv()
	}
	if err != nil {
		cancel()
		return nil, err
	}
	return &entryStream{call, m.GetOpened(), cancel}, nil
}

func (s *entryStream) send(sequence, ifTail uint64, texts ...string) {
	b := &logv1.StreamBatch{Sequence: sequence, IfTail: ifTail}
	for _, text := range texts {
		b.Entries = append(b.Entries, &logv1.Entry{Data: []byte(text)})
	}
	_ = s.Send(&logv1.AppendStreamRequest{Kind: &logv1.AppendStreamRequest_Batch{Batch: b}}) // Recv has the error
}

func detailOf(err error) *logv1.Error {
	for _, d := range status.Convert(err).Details() {
		if e, ok := d.(*logv1.Error); ok {
			return e
		}
	}
	return nil
}

func reasonOf(err error) string {
	return strings.TrimPrefix(detailOf(err).GetReason().String(), "ERROR_REASON_")
}

func textsOf(t *testing.T, log *wpd.Log) (texts []string) {
	for e, err := range log.Read(t.Context(), wpd.Earliest) {
		require.NoError(t, err)
		texts = append(texts, string(e.Data))
	}
	return texts
}

// sentBatch is a batch, and what its client was told.
type sentBatch struct {
	texts            []string // unique
	sequence, ifTail uint64
	term             uint64
	streams          int // that it was sent on
	acked, refused   bool
	from             uint64
}

// streamActor is a client that follows the comments of entry.proto.
type streamActor struct {
	t             *testing.T
	rnd           *rand.Rand
	conns         []*grpc.ClientConn
	name          string // its own
	log, producer string
	terms         *atomic.Uint64 // nil: it is not exclusive
	conditional   bool           // some of its batches are refused
	windowMax     int

	term       uint64
	resume     string
	next, tail uint64 // the next sequence, and the LSN that it expects for it
	unanswered []*sentBatch
	all        []*sentBatch
	ends       map[string]int // of its streams, by reason
}

func (a *streamActor) run(ctx context.Context, over *atomic.Bool) {
	for ctx.Err() == nil && (!over.Load() || len(a.unanswered) > 0) {
		opened, err := a.stream(ctx, over)
		reason := reasonOf(err)
		a.ends[reason]++
		resume := detailOf(err).GetResume()
		if resume != "" {
			a.resume = resume
		}
		for _, b := range a.unanswered {
			b.acked = b.acked || b.sequence <= detailOf(err).GetLastSequence()
		}
		switch code := status.Code(err); {
		case err == nil, code == codes.Unavailable, code == codes.Unknown, code == codes.Canceled:
		case reason == "TAIL" && resume != "":
			a.next = detailOf(err).GetLastSequence() + 1
			assert.Equal(a.t, a.unanswered[0].sequence, a.next, a.name)
			a.tail = detailOf(err).GetTail()
			a.giveUp(func(*sentBatch) bool { return true })
		case reason == "FENCED":
			a.resume = ""
			a.giveUp(func(b *sentBatch) bool { return opened && b.streams == 1 })
			time.Sleep(time.Duration(a.rnd.IntN(4000)) * time.Millisecond)
		default:
			a.t.Errorf("%s: %v", a.name, err)
			return
		}
		time.Sleep(50 * time.Millisecond)
	}
	assert.Empty(a.t, a.unanswered, a.name)
}

func (a *streamActor) giveUp(refused func(*sentBatch) bool) {
	for _, b := range a.unanswered {
		b.refused = refused(b)
	}
	a.unanswered = nil
}

// stream returns nil if the actor has broken the stream itself.
func (a *streamActor) stream(ctx context.Context, over *atomic.Bool) (opened bool, _ error) {
	if a.resume == "" && a.terms != nil {
		a.term = a.terms.Add(1)
	}
	s, err := openEntryStream(ctx, a.conns[a.rnd.IntN(len(a.conns))], &logv1.StreamOpen{Log: a.log, Producer: a.producer, Term: a.term, Resume: a.resume})
	if err != nil {
		return false, err
	}
	defer s.cancel()
	if a.resume == "" {
		a.next = s.opened.GetLastSequence() + 1
		a.tail = s.opened.GetTailLsn()
	}
	a.resume = s.opened.GetResume()
	send := func(b *sentBatch) {
		b.streams++
		s.send(b.sequence, b.ifTail, b.texts...)
	}
	for _, b := range a.unanswered {
		send(b)
	}
	for !over.Load() || len(a.unanswered) > 0 {
		for window := 1 + a.rnd.IntN(a.windowMax); len(a.unanswered) < window && !over.Load(); {
			send(a.newBatch())
		}
		time.Sleep(time.Duration(a.rnd.IntN(300)) * time.Millisecond)
		if a.rnd.IntN(8) == 0 {
			return true, nil
		}
		for n := 1 + a.rnd.IntN(a.windowMax); n > 0 && len(a.unanswered) > 0; n-- {
			m, err := s.Recv()
			if err != nil {
				return true, err
			}
			b := a.unanswered[0]
			a.unanswered = a.unanswered[1:]
			b.acked = true
			b.from = m.GetAppended().GetFromLsn()
			assert.Equal(a.t, b.sequence, m.GetAppended().GetSequence())
			assert.True(a.t, b.from != 0 || a.windowMax > 64, "%s got no LSNs", a.name)
		}
		if a.producer == "" && len(a.unanswered) == 0 { // the next stream may borrow the same producer, or the other actor's
			a.resume = ""
			finish := &logv1.AppendStreamRequest_Finish{Finish: &logv1.StreamFinish{}}
			_ = s.Send(&logv1.AppendStreamRequest{Kind: finish}) // Recv has the error
			_, _ = s.Recv()                                      // all batches are answered
			return true, nil
		}
	}
	return true, nil
}

func (a *streamActor) newBatch() *sentBatch {
	b := &sentBatch{sequence: a.next, term: a.term}
	for i := range 1 + a.rnd.IntN(3) {
		b.texts = append(b.texts, fmt.Sprint(a.name, " ", len(a.all), " ", i))
	}
	switch {
	case a.conditional && a.rnd.IntN(20) == 0:
		b.ifTail = a.tail + 1 + a.rnd.Uint64N(5)
	case a.terms != nil:
		b.ifTail = a.tail
	}
	a.next += uint64(len(b.texts))
	a.tail += uint64(len(b.texts))
	a.unanswered = append(a.unanswered, b)
	a.all = append(a.all, b)
	return b
}

// checkHistory compares a log with what its actors were told.
func checkHistory(t *testing.T, texts []string, actors ...*streamActor) {
	lsnOf := map[string]uint64{}
	for i, text := range texts {
		require.Zero(t, lsnOf[text], "%s is stored twice", text)
		lsnOf[text] = uint64(i + 1)
	}
	terms := make([]uint64, len(texts))
	for _, a := range actors {
		var previous uint64
		acked := 0
		for _, b := range a.all {
			from := lsnOf[b.texts[0]]
			if from == 0 {
				require.False(t, b.acked, "%s was acknowledged, and is not stored", b.texts[0])
				continue
			}
			require.False(t, b.refused, "%s was refused, and is stored", b.texts[0])
			require.Greater(t, from, previous, "%s is out of order", b.texts[0])
			require.Contains(t, []uint64{0, from}, b.from, b.texts[0])
			require.Contains(t, []uint64{0, from}, b.ifTail, b.texts[0])
			require.Equal(t, b.texts, texts[from-1:][:len(b.texts)])
			for i, text := range b.texts {
				terms[int(from)-1+i] = b.term
				delete(lsnOf, text)
			}
			previous = from
			if b.acked {
				acked++
			}
		}
		require.NotZero(t, acked, a.name)
	}
	require.Empty(t, lsnOf, "parts of batches")
	require.True(t, slices.IsSorted(terms), "a fenced primary has appended")
}

// TestAppendStreamProperty: two rival primaries on one log and five plain producers on another break their streams
// and have batches refused, while the logs' writers are killed, paused and stopped.
func TestAppendStreamProperty(t *testing.T) {
	for seed := uint64(1); seed <= testenv.Scale[uint64](1, 2); seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) { runStreamActors(t, seed) })
		})
	}
}

func runStreamActors(t *testing.T, seed uint64) {
	far := testcluster.Link{Delay: 5 * time.Millisecond, Jitter: 20 * time.Millisecond}
	c := testcluster.New(t, 3, testcluster.WithSeed(seed), testcluster.WithLinks(testcluster.Link{Delay: time.Millisecond}, far))
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	var conns []*grpc.ClientConn
	for _, i := range c.All() {
		cc, err := rpc.Connect(c.Node(i).Addr(), c.Net.Host("app").Dial, rpc.Tries{PauseMin: time.Second, PauseMax: time.Second, Timeout: time.Second})
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, cc.Close()) })
		conns = append(conns, cc)
	}
	names := []string{"primaries", "shared"}
	configs := []wpd.LogConfig{{}, {Durability: wpd.DurabilityJournal}}
	for _, name := range names {
		_, err := c.Client().Create(ctx, name, configs[(seed+1)%2])
		require.NoError(t, err)
	}

	var terms atomic.Uint64
	actors := []*streamActor{
		{name: "rival1", log: "primaries", producer: "primary", terms: &terms, conditional: true, windowMax: 10},
		{name: "rival2", log: "primaries", producer: "primary", terms: &terms, conditional: true, windowMax: 10},
		{name: "narrow", log: "shared", producer: "narrow", windowMax: 10},
		{name: "wide", log: "shared", producer: "wide", windowMax: 100},
		{name: "refused", log: "shared", producer: "refused", conditional: true, windowMax: 10},
		{name: "anonymous", log: "shared", windowMax: 10},
		{name: "anonymous and refused", log: "shared", conditional: true, windowMax: 10},
	}
	var over atomic.Bool
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	for i, a := range actors {
		a.t = t
		a.rnd = rand.New(rand.NewPCG(seed, uint64(i)))
		a.conns = conns
		a.ends = map[string]int{}
		running.Go(func() { a.run(ctx, &over) })
	}
	for round := range 6 {
		time.Sleep(3 * time.Second)
		writer := c.Writer(names[round%2])
		takenOver := func() bool { return c.Writer(names[round%2]) != writer }
		switch round % 3 {
		case 0:
			c.Kill(writer)
			c.Await("a take-over", takenOver)
			c.Start(writer)
		case 1:
			c.Pause(writer)
			c.Await("a take-over", takenOver)
			c.Resume(writer)
		case 2:
			c.Stop(writer)
			c.Start(writer)
		}
	}
	over.Store(true)
	running.Wait()

	for i, group := range [][]*streamActor{actors[:2], actors[2:]} {
		log, err := c.Client().Log(ctx, names[i])
		require.NoError(t, err)
		checkHistory(t, textsOf(t, log), group...)
	}
	for _, a := range actors {
		t.Logf("%s: %d batches, streams ended with %v", a.name, len(a.all), a.ends)
	}
	require.NotZero(t, actors[0].ends["FENCED"]+actors[1].ends["FENCED"])
	require.NotZero(t, actors[4].ends["TAIL"])
	for _, a := range []*streamActor{actors[2], actors[3], actors[5]} {
		require.Zero(t, a.ends["FENCED"], "%s has fenced itself", a.name)
	}
}

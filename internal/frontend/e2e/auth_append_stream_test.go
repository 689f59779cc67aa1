package e2e

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
)

func (p *plain) openStream(ctx context.Context, open *logv1.StreamOpen) (_ logv1.EntryService_AppendStreamClient, resume string, _ error) {
	stream, err := p.entries.AppendStream(ctx)
	require.NoError(p.t, err)
	require.NoError(p.t, stream.Send(&logv1.AppendStreamRequest{Kind: &logv1.AppendStreamRequest_Open{Open: open}}))
	m, err := stream.Recv()
	return stream, m.GetOpened().GetResume(), rpc.FromStatus(err, true)
}

func appendOn(stream logv1.EntryService_AppendStreamClient, sequence uint64, bytes int) error {
	b := &logv1.StreamBatch{Sequence: sequence, Entries: []*logv1.Entry{{Data: make([]byte, bytes)}}}
	_ = stream.Send(&logv1.AppendStreamRequest{Kind: &logv1.AppendStreamRequest_Batch{Batch: b}}) // Recv has the error
	_, err := stream.Recv()
	return rpc.FromStatus(err, true)
}

func TestAppendStreamKeepsToItsToken(t *testing.T) {
	inPlain(t, func(t *testing.T, p *plain) {
		p.world.log("b")
		app := with(p.world.ctx, p.token("app", wpd.TokenConfig{AppendBytesPerSec: 100 << 10}, "append:a"))
		stream, resume, err := p.openStream(app, &logv1.StreamOpen{Log: "a", Producer: "p"})
		require.NoError(t, err)

		began := time.Now()
		for n := range uint64(10) {
			require.NoError(t, appendOn(stream, n+1, 100<<10))
		}
		require.Greater(t, time.Since(began), 5*time.Second, "the quota slows it down")

		other := with(p.world.ctx, p.token("other", wpd.TokenConfig{}, "append:b"))
		for _, name := range []string{"a", "b"} {
			_, _, err = p.openStream(other, &logv1.StreamOpen{Log: name, Producer: "p", Resume: resume})
			require.ErrorIs(t, err, api.ErrNotAllowed, "resume gives no permission")
		}

		require.NoError(t, p.Client().RevokeToken(p.world.ctx, "app"))
		_, err = stream.Recv()
		require.ErrorIs(t, rpc.FromStatus(err, true), api.ErrUnauthenticated)

		stream, _, err = p.openStream(p.ctx, &logv1.StreamOpen{Log: "a", Producer: "p", Resume: resume})
		require.NoError(t, err)
		require.NoError(t, appendOn(stream, 11, 1))
	})
}

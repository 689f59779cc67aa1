package transfers

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/internal/security/auth/secret"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/logservice/servicetest"
)

var orders = logservice.Transfer{Log: 7}

// library stands in for package wpd. Its downloads have the text "data".
type library struct {
	logservice.Transfers
	openErr error
	readErr func() error // may be nil
}

type reader struct {
	io.Reader
	fail func() error
}

func (r reader) Read(p []byte) (int, error) {
	if r.fail != nil {
		if err := r.fail(); err != nil {
			return 0, err
		}
	}
	return r.Reader.Read(p)
}

func (l *library) open() (io.ReadCloser, error) {
	if l.openErr != nil {
		return nil, l.openErr
	}
	return io.NopCloser(reader{strings.NewReader("data"), l.readErr}), nil
}

func (l *library) OpenValue(context.Context, logservice.Transfer, fragment.LSN) (logservice.Value, io.ReadCloser, error) {
	data, err := l.open()
	return logservice.Value{}, data, err
}

func (l *library) OpenSnapshot(context.Context, logservice.Transfer, fragment.LogID) (api.SnapshotInfo, io.ReadCloser, error) {
	data, err := l.open()
	return api.SnapshotInfo{}, data, err
}

func (*library) AppendValue(_ context.Context, _ logservice.Transfer, u logservice.ValueUpload) (logservice.Value, error) {
	n, err := io.Copy(io.Discard, u.Data)
	return logservice.Value{Bytes: n}, err
}

// newService returns the transfers of a node with the least memory.
func newService(l *library) *service {
	s := New(servicetest.Stub{}, servicetest.Stub{}, 1).(*service)
	s.library = l
	return s
}

func TestTransfersWaitForMemory(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newService(&library{})
		var open []io.Closer
		for {
			began := time.Now()
			_, data, err := s.OpenValue(t.Context(), orders, 1)
			if err != nil {
				require.ErrorAs(t, err, new(*api.BusyError))
				require.Equal(t, admitWait, time.Since(began))
				break
			}
			open = append(open, data)
			require.LessOrEqual(t, len(open)*bufferBytes, memoryMin)
		}
		require.NotEmpty(t, open)
		for _, data := range open {
			require.NoError(t, data.Close())
		}
		require.Zero(t, s.buffers.Used())
	})
}

func TestAFailedOpenFreesItsMemoryAndSpeaksToAClient(t *testing.T) {
	for cause, want := range map[error]error{
		wpd.ErrNoEntry:      api.ErrNotFound,
		wpd.ErrSnapshotGone: api.ErrUnavailable,
		api.ErrMoved:        api.ErrUnavailable,
		fmt.Errorf("%w: %w", api.ErrUncertain, api.ErrMoved): api.ErrUncertain,
	} {
		s := newService(&library{openErr: cause})
		_, _, err := s.OpenValue(t.Context(), orders, 1)
		require.ErrorIs(t, err, want)
		_, _, err = s.OpenSnapshot(t.Context(), orders, 0)
		require.ErrorIs(t, err, want)
		require.Zero(t, s.buffers.Used())
	}
}

func TestADownloadOutlastsATakeOverButNotAnOutage(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		download := func(outage time.Duration) (string, error) {
			end := time.Now().Add(outage)
			s := newService(&library{readErr: func() error {
				if time.Now().Before(end) {
					return api.ErrUnavailable
				}
				return nil
			}})
			_, data, err := s.OpenValue(t.Context(), orders, 1)
			require.NoError(t, err)
			defer data.Close()
			text, err := io.ReadAll(data)
			return string(text), err
		}
		text, err := download(outageWait - time.Second)
		require.NoError(t, err)
		require.Equal(t, "data", text)
		_, err = download(outageWait + time.Second)
		require.ErrorIs(t, err, api.ErrUnavailable)
	})
}

func TestADamagedSnapshotIsALossOfItsLog(t *testing.T) {
	cause := fmt.Errorf("snapshot 9 is damaged: %w", &api.DataLossError{Log: 9, From: 3, To: 4, Object: "chains/1/2", Err: io.ErrUnexpectedEOF})
	_, data, err := newService(&library{readErr: func() error { return cause }}).OpenSnapshot(t.Context(), orders, 9)
	require.NoError(t, err)
	defer data.Close()
	_, err = io.ReadAll(data)
	require.EqualError(t, err, cause.Error())
	var loss *api.DataLossError
	require.ErrorAs(t, err, &loss)
	require.Equal(t, orders.Log, loss.Log)
	require.Equal(t, "chains/1/2", loss.Object)
	require.Zero(t, loss.To, "the LSNs are those of the snapshot's own log")
}

// oneToken is metadata with the token wpd_app.
type oneToken struct{ expires time.Time }

func (m oneToken) Tokens() ([]auth.Token, bool) {
	return []auth.Token{{Token: api.Token{Name: "app", Allow: []string{"append:*"}, Expires: m.expires}, Hash: secret.Hash("wpd_app")}}, true
}
func (oneToken) LogName(fragment.LogID) (string, bool)        { return "orders", false }
func (oneToken) Confirm(context.Context) error                { return nil }
func (oneToken) Confirmed() time.Time                         { return time.Time{} }
func (oneToken) ClusterID() string                            { return "" }
func (oneToken) SnapshotLogs(fragment.LogID) ([]string, bool) { return nil, false }

func TestAnUploadFailsIfItsTokenExpiresBeforeItsEnd(t *testing.T) {
	root := filepath.Join(t.TempDir(), "root")
	require.NoError(t, os.WriteFile(root, []byte("0123456789abcdef"), 0o600))
	bubble.Test(t, func(t *testing.T) {
		a, err := auth.New(auth.Config{RootTokenFile: root, Logger: slog.New(slog.DiscardHandler)})
		require.NoError(t, err)
		defer a.Close()
		a.Attach(oneToken{expires: time.Now().Add(3500 * time.Millisecond)})
		call, err := a.Begin(t.Context(), "wpd.log.v1.LogService/Append", auth.Credentials{Authorization: "Bearer wpd_app"})
		require.NoError(t, err)

		s := newService(&library{})
		upload := func() (logservice.Value, error) { // takes a second for the data, and another for io.EOF
			slow := reader{strings.NewReader("data"), func() error {
				time.Sleep(time.Second)
				return nil
			}}
			return s.AppendValue(auth.With(t.Context(), call), orders, logservice.ValueUpload{Data: slow})
		}
		value, err := upload()
		require.NoError(t, err)
		require.EqualValues(t, 4, value.Bytes)
		_, err = upload()
		require.ErrorContains(t, err, "expired")
		require.Zero(t, s.buffers.Used())
	})
}

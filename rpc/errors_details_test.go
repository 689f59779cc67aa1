package rpc

import (
	"fmt"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/stretchr/testify/require"
	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/status"

	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
)

func TestStandardDetails(t *testing.T) {
	for name, w := range walked {
		details := status.Convert(Status(w.err)).Details()
		require.IsType(t, &logv1.Error{}, details[0], name)
		info := details[1].(*errdetails.ErrorInfo)
		require.Equal(t, w.reason.String(), "ERROR_REASON_"+info.GetReason(), name)
		require.Equal(t, "wpd", info.GetDomain())
	}

	details := status.Convert(Status(&api.TailError{Want: 3, Tail: 1<<64 - 1})).Details()
	require.Len(t, details, 2)
	require.Equal(t, map[string]string{"want": "3", "tail": "18446744073709551615"}, details[1].(*errdetails.ErrorInfo).GetMetadata())

	details = status.Convert(Status(&api.BusyError{What: "a \xff", RetryAfter: 1500 * time.Millisecond})).Details()
	require.Equal(t, map[string]string{"what": "a \uFFFD", "retry_micros": "1500000"}, details[1].(*errdetails.ErrorInfo).GetMetadata())
	require.Equal(t, 1500*time.Millisecond, details[2].(*errdetails.RetryInfo).GetRetryDelay().AsDuration())
}

func TestLongErrorKeepsBothEnds(t *testing.T) {
	for _, filler := range []string{"x", "é", "世", "%", "\n"} {
		s := Status(fmt.Errorf("start %s: %w", strings.Repeat(filler, 9000), api.ErrInvalid))
		for _, text := range []string{status.Convert(s).Message(), FromStatus(s, true).Error()} {
			require.True(t, utf8.ValidString(text))
			require.True(t, strings.HasPrefix(text, "start "), text)
			require.True(t, strings.HasSuffix(text, api.ErrInvalid.Error()), text)
			require.LessOrEqual(t, len(text), errorTextMax)
		}
	}
}

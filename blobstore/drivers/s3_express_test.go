package drivers_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"log/slog"
	"math"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/blobstore/doctor"
	"github.com/wpd-io/wpd/blobstore/drivers"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/security/certs"
	"github.com/wpd-io/wpd/segment/journal/bucketjournal"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/testcluster/fakes3"
)

// openExpress opens a bucket until the test ends. Without hedging, each request that the server sees is an attempt.
func openExpress(t *testing.T, url string, log io.Writer) *blobstore.Bucket {
	b, err := drivers.Open(t.Context(), url, blobstore.Options{HedgePercent: -1, Logger: slog.New(slog.NewTextHandler(log, nil))})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, b.Close()) })
	return b
}

// withoutProgress lists through a bucket, which drops the empty keys that signal progress. The suite expects none.
type withoutProgress struct {
	blobstore.Raw
	bucket *blobstore.Bucket
}

func (w withoutProgress) List(ctx context.Context, prefix, after string) iter.Seq2[string, error] {
	return w.bucket.List(ctx, prefix, after)
}

func TestExpressSuite(t *testing.T) {
	fakes3.SetExpressEnv(t)
	blobtest.Run(t, func(t *testing.T) blobstore.Raw {
		s := fakes3.StartExpress(t, fakes3.ExpressOptions{PageKeys: 100})
		t.Cleanup(func() { require.Empty(t, s.Refusals()) })
		member := bucketjournal.WithSortedListings(openExpress(t, s.URL(), io.Discard))
		return withoutProgress{member.Raw(), member}
	})
}

func TestExpressSettings(t *testing.T) {
	for name, c := range map[string]struct {
		params, variable, value string
		sessions                int
	}{
		"plain":            {sessions: 1},
		"prefix":           {params: "&prefix=a/b/", sessions: 1},
		"unsigned payload": {params: "&unsigned_payload=true", sessions: 1},
		"SDK's checksums":  {params: "&request_checksum_calculation=when_supported&response_checksum_validation=when_supported", sessions: 1},
		"KMS":              {params: "&ssetype=aws:kms&kmskeyid=ours", sessions: 1},
		"temporary keys":   {variable: "AWS_SESSION_TOKEN", value: "of a role", sessions: 1},
		"no sessions":      {variable: "AWS_S3_DISABLE_EXPRESS_SESSION_AUTH", value: "true"},
	} {
		t.Run(name, func(t *testing.T) {
			fakes3.SetExpressEnv(t)
			if c.variable != "" {
				t.Setenv(c.variable, c.value)
			}
			s := fakes3.StartExpress(t, fakes3.ExpressOptions{PageKeys: 3, PutLatency: time.Millisecond})
			b := openExpress(t, s.URL()+c.params, io.Discard)
			require.NoError(t, blobstore.CheckSafety(t.Context(), bucketjournal.WithSortedListings(b)))
			large := bytes.Repeat([]byte("large"), 60_000)
			require.NoError(t, b.Create(t.Context(), "k", large))
			require.NoError(t, b.Create(t.Context(), "k", large), "it is known for our own")
			require.ErrorIs(t, b.Create(t.Context(), "k", []byte("other")), fs.ErrExist)
			got, _, err := b.ReadRange(t.Context(), "k", 0, math.MaxInt64)
			require.NoError(t, err)
			require.Equal(t, large, got)
			how, err := b.KeepsDeleted(t.Context())
			require.NoError(t, err)
			require.Empty(t, how)
			require.Empty(t, s.Refusals())
			require.Equal(t, c.sessions, s.Sessions())
		})
	}
}

func TestExpressRefusesUnsortedUse(t *testing.T) {
	fakes3.SetExpressEnv(t)
	s := fakes3.StartExpress(t, fakes3.ExpressOptions{})
	b := openExpress(t, s.URL(), io.Discard)
	for _, view := range []*blobstore.Bucket{b, b.Background(), b.Through(func(raw blobstore.Raw) blobstore.Raw { return raw })} {
		err := blobstore.CheckSafety(t.Context(), view)
		require.ErrorIs(t, err, blobstore.ErrUnsorted)
		require.ErrorContains(t, err, "journal_buckets")
		var listing []error
		for _, err := range view.List(t.Context(), "", "") {
			listing = append(listing, err)
		}
		require.Equal(t, []error{err}, listing)
		_, err = doctor.Examine(t.Context(), view, doctor.Options{})
		require.ErrorIs(t, err, blobstore.ErrUnsorted)
	}
	require.Zero(t, s.Sessions(), "nothing was sent, so no verdict was recorded")
}

// expressPut is how long a PUT takes in fake time. It is long, so that a few requests fill a session's life.
const expressPut = 2 * time.Second

// expressRig is a directory bucket in fake time.
type expressRig struct {
	*fakes3.Express
	t      *testing.T
	bucket *blobstore.Bucket
	log    strings.Builder
}

func newExpressRig(t *testing.T) *expressRig {
	x := &expressRig{Express: fakes3.NewExpress(fakes3.ExpressOptions{PutLatency: expressPut}), t: t}
	x.bucket = openExpress(t, x.URL(), &x.log)
	drivers.ServeForTest(x.bucket, x.Express)
	return x
}

func testExpress(t *testing.T, test func(t *testing.T, x *expressRig)) {
	fakes3.SetExpressEnv(t)
	bubble.Test(t, func(t *testing.T) { test(t, newExpressRig(t)) })
}

// put makes one attempt of a create, under a context that ends with it.
func (x *expressRig) put() error {
	ctx, cancel := context.WithCancel(x.t.Context())
	defer cancel()
	return x.bucket.Raw().Create(ctx, rand.Text(), [][]byte{[]byte("slot")})
}

// stream creates objects for a time. None may fail, or wait for anything but its PUT.
func (x *expressRig) stream(d time.Duration) {
	x.t.Helper()
	for end := time.Now().Add(d); time.Now().Before(end); {
		start := time.Now()
		require.NoError(x.t, x.put())
		require.Equal(x.t, expressPut, time.Since(start))
	}
}

// delaySessions makes CreateSession take a time, and returns how many of those are running.
func (x *expressRig) delaySessions(d time.Duration) *atomic.Int32 {
	running := new(atomic.Int32)
	x.Intercept(func(_ http.ResponseWriter, r *http.Request) bool {
		if !fakes3.IsCreateSession(r) {
			return false
		}
		running.Add(1)
		defer running.Add(-1)
		return retry.Sleep(r.Context(), d) != nil
	})
	return running
}

// answer has the next n requests that match answered with a status and an error code. It returns how many did match.
func (x *expressRig) answer(n int32, match func(*http.Request) bool, status int, code string) *atomic.Int32 {
	matched := new(atomic.Int32)
	x.Intercept(func(w http.ResponseWriter, r *http.Request) bool {
		if !match(r) || matched.Add(1) > n {
			return false
		}
		w.WriteHeader(status)
		fmt.Fprintf(w, "<Error><Code>%s</Code></Error>", code)
		return true
	})
	return matched
}

func isPut(r *http.Request) bool { return r.Method == http.MethodPut }

func TestExpressRenewsUnderShortRequests(t *testing.T) {
	testExpress(t, func(t *testing.T, x *expressRig) {
		require.NoError(t, x.put())
		x.delaySessions(3 * expressPut)
		x.stream(11 * time.Minute)
		require.Equal(t, 5, x.Sessions(), "one for each half of a session's life")
		require.Empty(t, x.Refusals())
	})
}

func TestExpressRetriesFailedRenewal(t *testing.T) {
	testExpress(t, func(t *testing.T, x *expressRig) {
		require.NoError(t, x.put())
		asked := x.answer(10, fakes3.IsCreateSession, http.StatusInternalServerError, "InternalError")
		x.stream(fakes3.ExpressSessionLife + 10*time.Second)
		require.EqualValues(t, 11, asked.Load())
		require.Empty(t, x.Refusals())
		require.NoError(t, x.bucket.Close())
		require.Equal(t, 1, strings.Count(x.log.String(), "cannot renew the credentials"))
	})
}

func TestExpressReplacesEndedSession(t *testing.T) {
	testExpress(t, func(t *testing.T, x *expressRig) {
		require.NoError(t, x.put())
		x.EndSessions()
		require.NoError(t, x.put())
		require.Len(t, x.Refusals(), 1)
		require.Equal(t, 2, x.Sessions())

		time.Sleep(time.Hour)
		require.Equal(t, 2, x.Sessions(), "an idle bucket makes no requests")
		require.NoError(t, x.put())
		require.Len(t, x.Refusals(), 1, "an expired session is not used")
	})
}

func TestExpressFollowsReplacedKeys(t *testing.T) {
	fakes3.SetExpressEnv(t)
	file := filepath.Join(t.TempDir(), "credentials")
	write := func(id string) {
		profile := fmt.Sprintf("[default]\naws_access_key_id = %s\naws_secret_access_key = %s\n", id, fakes3.ExpressSecret)
		require.NoError(t, os.WriteFile(file, []byte(profile), 0o600))
	}
	write(fakes3.ExpressAccessKey)
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", file)
	t.Setenv("AWS_ACCESS_KEY_ID", "")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "")
	bubble.Test(t, func(t *testing.T) {
		x := newExpressRig(t)
		require.NoError(t, x.put())
		write("SECOND")
		time.Sleep(certs.ReloadEvery)
		x.stream(fakes3.ExpressSessionLife + time.Minute) // the new key is not valid yet
		refused := len(x.Refusals())
		require.Positive(t, refused)
		x.SetAccessKey("SECOND")
		x.stream(fakes3.ExpressSessionLife + time.Minute)
		require.Len(t, x.Refusals(), refused)
	})
}

func TestExpressCloseEndsRenewal(t *testing.T) {
	testExpress(t, func(t *testing.T, x *expressRig) {
		require.NoError(t, x.put())
		running := x.delaySessions(time.Hour)
		time.Sleep(fakes3.ExpressSessionLife / 2)
		x.stream(expressPut)
		require.EqualValues(t, 1, running.Load())
		start := time.Now()
		require.NoError(t, x.bucket.Close())
		require.Zero(t, time.Since(start))
		require.Zero(t, running.Load())
		require.Empty(t, x.log.String())

		x.Intercept(nil)
		time.Sleep(fakes3.ExpressSessionLife)
		require.ErrorContains(t, x.put(), "closed")
		require.Equal(t, 1, x.Sessions())
	})
}

func TestExpressWithoutSession(t *testing.T) {
	for _, c := range []struct {
		status     int
		code, want string
	}{
		{http.StatusForbidden, "AccessDenied", "s3express:CreateSession: permission denied"},
		{http.StatusNotFound, "NoSuchBucket", "the bucket does not exist"},
		{http.StatusNotFound, "NoSuchKey", "s3express:CreateSession"},
		{http.StatusOK, "", "CreateSession"},
	} {
		testExpress(t, func(t *testing.T, x *expressRig) {
			x.answer(math.MaxInt32, fakes3.IsCreateSession, c.status, c.code)
			start := time.Now()
			_, _, err := x.bucket.ReadRange(t.Context(), "k", 0, 1)
			require.ErrorContains(t, err, c.want)
			require.NotErrorIs(t, err, fs.ErrNotExist)
			require.Less(t, time.Since(start), 5*time.Second)
		})
	}
}

func TestExpressInactiveBucket(t *testing.T) {
	testExpress(t, func(t *testing.T, x *expressRig) {
		x.SetInactive(true)
		var throttled *blobstore.ThrottledError
		require.ErrorAs(t, x.put(), &throttled)
		const inactiveFor = 3 * time.Minute
		time.AfterFunc(inactiveFor, func() { x.SetInactive(false) })
		start := time.Now()
		require.NoError(t, x.bucket.Create(t.Context(), "k", []byte("slot")))
		require.WithinRange(t, time.Now(), start.Add(inactiveFor), start.Add(inactiveFor+20*time.Second))
	})
}

func TestExpressAnswersToCreates(t *testing.T) {
	testExpress(t, func(t *testing.T, x *expressRig) {
		for status, code := range map[int]string{
			http.StatusConflict: "ConditionalRequestConflict", http.StatusBadRequest: "InvalidRequest", http.StatusOK: "InternalError",
		} {
			puts := x.answer(1, isPut, status, code)
			require.NoError(t, x.bucket.Create(t.Context(), code, []byte("slot")))
			require.EqualValues(t, 2, puts.Load(), code)
			require.Contains(t, x.Keys(), code)
		}
		x.answer(2, isPut, http.StatusBadRequest, "InvalidRequest") // also with the session that replaces the first
		require.NoError(t, x.bucket.Create(t.Context(), "k", []byte("slot")))
		require.Empty(t, x.Refusals(), "no create has Content-MD5")
	})
}

func TestExpressConditionIsTestedAgain(t *testing.T) {
	testExpress(t, func(t *testing.T, x *expressRig) {
		member := bucketjournal.WithSortedListings(x.bucket)
		require.NoError(t, member.Probe(t.Context()))
		createLater := func(key string) error {
			time.Sleep(2 * time.Minute)
			return member.Create(t.Context(), key, []byte("slot"))
		}
		require.NoError(t, createLater("a"))
		time.Sleep(30 * time.Second)
		require.Equal(t, []string{"a"}, x.Keys(), "the test has removed its object")
		x.Intercept(func(w http.ResponseWriter, r *http.Request) bool {
			if !isPut(r) || !strings.HasSuffix(r.URL.Path, "-condition") {
				return false
			}
			w.Header().Set("ETag", `"replaced"`)
			w.Header().Set("Content-Length", "0")
			return true
		})
		require.NoError(t, createLater("b"))
		var broken *blobstore.ProbeError
		require.ErrorAs(t, createLater("c"), &broken)
		require.Empty(t, x.Refusals())
	})
}

package doctorcmd

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/drivers"
	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/testcluster/fakes3"
	"github.com/wpd-io/wpd/testcluster/stores"
)

func TestMain(m *testing.M) {
	os.Exit(clitest.MainWith(m, func() []*cobra.Command {
		return []*cobra.Command{NewCommand(), NewProofNodeCommand()}
	}))
}

const (
	bucketName = "confidential"
	userPrefix = "tenant/"
)

// store is an S3 on the loopback, whose bucket has an object of the user's.
type store struct {
	*fakes3.Server
	url      string
	addr     string
	requests atomic.Int64
	outside  atomic.Int64 // requests that concern more than a proof's prefix
}

// flaw answers a request in place of the store, or returns false.
type flaw func(s *store, w http.ResponseWriter, r *http.Request) bool

func newStore(t *testing.T, f flaw) *store {
	s := &store{Server: fakes3.New()}
	s.direct(http.MethodPut, "/"+bucketName+"/"+userPrefix+"cluster.json")
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s.requests.Add(1)
		if !strings.Contains(r.URL.Path+r.URL.Query().Get("prefix"), userPrefix+"scratch/proof-") {
			s.outside.Add(1)
		}
		if f == nil || !f(s, w, r) {
			s.ServeHTTP(w, r)
		}
	}))
	t.Cleanup(server.Close)
	s.addr = server.Listener.Addr().String()
	s.url = fakes3.URL(s.addr, bucketName) + "&prefix=" + userPrefix
	return s
}

func (s *store) direct(method, target string) string {
	w := httptest.NewRecorder()
	s.ServeHTTP(w, httptest.NewRequest(method, target, nil))
	return w.Body.String()
}

func (s *store) requireAsBefore(t *testing.T) {
	t.Helper()
	keys := regexp.MustCompile(`<Key>.*?</Key>`).FindAllString(s.direct(http.MethodGet, "/"+bucketName+"?list-type=2"), -1)
	require.Equal(t, []string{"<Key>" + userPrefix + "cluster.json</Key>"}, keys)
	require.Zero(t, s.outside.Load())
}

func (s *store) requireAnonymous(t *testing.T, report string) {
	t.Helper()
	for _, secret := range []string{bucketName, userPrefix, s.addr, os.Getenv("AWS_SECRET_ACCESS_KEY")} {
		require.NotContains(t, report, secret)
	}
}

// TestProof runs its parts in parallel, because they mostly wait. Such tests cannot set variables themselves.
func TestProof(t *testing.T) {
	fakes3.Setenv(t)
	t.Setenv("AWS_SECRET_ACCESS_KEY", fakes3.ExpressSecret)
	t.Run("passes", testPasses)
	t.Run("with journal buckets", testWithJournalBuckets)
	t.Run("with a journal bucket that loses an object", testJournalBucketLosesAnObject)
	t.Run("fails on unsafe stores", testFailsOnUnsafeStores)
	t.Run("stops at its limits", testStopsAtItsLimits)
	t.Run("cleans up when interrupted", testCleansUpWhenInterrupted)
	t.Run("lists deleted objects", testListsDeletedObjects)
	t.Run("without a permission", testWithoutAPermission)
}

func testPasses(t *testing.T) {
	t.Parallel()
	s := newStore(t, nil)
	code, stdout, stderr := clitest.Run("doctor", "--bucket", s.url, "--prove", "1s", "-o", "json")
	require.Zero(t, code, "%s%s", stdout, stderr)
	require.Regexp(t, `^This injects faults for 1s, .* below tenant/scratch/proof-\w+/, .*\nIt stops at [\d,]+ requests. They cost at most \$0\.\d\d `, stderr)
	s.requireAsBefore(t)
	s.requireAnonymous(t, stdout)

	var report proofReport
	require.NoError(t, json.Unmarshal([]byte(stdout), &report))
	require.Equal(t, proofPassed, report.Verdict)
	require.LessOrEqual(t, int(s.requests.Load()), report.Store.Requests.Total(), "every process's requests are counted")
	require.Positive(t, *report.Dollars)
	for _, r := range []*proofResult{report.Store, report.Model} {
		require.Equal(t, proofPassed, r.Verdict)
		require.Positive(t, r.Acknowledged)
		for _, name := range []string{"kill", "overlapping start", "backup", "garbage collection"} {
			require.Equal(t, 1, r.Faults["stateless node"][name], name)
		}
		require.Equal(t, 1, r.Faults["cluster"]["kill"])
		require.Positive(t, r.Times["cluster: append"].Count)
	}
}

func testWithJournalBuckets(t *testing.T) {
	t.Parallel()
	var slots atomic.Int64
	s := newStore(t, nil)
	member := newStore(t, func(_ *store, _ http.ResponseWriter, r *http.Request) bool {
		if r.Method == http.MethodPut && strings.Contains(r.URL.Path, "/slots/") {
			slots.Add(1)
		}
		return false
	})
	dir := t.TempDir()
	express := fakes3.StartExpress(t, fakes3.ExpressOptions{PageKeys: 30})
	express.SetAccessKey(os.Getenv("AWS_ACCESS_KEY_ID"))
	members := strings.Join([]string{member.url, dir, express.URL()}, ",")
	code, stdout, stderr := clitest.Run("doctor", "--bucket", s.url, "--journal-buckets", members, "--prove", "1s", "-o", "json")
	require.Zero(t, code, "%s%s", stdout, stderr)
	require.Regexp(t, `In the journal bucket s3://.* below tenant/scratch/proof-\w+/, .* for at most \$0`, stderr)
	s.requireAsBefore(t)
	member.requireAsBefore(t)
	member.requireAnonymous(t, stdout)
	left, err := filepath.Glob(filepath.Join(dir, "scratch", "*"))
	require.NoError(t, err)
	require.Empty(t, left)
	require.Empty(t, express.Keys())

	var report proofReport
	require.NoError(t, json.Unmarshal([]byte(stdout), &report))
	require.Positive(t, slots.Load())
	require.LessOrEqual(t, int(member.requests.Load()), report.Store.JournalRequests[0].Total(), "every process's requests are counted")
	require.Positive(t, report.Model.Times["journal bucket 2: create"].Count)
	require.Positive(t, report.Store.Times["journal bucket 3: create"].Count)
	require.Equal(t, 1, report.Store.Faults["stateless node"]["kill"])
}

func testJournalBucketLosesAnObject(t *testing.T) {
	t.Parallel()
	s := newStore(t, nil)
	member := newStore(t, func(s *store, w http.ResponseWriter, r *http.Request) bool {
		if r.Method != http.MethodPut || !strings.Contains(r.URL.Path, "/slots/") {
			return false
		}
		s.ServeHTTP(w, r)
		s.direct(http.MethodDelete, r.URL.Path)
		return true
	})
	code, stdout, stderr := clitest.Run("doctor", "--bucket", s.url, "--journal-buckets", member.url, "--prove", "1m")
	require.Equal(t, exit.DataLoss, code, "%s%s", stdout, stderr)
	require.Regexp(t, `(?m)^verdict +FAILED at ".+": journal-1: .* slots/`, stdout)
	s.requireAsBefore(t)
	member.requireAsBefore(t)
}

func TestProofOnEmulators(t *testing.T) {
	stores.Each(t, func(t *testing.T, s *stores.Server) {
		url := s.URL(t)
		code, stdout, stderr := clitest.Run("doctor", "--bucket", url, "--prove", "1s")
		require.Zero(t, code, "%s%s", stdout, stderr)
		t.Log(stdout)
		b, err := drivers.Open(t.Context(), url, blobstore.Options{})
		require.NoError(t, err)
		for key, err := range b.List(t.Context(), "", "") {
			t.Errorf("left %s, %v", key, err)
		}
		require.NoError(t, b.Close())
	})
}

func testFailsOnUnsafeStores(t *testing.T) {
	t.Parallel()
	lastEntry := regexp.MustCompile(`(?s)^(.*)<Contents>.*?</Contents>`)
	for name, c := range map[string]struct {
		// chance reports whether a request is one that the store can get wrong.
		chance func(*store, *http.Request) bool
		every  int64
		wrong  func(*store, http.ResponseWriter, *http.Request)
		saw    string
	}{
		"ignores a condition now and then": {
			chance: func(s *store, r *http.Request) bool {
				_, there := s.Object(bucketName, strings.TrimPrefix(r.URL.Path, "/"+bucketName+"/"))
				return r.Method == http.MethodPut && there
			},
			every: 25,
			wrong: func(s *store, w http.ResponseWriter, r *http.Request) {
				r.Header.Del("If-None-Match")
				s.ServeHTTP(w, r)
			},
			saw: "the store accepted two different creates of ",
		},
		"loses an object": {
			chance: func(_ *store, r *http.Request) bool {
				return r.Method == http.MethodPut && strings.Contains(r.URL.Path, "/chains/")
			},
			every: 40,
			wrong: func(s *store, w http.ResponseWriter, r *http.Request) {
				s.ServeHTTP(w, r)
				s.direct(http.MethodDelete, r.URL.Path)
			},
			saw: `(has lost|lacked|two different creates of) \w+/chains/`,
		},
		"returns other bytes": {
			chance: func(s *store, r *http.Request) bool {
				_, there := s.Object(bucketName, strings.TrimPrefix(r.URL.Path, "/"+bucketName+"/"))
				return r.Method == http.MethodGet && there && strings.Contains(r.URL.Path, "/canary/")
			},
			every: 5,
			wrong: func(s *store, w http.ResponseWriter, r *http.Request) {
				w.Header().Set("ETag", `"x"`)
				http.ServeContent(w, r, "", time.Time{}, strings.NewReader(strings.ToUpper(s.direct(r.Method, r.URL.Path))))
			},
			saw: "has returned other bytes",
		},
		"lists without the last key": {
			chance: func(_ *store, r *http.Request) bool { return r.URL.Query().Has("list-type") },
			every:  25,
			wrong: func(s *store, w http.ResponseWriter, r *http.Request) {
				_, _ = w.Write([]byte(lastEntry.ReplaceAllString(s.direct(r.Method, r.URL.String()), "$1"))) // the client may be gone
			},
			saw: "a listing lacked ",
		},
	} {
		t.Run(name, func(t *testing.T) {
			var chances atomic.Int64
			s := newStore(t, func(s *store, w http.ResponseWriter, r *http.Request) bool {
				if !c.chance(s, r) || chances.Add(1)%c.every != 0 {
					return false
				}
				c.wrong(s, w, r)
				return true
			})
			code, stdout, stderr := clitest.Run("doctor", "--bucket", s.url, "--prove", "5m")
			require.Equal(t, exit.DataLoss, code, "%s%s", stdout, stderr)
			require.GreaterOrEqual(t, chances.Load(), c.every)
			require.Regexp(t, `(?m)^verdict +FAILED at ".+": .*`+c.saw, stdout)
			require.Regexp(t, `(?m)^removed +everything`, stdout)
			require.Contains(t, stderr, "try: use another store")
			s.requireAnonymous(t, stdout)
			s.requireAsBefore(t)
		})
	}
}

func testStopsAtItsLimits(t *testing.T) {
	t.Parallel()
	s := newStore(t, nil)
	limits := proofRequests{Create: 80, Read: 800, List: 200, Delete: 200}
	result, _ := runProof(t.Context(), proofOptions{Bucket: s.url, Prefix: newProofPrefix(), Duration: time.Hour, Limits: limits})
	require.Equal(t, proofUnclear, result.Verdict)
	require.Contains(t, result.Why, "limit of requests")
	require.Equal(t, limits.Create, result.Requests.Create)
	require.LessOrEqual(t, int(s.requests.Load()), result.Requests.Total())
	s.requireAsBefore(t)
}

func testCleansUpWhenInterrupted(t *testing.T) {
	t.Parallel()
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	s := newStore(t, func(_ *store, _ http.ResponseWriter, r *http.Request) bool {
		if r.Method == http.MethodPut && strings.Contains(r.URL.Path, "/backup/chains/") {
			interrupt()
		}
		return false
	})
	result, model := runProof(ctx, proofOptions{Bucket: s.url, Prefix: newProofPrefix(), Duration: time.Minute, Limits: proofLimits(time.Minute)})
	require.Equal(t, "stateless node: backup", result.Step)
	require.Equal(t, "interrupted", result.Why)
	require.Nil(t, model)
	s.requireAsBefore(t)
}

func testListsDeletedObjects(t *testing.T) {
	t.Parallel()
	var listings atomic.Int64
	s := newStore(t, func(_ *store, w http.ResponseWriter, r *http.Request) bool {
		prefix := r.URL.Query().Get("prefix")
		if !regexp.MustCompile(`/proof-\w+/$`).MatchString(prefix) {
			return false
		}
		listings.Add(1)
		fmt.Fprintf(w, "<ListBucketResult><Contents><Key>%sdeleted</Key></Contents></ListBucketResult>", prefix)
		return true
	})
	limits := proofRequests{Create: 8, Read: 800, List: 200, Delete: 200}
	o := proofOptions{Bucket: s.url, Prefix: newProofPrefix(), Duration: time.Hour, Limits: limits}
	result, _ := runProof(t.Context(), o)
	require.Equal(t, "the store still lists objects that it has deleted", result.Why)
	require.NotEmpty(t, result.Left)
	_, advice := exit.Classify(newProofReport(o, nil, result, nil, 0).Err())
	require.Contains(t, advice, "list that prefix later")
	require.EqualValues(t, 1+3, listings.Load(), "one at the start, and a few at the end")
}

// A store's own words can name the bucket and the account.
func testWithoutAPermission(t *testing.T) {
	t.Parallel()
	for method, removed := range map[string]string{http.MethodPut: "everything", http.MethodDelete: "perhaps not everything: delete what is left below scratch/proof-"} {
		t.Run(method, func(t *testing.T) {
			var created sync.Map
			s := newStore(t, func(_ *store, w http.ResponseWriter, r *http.Request) bool {
				if r.Method == http.MethodPut {
					created.Store(r.URL.Path, true)
				}
				if r.Method != method {
					return false
				}
				http.Error(w, "<Error><Code>AccessDenied</Code><Message>arn:aws:s3:::"+bucketName+"</Message></Error>", http.StatusForbidden)
				return true
			})
			code, stdout, stderr := clitest.Run("doctor", "--bucket", s.url, "--prove", "1m")
			require.Equal(t, exit.Unavailable, code, "%s%s", stdout, stderr)
			require.Contains(t, stdout, "status 403 AccessDenied")
			require.Regexp(t, `(?m)^verdict +unclear, ended at "reach the store"`, stdout)
			require.Regexp(t, `(?m)^removed +`+removed, stdout)
			require.Contains(t, stderr, "AccessDenied")
			s.requireAnonymous(t, stdout)
			for path := range created.Range {
				require.Regexp(t, "/first$", path, "it writes no more than one object")
			}
		})
	}
}

func TestProofUsage(t *testing.T) {
	for args, want := range map[string]string{
		"--bucket mem:// --prove 1m":         "several processes",
		"--bucket mem:// --prove 0":          "want 1s to 1h",
		"--bucket mem:// --prove 2h":         "want 1s to 1h",
		"--bucket mem:// --prove 1m --quick": "--quick is for the test of the store alone",
		"--bucket nonsense://x --prove 1m":   "unknown scheme",
	} {
		code, stdout, stderr := clitest.Run(append([]string{"doctor"}, strings.Fields(args)...)...)
		require.Equal(t, exit.Usage, code, "%s: %s", args, stderr)
		require.Contains(t, stderr, want)
		require.Empty(t, stdout)
	}
}

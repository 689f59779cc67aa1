package clitest

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/testcluster/fakes3"
	"github.com/wpd-io/wpd/testcluster/tamper"
)

// S3 is a bucket of [fakes3] behind a proxy, for tests in which a process must meet a store that hangs or refuses.
type S3 struct{ proxy *tamper.Proxy }

// NewS3 starts an empty bucket on loopback, until the test ends.
func NewS3(t *testing.T) *S3 {
	store := httptest.NewServer(fakes3.New())
	t.Cleanup(store.Close)
	proxy, err := tamper.Start(store.Listener.Addr().String(), nil)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, proxy.Close()) })
	return &S3{proxy: proxy}
}

// BucketURL returns the value for --bucket. More parameters can follow after "&".
func (s *S3) BucketURL() string { return fakes3.URL(s.proxy.Addr(), "wpd") }

// Env returns the credentials of a child process. The test's own process gets them from [fakes3.Setenv].
func (*S3) Env() []string {
	return []string{"AWS_ACCESS_KEY_ID=x", "AWS_SECRET_ACCESS_KEY=hunter2", "AWS_EC2_METADATA_DISABLED=true"}
}

// Refuse denies access to all requests from now on.
func (s *S3) Refuse() { s.proxy.Add(tamper.Fault{Do: tamper.Refuse, Status: http.StatusForbidden}) }

// Hang holds back the creates below a prefix. They land when the rule is released, even if their process has ended.
func (s *S3) Hang(prefix string) *tamper.Rule {
	return s.proxy.Add(tamper.Fault{Do: tamper.Late, Kind: tamper.Create, Key: "/wpd/" + prefix})
}

// WaitHanging waits until a rule of [S3.Hang] holds a create.
func WaitHanging(t *testing.T, rule *tamper.Rule) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	require.NoError(t, rule.Wait(ctx, 1), "no create hangs")
}

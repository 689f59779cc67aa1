package fakes3_test

import (
	"crypto/sha256"
	"encoding/xml"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/testcluster/fakes3"
)

// client calls a handler directly, with requests that are signed for a directory bucket. The plain store ignores that.
type client struct {
	t       *testing.T
	handler http.Handler
	keys    aws.Credentials
	session string // the token, if the keys are those of a session
}

func newClient(t *testing.T, handler http.Handler) *client {
	return &client{t: t, handler: handler, keys: aws.Credentials{AccessKeyID: fakes3.ExpressAccessKey, SecretAccessKey: fakes3.ExpressSecret}}
}

// request takes what follows the bucket in the URL, and headers as "name: value".
func (c *client) request(method, target, body string, headers ...string) *http.Request {
	r := httptest.NewRequest(method, "http://127.0.0.1:1/"+fakes3.ExpressBucket+target, strings.NewReader(body))
	r.Header.Set("X-Amz-Content-Sha256", fmt.Sprintf("%x", sha256.Sum256([]byte(body))))
	if c.session != "" {
		r.Header.Set("X-Amz-S3session-Token", c.session)
	}
	for _, header := range headers {
		name, value, _ := strings.Cut(header, ": ")
		r.Header.Set(name, value)
	}
	hash := r.Header.Get("X-Amz-Content-Sha256")
	require.NoError(c.t, v4.NewSigner().SignHTTP(c.t.Context(), c.keys, r, hash, "s3express", "us-east-1", time.Now()))
	return r
}

func (c *client) send(r *http.Request) *httptest.ResponseRecorder {
	answer := httptest.NewRecorder()
	c.handler.ServeHTTP(answer, r)
	return answer
}

// do returns the status, followed by the error's code or by the body.
func (c *client) do(method, target, body string, headers ...string) string {
	return c.describe(c.send(c.request(method, target, body, headers...)))
}

func (c *client) describe(answer *httptest.ResponseRecorder) string {
	text := answer.Body.String()
	if answer.Code >= http.StatusBadRequest {
		var failure struct{ Code string }
		require.NoError(c.t, xml.Unmarshal([]byte(text), &failure), text)
		text = failure.Code
	}
	return strings.TrimSpace(fmt.Sprint(answer.Code, " ", text))
}

func (c *client) get(target string, into any) {
	answer := c.send(c.request(http.MethodGet, target, ""))
	require.Equal(c.t, http.StatusOK, answer.Code, answer.Body.String())
	require.NoError(c.t, xml.Unmarshal(answer.Body.Bytes(), into))
}

func (c *client) beginSession() {
	var created struct {
		AccessKey string `xml:"Credentials>AccessKeyId"`
		Secret    string `xml:"Credentials>SecretAccessKey"`
		Token     string `xml:"Credentials>SessionToken"`
	}
	c.get("?session", &created)
	c.keys = aws.Credentials{AccessKeyID: created.AccessKey, SecretAccessKey: created.Secret}
	c.session = created.Token
}

// page returns the keys of one page of a listing, and the token of the next.
func (c *client) page(prefix, token string) (keys []string, next string) {
	var page struct {
		XMLName     xml.Name `xml:"ListBucketResult"`
		IsTruncated bool
		Next        string   `xml:"NextContinuationToken"`
		Keys        []string `xml:"Contents>Key"`
	}
	c.get("?"+url.Values{"list-type": {"2"}, "prefix": {prefix}, "continuation-token": {token}}.Encode(), &page)
	require.Equal(c.t, page.IsTruncated, page.Next != "")
	return page.Keys, page.Next
}

// forEachKind runs a test on an empty bucket, plain and as a directory bucket with a session.
func forEachKind(t *testing.T, test func(t *testing.T, c *client, express bool)) {
	t.Run("plain", func(t *testing.T) { test(t, newClient(t, fakes3.New()), false) })
	t.Run("express", func(t *testing.T) {
		c := newClient(t, fakes3.NewExpress(fakes3.ExpressOptions{}))
		c.beginSession()
		test(t, c, true)
	})
}

const (
	digits   = "123456789"
	ifAbsent = "If-None-Match: *"
	// The checksums of digits.
	crc32  = "X-Amz-Checksum-Crc32: y/Q5Jg=="
	crc32c = "X-Amz-Checksum-Crc32c: 4waSgw=="
)

// Each case begins with the objects "k", which holds digits, and "empty".
func TestRequests(t *testing.T) {
	const missing = "404 NoSuchKey"
	for name, x := range map[string]struct {
		call, body, header string
		want               string
		express            string // the answer of a directory bucket, if it differs
		then               string // the answer to a GET of the same key
	}{
		"read":                   {call: "GET /k", want: "200 " + digits},
		"read of nothing":        {call: "GET /new", want: missing},
		"head":                   {call: "HEAD /k", want: "200"},
		"range":                  {call: "GET /k", header: "Range: bytes=2-4", want: "206 345"},
		"range beyond the end":   {call: "GET /k", header: "Range: bytes=7-99", want: "206 89"},
		"range after the end":    {call: "GET /k", header: "Range: bytes=9-99", want: "416 InvalidRange"},
		"range of an empty one":  {call: "GET /empty", header: "Range: bytes=0-99", want: "416 InvalidRange", then: "200"},
		"create":                 {call: "PUT /new", body: "a", header: ifAbsent, want: "200", then: "200 a"},
		"second create":          {call: "PUT /k", body: "a", header: ifAbsent, want: "412 PreconditionFailed", then: "200 " + digits},
		"overwrite":              {call: "PUT /k", body: "a", want: "200", then: "200 a"},
		"CRC32":                  {call: "PUT /new", body: digits, header: crc32, want: "200", then: "200 " + digits},
		"CRC32C":                 {call: "PUT /new", body: digits, header: crc32c, want: "200", then: "200 " + digits},
		"wrong CRC32":            {call: "PUT /new", body: "a", header: crc32, want: "400 BadDigest", then: missing},
		"wrong CRC32C":           {call: "PUT /new", body: "a", header: crc32c, want: "400 BadDigest", then: missing},
		"wrong hash":             {call: "PUT /new", body: "a", header: "X-Amz-Content-Sha256: 00", want: "200", express: "400 XAmzContentSHA256Mismatch"},
		"MD5":                    {call: "PUT /new", body: "a", header: "Content-Md5: DMF1ucDxtqgxw5niaXcmYQ==", want: "200", express: "501 NotImplemented"},
		"chunks":                 {call: "PUT /new", header: "Content-Encoding: aws-chunked", want: "501 NotImplemented", then: missing},
		"copy":                   {call: "PUT /new", header: "X-Amz-Copy-Source: b/k", want: "501 NotImplemented", then: missing},
		"delete":                 {call: "DELETE /k", want: "204", then: missing},
		"delete of nothing":      {call: "DELETE /new", want: "204"},
		"version":                {call: "GET /k?versionId=1", want: "200 " + digits, express: "501 NotImplemented"},
		"setting of the bucket":  {call: "GET ?versioning", want: "501 NotImplemented"},
		"another kind of upload": {call: "POST /new?uploads", want: "405 MethodNotAllowed", express: "501 NotImplemented"},
	} {
		t.Run(name, func(t *testing.T) {
			forEachKind(t, func(t *testing.T, c *client, express bool) {
				require.Equal(t, "200", c.do(http.MethodPut, "/k", digits))
				require.Equal(t, "200", c.do(http.MethodPut, "/empty", ""))
				want := x.want
				if express && x.express != "" {
					want = x.express
				}
				method, target, _ := strings.Cut(x.call, " ")
				var headers []string
				if x.header != "" {
					headers = append(headers, x.header)
				}
				require.Equal(t, want, c.do(method, target, x.body, headers...))
				if x.then != "" {
					require.Equal(t, x.then, c.do(http.MethodGet, target, ""))
				}
			})
		})
	}
}

func TestCreateHasAReceipt(t *testing.T) {
	forEachKind(t, func(t *testing.T, c *client, _ bool) {
		receipt := c.send(c.request(http.MethodPut, "/k", digits, crc32c)).Header()
		require.NotEmpty(t, receipt.Get("ETag"))
		require.Equal(t, "0", receipt.Get("Content-Length"))
		require.Equal(t, "4waSgw==", receipt.Get("X-Amz-Checksum-Crc32c"))
		require.NotContains(t, receipt, "X-Amz-Checksum-Crc32")
	})
}

func TestTornUploadStoresNothing(t *testing.T) {
	forEachKind(t, func(t *testing.T, c *client, _ bool) {
		r := c.request(http.MethodPut, "/k", digits)
		r.Body = io.NopCloser(io.MultiReader(strings.NewReader("1234"), iotest.ErrReader(io.ErrUnexpectedEOF)))
		require.GreaterOrEqual(t, c.send(r).Code, http.StatusBadRequest)
		require.Equal(t, "404 NoSuchKey", c.do(http.MethodGet, "/k", ""))
	})
}

func TestListings(t *testing.T) {
	forEachKind(t, func(t *testing.T, c *client, express bool) {
		require.Equal(t, "200", c.do(http.MethodPut, "/other", ""))
		var all []string
		for i := range 1002 {
			all = append(all, fmt.Sprintf("p/%04d", i))
			require.Equal(t, "200", c.do(http.MethodPut, "/"+all[i], ""))
		}

		first, token := c.page("p/", "")
		require.Len(t, first, 1000)
		require.Equal(t, !express, slices.IsSorted(first))
		rest := slices.DeleteFunc(all, func(key string) bool { return slices.Contains(first, key) })
		require.Len(t, rest, 2)
		require.Equal(t, "204", c.do(http.MethodDelete, "/"+rest[0], ""))
		second, token := c.page("p/", token)
		require.Equal(t, rest[1:], second)
		require.Empty(t, token)

		afterKey := c.do(http.MethodGet, "?list-type=2&start-after=p/9", "")
		partOfName := c.do(http.MethodGet, "?list-type=2&prefix=oth", "")
		if express {
			require.Equal(t, "501 NotImplemented", afterKey)
			require.Equal(t, "400 InvalidRequest", partOfName)
			return
		}
		require.Regexp(t, "^200 ", afterKey)
		require.NotContains(t, afterKey, "<Key>")
		require.Contains(t, partOfName, "<Key>other</Key>")
	})
}

func TestExpressRefusesAndRecords(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := fakes3.NewExpress(fakes3.ExpressOptions{})
		c := newClient(t, s)
		c.keys.SecretAccessKey = "wrong"
		require.Equal(t, "403 SignatureDoesNotMatch", c.do(http.MethodPut, "/unsigned", ""))

		c = newClient(t, s)
		c.beginSession()
		require.Equal(t, "200", c.do(http.MethodPut, "/k", ""))
		require.Equal(t, "412 PreconditionFailed", c.do(http.MethodPut, "/k", "", ifAbsent))
		require.Equal(t, "400 BadDigest", c.do(http.MethodPut, "/damaged", "a", crc32c))
		time.Sleep(fakes3.ExpressSessionLife)
		require.Equal(t, "403 AccessDenied", c.do(http.MethodPut, "/late", ""))

		require.Equal(t, []string{"k"}, s.Keys())
		require.Regexp(t, `^.*SignatureDoesNotMatch.*\n.*BadDigest.*\n.*the session has ended$`, strings.Join(s.Refusals(), "\n"))
	})
}

func TestExpressCreatesConflict(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newClient(t, fakes3.NewExpress(fakes3.ExpressOptions{PutLatency: time.Second}))
		r := c.request(http.MethodPut, "/k", "first", ifAbsent)
		first := make(chan *httptest.ResponseRecorder, 1)
		go func() { first <- c.send(r) }()
		synctest.Wait()
		require.Equal(t, "409 ConditionalRequestConflict", c.do(http.MethodPut, "/k", "second", ifAbsent))
		require.Equal(t, "404 NoSuchKey", c.do(http.MethodGet, "/k", ""))
		require.Equal(t, "200", c.describe(<-first))
		require.Equal(t, "200 first", c.do(http.MethodGet, "/k", ""))
	})
}

package e2e

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
)

// cutOff sends a request whose body ends early, and returns the status. The client still reads.
func (a *linesAPI) cutOff(request, head, body string) int {
	conn, err := net.Dial("tcp", a.HTTPAddr().String())
	require.NoError(a.t, err)
	defer conn.Close()
	_, err = fmt.Fprintf(conn, "%s HTTP/1.1\r\nHost: localhost\r\n%s\r\n\r\n%s", request, head, body)
	require.NoError(a.t, err)
	require.NoError(a.t, conn.(*net.TCPConn).CloseWrite())
	response, err := http.ReadResponse(bufio.NewReader(conn), nil)
	require.NoError(a.t, err)
	require.NoError(a.t, response.Body.Close())
	return response.StatusCode
}

var largeText = strings.Repeat("0123456789abcdef", 1300<<6)

func TestSnapshotRoutes(t *testing.T) {
	a := newLinesAPI(t, node.Config{})
	a.says(404, "GET", "snapshot/a", "", "has no snapshot")
	_, h := a.want(200, "POST", "entries/a", numbered(1, 2))
	a.want(200, "POST", "entries/a", numbered(3, 4))
	saved, _ := a.want(200, "PUT", "snapshot/a?trim&metadata=term+7%FF&before="+h.Get("Stream-Next-Offset"), largeText)
	require.Equal(t, "3", values(t, saved, "next_lsn"))
	a.want(410, "GET", "entries/a?from=2", "")

	text, h := a.want(200, "GET", "snapshot/a", "")
	require.True(t, text == largeText)
	require.Equal(t, "3", h.Get("Snapshot-Next-Lsn"))
	require.Equal(t, "term%207%FF", h.Get("Snapshot-Metadata"))
	id := h.Get("Snapshot-Id")
	require.Equal(t, values(t, saved, "id"), id)

	// The pin keeps that snapshot and the entries after it.
	a.want(200, "PUT", "snapshot/a?trim&keep=1&through=4&bytes=0&life="+h.Get("Log-Life"), "")
	text, _ = a.want(200, "GET", "entries/a?from="+h.Get("Stream-Next-Offset"), "")
	require.Equal(t, "3 4", values(t, text, "lsn"))
	text, _ = a.want(200, "GET", "snapshots/a", "")
	require.Equal(t, "3 5", values(t, text, "next_lsn"))
	text, _ = a.want(200, "GET", "snapshot/a", "")
	require.Empty(t, text)
	_, h = a.want(200, "HEAD", "snapshot/a?id="+id, "")
	require.Equal(t, fmt.Sprint(len(largeText)), h.Get("Content-Length"))
	a.want(204, "DELETE", "snapshot/a?id="+id, "")
	a.want(404, "GET", "snapshot/a?id="+id, "")
	a.says(400, "DELETE", "snapshot/a", "", "id is missing")

	before, _ := a.want(200, "GET", "snapshots/a", "")
	for query, says := range map[string]string{
		"": "one of before and through", "before=5&through=4": "one of", "before=0": "from 1 on", "before=9": "9",
		"before=5&bytes=2": "has 1 bytes", "before=5&bytes=0": "more than", "before=5&trim=maybe": "true or false",
	} {
		a.says(400, "PUT", "snapshot/a?"+query, "x", says)
	}
	a.says(400, "PUT", "snapshot/a?before=5", "", "bytes=0")
	a.want(400, "PUT", "snapshot/a?before=5", "x", "If-Match", "*")
	a.want(409, "PUT", "snapshot/a?before=4", "x")
	a.want(410, "PUT", "snapshot/a?before=5&life=abc", "x")
	a.want(422, "PUT", "snapshot/a?before=5&keep=9", "x")
	const chunked = "Transfer-Encoding: chunked"
	require.Equal(t, 400, a.cutOff("PUT /v1/snapshot/a?before=5", "Content-Length: 10", "12345"))
	require.Equal(t, 400, a.cutOff("PUT /v1/snapshot/a?before=5", chunked, "5\r\n12345\r\n"))
	require.Equal(t, 400, a.cutOff("PUT /v1/snapshot/a?before=5&bytes=6", chunked, "5\r\n12345\r\n0\r\n\r\n"))
	require.Equal(t, 400, a.cutOff("PUT /v1/snapshot/a?before=5", chunked, "0\r\n\r\n"))
	after, _ := a.want(200, "GET", "snapshots/a", "")
	require.Equal(t, before, after)
}

func TestSnapshotWithTrimKeepsTwo(t *testing.T) {
	a := newLinesAPI(t, node.Config{})
	a.want(200, "POST", "entries/a", numbered(1, 3))
	for _, through := range []string{"1", "2", "3"} {
		a.want(200, "PUT", "snapshot/a?trim&through="+through, "state")
	}
	text, _ := a.want(200, "GET", "snapshots/a", "")
	require.Equal(t, "3 4", values(t, text, "next_lsn"))
}

func TestValueRoutes(t *testing.T) {
	a := newLinesAPI(t, node.Config{})
	text, h := a.want(200, "POST", "value/a", "small")
	require.JSONEq(t, `{"lsn":1,"first_lsn":1,"value_bytes":5}`, text)
	a.want(412, "POST", "value/a", largeText[:1<<20+1], "If-Match", "-1")
	producer := []string{"Producer-Id", "p", "Producer-Epoch", "0", "Producer-Seq", "0", "If-Match", h.Get("ETag")}
	text, h = a.want(200, "POST", "value/a", largeText, producer...)
	require.JSONEq(t, fmt.Sprintf(`{"lsn":8,"first_lsn":2,"value_bytes":%d}`, len(largeText)), text)
	a.want(204, "POST", "value/a", largeText[:1<<20+1], producer...)
	a.want(200, "POST", "entries/a", numbered(9, 9), "If-Match", h.Get("ETag"))

	require.Equal(t, 400, a.cutOff("POST /v1/value/a", "Content-Length: 10", "12345"))
	require.Equal(t, 400, a.cutOff("POST /v1/value/a", "Content-Length: 9999999", largeText))
	require.Equal(t, 413, a.cutOff("POST /v1/value/a", "Content-Length: 2147483649", ""))
	for query, want := range map[string]string{"": "1 8 9", "&limit=2": "1 8", "&from=-2": "8 9", "&from=4": "8 9"} {
		text, _ = a.want(200, "GET", "entries/a?large_values"+query, "")
		require.Equal(t, want, values(t, text, "lsn"), query)
	}
	text, h = a.want(200, "GET", "entries/a?large_values&from=8&limit=1", "")
	require.Contains(t, text, fmt.Sprintf(`Z","value_bytes":%d}`, len(largeText)))
	require.Empty(t, h.Get("Stream-Next-Offset"))
	a.want(400, "POST", "entries/a", text)

	text, _ = a.want(200, "GET", "value/a?lsn=8&life="+h.Get("Log-Life"), "")
	require.True(t, text == largeText)
	a.says(200, "GET", "value/a?lsn=1", "", "small")
	a.want(404, "GET", "value/a?lsn=3", "")
	a.want(400, "GET", "value/a?lsn=99", "")
	a.want(410, "GET", "value/a?lsn=8&life=abc", "")

	a.want(201, "PUT", "stream/typed", "", "Content-Type", "application/json")
	a.says(400, "POST", "value/typed", "text", "not valid JSON")
	a.says(200, "POST", "value/typed", "[1]", `"lsn":1`)
}

func TestReadsGetNoPartOfALargeValue(t *testing.T) {
	a := newLinesAPI(t, node.Config{})
	fail := func() { // this is what a failed append leaves, at a known time
		for index := range 4 {
			a.want(200, "POST", "entries/a", fmt.Sprintf(`{"headers":{"wpd.chunk":"id=%032x index=%d"},"data":"chunk"}`, 1, index))
		}
	}
	add := func(data string) (lsn, offset string) {
		text, h := a.want(200, "POST", "value/a", data)
		return values(t, text, "lsn"), h.Get(nextOffset)
	}
	fail()
	first, afterFirst := add("first")
	long, _ := add(largeText[:300<<10]) // the headers are sent after it
	fail()
	third, _ := add("third")
	fourth, afterFourth := add("fourth")

	a.holds("a", "first"+largeText[:300<<10]+"thirdfourth")
	text, _ := a.want(200, "GET", "entries/a", "")
	all := []string{first, long, third, fourth}
	require.Equal(t, all, strings.Fields(values(t, text, "lsn")))
	text, h := a.want(200, "GET", "entries/a?limit=1", "")
	require.Equal(t, first, values(t, text, "lsn"))
	require.Equal(t, afterFirst, h.Get(nextOffset))
	var paged []string
	for from := "earliest"; from != afterFourth; from = h.Get(nextOffset) {
		text, h = a.want(200, "GET", "entries/a?limit=3&from="+from, "")
		paged = append(paged, strings.Fields(values(t, text, "lsn"))...)
	}
	require.Equal(t, all, paged)
	text, _ = a.want(200, "GET", "entries/a?from=-2", "")
	require.Equal(t, third+" "+fourth, values(t, text, "lsn"))
	text, _ = a.want(200, "GET", "entries/a?from=-3", "") // the chunks of the failed append do not count
	require.Equal(t, all[1:], strings.Fields(values(t, text, "lsn")))

	value, afterValue := add(largeText)
	add("last")
	for _, path := range []string{"entries/a?from=", "stream/a?offset=", "stream/a?live=long-poll&offset=", "stream/a?live=sse&offset="} {
		text, _ = a.want(400, "GET", path+afterFourth, "")
		require.Contains(t, text, "LSN "+value+" is a large value", path)
		require.Contains(t, text, "continues at offset "+afterValue, path)
	}
	text, h = a.want(200, "GET", "stream/a", "")
	require.True(t, strings.HasSuffix(text, "fourth"))
	require.Empty(t, h.Get("Stream-Up-To-Date"))
	a.says(400, "GET", "stream/a?offset="+h.Get(nextOffset), "", "is a large value")
	body, err := io.ReadAll(a.open(200, "GET", "entries/a?from="+fourth, "").Body)
	require.Error(t, err, "the connection is broken off")
	require.Contains(t, string(body), `"status":400,"next_lsn":`+value)
	a.says(200, "GET", "stream/a?offset="+afterValue, "", "last")
}

func TestTransfersOfAPrimary(t *testing.T) {
	a := newLinesAPI(t, node.Config{})
	_, h := a.want(204, "POST", "writer/a?term=1", "")
	old := []string{"Wpd-Writer", h.Get("Wpd-Writer")}
	a.want(200, "POST", "value/a", largeText, old...)
	a.want(200, "PUT", "snapshot/a?through=0", "old", old...)
	a.want(409, "POST", "value/a", "x")

	a.want(204, "POST", "writer/a?term=2", "")
	for path, method := range map[string]string{"value/a": "POST", "snapshot/a?through=7&trim": "PUT"} {
		_, h = a.want(409, method, path, "late", old...)
		require.Equal(t, "true", h.Get("Wpd-Fenced"), path)
		a.want(410, method, path, "late", "Wpd-Writer", "1_abc")
	}
	a.says(200, "GET", "snapshot/a", "", "old")
	text, _ := a.want(200, "GET", "entries/a?large_values", "")
	require.Equal(t, "7", values(t, text, "lsn"))
}

func TestDamagedValueIsBrokenOff(t *testing.T) {
	a := newLinesAPI(t, node.Config{})
	id := strings.Repeat("ab", 16)
	chunk := func(index int) string {
		return fmt.Sprintf(`{"headers":{"wpd.chunk":"id=%s index=%d"},"data":"%s"}`+"\n", id, index, largeText[:100_000])
	}
	final := fmt.Sprintf(`{"headers":{"wpd.value":"id=%s first=1 chunks=2 bytes=200000 crc32c=00000000"},"data":""}`, id)
	a.want(200, "POST", "entries/a", chunk(0)+chunk(1)+final)
	v, err := a.log.OpenValue(t.Context(), 3)
	require.NoError(t, err)
	_, err = io.Copy(io.Discard, v)
	require.ErrorAs(t, err, new(*wpd.DataLossError))
	require.NoError(t, v.Close())

	_, err = io.ReadAll(a.open(200, "GET", "value/a?lsn=3", "").Body)
	require.Error(t, err)
}

func TestTransfersCannotBeResumed(t *testing.T) {
	a := newLinesAPI(t, node.Config{})
	a.want(200, "POST", "value/a", "whole")
	a.want(200, "PUT", "snapshot/a?through=0", "whole")
	for _, request := range []string{"PUT snapshot/a?through=1&trim", "POST value/a", "POST stream/a", "POST entries/a", "PUT stream/b"} {
		method, path, _ := strings.Cut(request, " ")
		text, _ := a.want(400, method, path, `{"data":"x"}`, "Content-Range", "bytes 3-14/15")
		require.Contains(t, text, "Content-Range")
		a.want(415, method, path, `{"data":"x"}`, "Content-Encoding", "gzip")
	}
	a.holds("a", "whole")
	for _, path := range []string{"snapshot/a", "value/a?lsn=1"} {
		a.want(400, "GET", path, "", "Range", "bytes=3-")
		text, _ := a.want(200, "GET", path, "", "Range", "bytes=0-")
		require.Equal(t, "whole", text)
	}
}

func TestDamagedSnapshotNamesItsRemedy(t *testing.T) {
	dir := t.TempDir()
	config := node.Config{Bucket: "file://" + dir, Stateless: true, Listen: "127.0.0.1:0", HTTPListen: "127.0.0.1:0"}
	config.HTTPAPI.Enabled = true
	n, err := node.Open(t.Context(), config)
	require.NoError(t, err)
	log, err := n.Client().Create(t.Context(), "a", wpd.LogConfig{})
	require.NoError(t, err)
	const state = "the state of the program"
	saved, err := log.SaveSnapshot(t.Context(), wpd.Before(1), strings.NewReader(state), wpd.SnapshotOptions{})
	require.NoError(t, err)
	require.NoError(t, n.Close())
	damaged := 0
	require.NoError(t, filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		data, err := os.ReadFile(path)
		at := bytes.Index(data, []byte(state))
		if err != nil || at < 0 {
			return err
		}
		data[at]++
		damaged++
		return errors.Join(os.Remove(path), os.WriteFile(path, data, 0o600))
	}))
	require.Positive(t, damaged)

	n, err = node.Open(t.Context(), config)
	require.NoError(t, err)
	defer func() { require.NoError(t, n.Close()) }()
	remedy := fmt.Sprintf("wpd log snapshot delete a %d", saved.ID)
	a := &linesAPI{Node: n, t: t, client: &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}}
	a.says(424, "GET", "snapshot/a", "", remedy)

	cc, err := grpc.NewClient(n.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	require.NoError(t, err)
	defer func() { require.NoError(t, cc.Close()) }()
	stream, err := logv1.NewTransferServiceClient(cc).ReadSnapshot(t.Context(), &logv1.ReadSnapshotRequest{LogId: uint64(log.ID())})
	for err == nil {
		_, err = stream.Recv()
	}
	require.ErrorContains(t, err, remedy)
	var loss *wpd.DataLossError
	require.ErrorAs(t, rpc.FromStatus(err, true), &loss)
	require.Equal(t, log.ID(), loss.Log)
	require.Zero(t, loss.To)
}

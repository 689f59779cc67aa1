package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/wpd-io/wpd/node"
)

// demo runs three servers on a temporary bucket, and prints what it asks them and what they answer.
func demo(ctx context.Context, out io.Writer) error {
	slog.SetDefault(slog.New(slog.DiscardHandler)) // also silences Pebble
	dir, err := os.MkdirTemp("", "pebblekv")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir) //nolint:errcheck // it is temporary
	if err := os.Mkdir(filepath.Join(dir, "bucket"), 0o750); err != nil {
		return err
	}
	ctx, stop := context.WithTimeout(ctx, time.Minute)
	defer stop()
	d := &demonstration{ctx: ctx, out: out, dir: dir}

	a := d.start("a", false, "Server a starts as the primary. It saves a snapshot after every two writes, and trims the log.")
	d.call(a, "PUT /kv/color", "red", 200)
	d.call(a, "PUT /kv/size?if-absent", "small", 200)
	d.call(a, "PUT /kv/color?if=red", "green", 200)
	d.call(a, "PUT /kv/color?if=red", "blue", 412)
	d.call(a, "DELETE /kv/size", "", 200)

	b := d.start("b", true, "Server b starts as a replica on an empty disk. It restores the snapshot, and follows the bucket.")
	lsn := d.call(a, "PUT /kv/shape", "round", 200)
	d.call(b, "GET /kv/shape?lsn="+lsn, "", 200)

	d.say("Server b is promoted while a still runs.")
	d.call(b, "POST /promote", "", 202)
	d.call(b, "PUT /kv/shape?if=round", "square", 200)
	d.await(a, node.ErrSuperseded)

	c := d.start("c", false, "Server c starts as the primary on an empty disk, and has everything.")
	d.call(c, "GET /kv/color", "", 200)
	d.call(c, "GET /kv/shape", "", 200)
	d.call(c, "GET /kv/size", "", 404)
	d.await(b, node.ErrSuperseded)

	stop()
	for _, s := range []*demoServer{a, b, c} {
		d.await(s, nil)
	}
	return d.err
}

// demonstration keeps the first error of its steps, and skips the requests after that.
type demonstration struct {
	ctx context.Context
	out io.Writer
	dir string
	err error
}

type demoServer struct {
	name, url string
	ended     chan error // closed after its one value
}

func (d *demonstration) say(text string) {
	if d.err == nil {
		fmt.Fprintf(d.out, "\n%s\n", text)
	}
}

func (d *demonstration) start(name string, replica bool, text string) *demoServer {
	d.say(text)
	s := &demoServer{name: name, ended: make(chan error, 1)}
	var listener net.Listener
	if d.err == nil {
		listener, d.err = net.Listen("tcp", "127.0.0.1:0")
	}
	if d.err != nil {
		close(s.ended)
		return s
	}
	s.url = "http://" + listener.Addr().String()
	c := config{bucket: "file://" + filepath.Join(d.dir, "bucket"), dir: filepath.Join(d.dir, name), replica: replica, snapshotEvery: 2}
	go func() {
		defer close(s.ended)
		s.ended <- serve(d.ctx, c, listener)
	}()
	return s
}

// call repeats a request while the server refuses it with 503, as a client would.
func (d *demonstration) call(s *demoServer, request, body string, want int) (answer string) {
	method, path, _ := strings.Cut(request, " ")
	for d.err == nil {
		var status int
		status, answer, d.err = send(d.ctx, http.DefaultClient, method, s.url+path, body)
		if status == http.StatusServiceUnavailable {
			time.Sleep(10 * time.Millisecond)
			continue
		}
		fmt.Fprintf(d.out, "  %s: %-32s -> %d %s\n", s.name, request+" "+body, status, answer)
		if d.err == nil && status != want {
			d.err = fmt.Errorf("%s: the status is %d; want %d", request, status, want)
		}
		break
	}
	return answer
}

// await waits until a server has ended.
func (d *demonstration) await(s *demoServer, want error) {
	err := <-s.ended
	if !errors.Is(err, want) {
		d.err = errors.Join(d.err, fmt.Errorf("server %s has ended with %v; want %v", s.name, err, want))
	} else if err != nil {
		fmt.Fprintf(d.out, "  %s exits: %v\n", s.name, want)
	}
}

func send(ctx context.Context, client *http.Client, method, url, body string) (status int, answer string, _ error) {
	request, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	if err != nil {
		return 0, "", err
	}
	response, err := client.Do(request)
	if err != nil {
		return 0, "", err
	}
	defer response.Body.Close()
	data, err := io.ReadAll(response.Body)
	return response.StatusCode, strings.TrimSuffix(string(data), "\n"), err
}

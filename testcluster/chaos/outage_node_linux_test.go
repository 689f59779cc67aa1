package chaos

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/drivers"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/stores"
	"github.com/wpd-io/wpd/testcluster/tamper"
)

const (
	// outageSome entries are acknowledged before a store is out, and as many after.
	outageSome = 200
	// outageWait is how long anything may take that must happen.
	outageWait = 4 * time.Minute
	// adaptsWithin is how many answers a node may need to learn how many requests a store takes.
	// It begins with its whole window, and lowers its limit only once for each round of requests.
	adaptsWithin = 12
	// refusedEarlyMax is how many requests the store may refuse in that time. Rounds that begin
	// at 12 requests and shrink by 30 % add up to 40, and the limit also grows between them.
	refusedEarlyMax = 48
)

// outage is a store that is to be out for a while, and the node that works on it.
type outage struct {
	name   string
	on     stores.Kind
	fault  tamper.Fault // Do "": none
	line   tamper.Line
	away   bool // the bucket is
	goesOn bool // appends are acknowledged meanwhile
	unread bool // so is what is to be read; the node has no cache
	flood  int  // clients that send as much as they can, 90 MiB each; for three the node has default settings
	flags  []string

	server *stores.Server
	proxy  *tamper.Proxy
	rule   *tamper.Rule // of the fault, once it has begun
	bucket string       // as the test sees it
	node   *process
	cgroup *cgroup

	clients []*wpd.Client
	callers callers
	ledger  *testcluster.Ledger
	ctx     context.Context // of the loads
	stop    context.CancelFunc
	loads   sync.WaitGroup
	mu      sync.Mutex // guards failed
	failed  error      // a load

	before, during int           // entries acknowledged
	count          tamper.Count  // of the fault
	reached        int           // requests that the server answered meanwhile
	back           time.Duration // until more was acknowledged
	peak           int64         // bytes
}

// open starts the node.
func (o *outage) open(t *testing.T, server *stores.Server, binary string) {
	var err error
	o.server, o.bucket = server, server.URL(t)
	o.proxy, err = tamper.Start(server.Addr(), nil)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, o.proxy.Close()) })
	o.cgroup = newCgroup(t)
	seen := strings.ReplaceAll(o.bucket, server.Addr(), o.proxy.Addr())
	args := []string{"serve", "--bucket", seen, "--data-dir", filepath.Join(t.TempDir(), "node"), "--log-level", "warn"}
	if o.flood < 3 {
		args = append(args, "--fragment-size", "1MiB", "--buffer", "24MiB")
	}
	args = append(args, o.flags...)
	args = append(args, "--listen", "127.0.0.1:0", "--http-listen", "127.0.0.1:0")
	cmd := exec.Command("/bin/sh", o.cgroup.command(binary, args...)...)
	cmd.Env = append(environ(), server.EnvVia(o.proxy.Addr())...)
	o.node = newProcess(cmd, credentials{})
	require.NoError(t, cmd.Start())
	go o.node.wait()
	t.Cleanup(o.node.kill)
}

// warm starts the loads, and waits until they work.
func (o *outage) warm() error {
	select {
	case <-o.node.ready:
	case <-o.node.ended:
		return fmt.Errorf("it ended: %s", o.node.said())
	case <-time.After(outageWait):
		return fmt.Errorf("not ready after %v", outageWait)
	}
	if err := o.cgroup.holds(o.node.cmd.Process.Pid); err != nil {
		return err
	}
	o.ctx, o.stop = context.WithCancel(context.Background())
	o.ledger = testcluster.NewLedger(1, nil)
	if err := o.load(testcluster.Load{Anonymous: 1, Named: 1, Follow: true, Pause: 50 * time.Millisecond}); err != nil {
		return err
	}
	if err := o.callers.open(o.ctx, o.node.grpc); err != nil {
		return err
	}
	return o.acked(outageSome)
}

// load starts a load, with a client of its own, which has up to 90 MiB on its way.
func (o *outage) load(l testcluster.Load) error {
	client, err := wpd.Dial(o.ctx, o.node.grpc)
	if err != nil {
		return err
	}
	l.Ledger, l.Logs, l.Life = o.ledger, []string{"a", "b"}, len(o.clients)
	if l.InFlight = 1 << 14; l.Flood {
		l.BytesMax = 64 << 10
	}
	o.clients = append(o.clients, client)
	o.loads.Go(func() {
		if err := l.Run(o.ctx, client); err != nil {
			o.mu.Lock()
			defer o.mu.Unlock()
			o.failed = err
		}
	})
	return nil
}

// acked waits until so many more entries are acknowledged.
func (o *outage) acked(more int) error {
	count := func() int { return o.ledger.Entries(testcluster.Acknowledged) }
	return o.await("entries are acknowledged", count, count()+more)
}

// await waits until count reaches want. It gives up if a load fails.
func (o *outage) await(what string, count func() int, want int) error {
	late := time.Now().Add(outageWait)
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for count() < want {
		o.mu.Lock()
		err := o.failed
		o.mu.Unlock()
		if err != nil {
			return err
		}
		if time.Now().After(late) {
			return fmt.Errorf("%d %s after %v, want %d", count(), what, outageWait, want)
		}
		<-tick.C
	}
	return nil
}

// endure has the store out and back, and ends the loads without waiting for other
// outages: a flood into a store that works fills the machine within minutes.
func (o *outage) endure() error {
	defer o.stop()
	if err := o.suffer(); err != nil {
		return err
	}
	return o.resume()
}

// suffer has the store out, and looks at what callers get.
func (o *outage) suffer() error {
	for range o.flood {
		if err := o.load(testcluster.Load{Anonymous: 1, Flood: true, Pause: time.Millisecond}); err != nil {
			return err
		}
	}
	if err := o.acked(outageSome); err != nil {
		return err
	}
	o.before, o.reached = o.ledger.Entries(testcluster.Acknowledged), o.proxy.Reached()
	over := time.NewTimer(*outageLasts)
	defer over.Stop()
	end, err := o.strike()
	if err != nil {
		return err
	}
	var refusedEarly int
	if o.fault.Above > 0 {
		if refusedEarly, err = o.refusedWhileAdapting(); err != nil {
			return err
		}
	}
	if !o.goesOn {
		if err := o.silence(); err != nil {
			return err
		}
	}
	silent := o.ledger.Entries(testcluster.Acknowledged)
	if err := o.callers.ask(!o.unread, !o.goesOn, o.flood == 0); err != nil {
		return fmt.Errorf("%w (the fault: %+v)", err, o.proxy.Counts())
	}
	<-over.C
	now := o.ledger.Entries(testcluster.Acknowledged)
	if (now > silent) != o.goesOn {
		return fmt.Errorf("%d entries were acknowledged while the store was out", now-silent)
	}
	o.during = now - o.before
	o.reached = o.proxy.Reached() - o.reached
	if err := end(); err != nil {
		return err
	}
	if refused, answered := o.count.Hits-refusedEarly, o.reached-adaptsWithin; o.fault.Above > 0 && refused > answered {
		return fmt.Errorf("the node has not adapted: after its first %d answers the store refused %d requests, and answered %d", adaptsWithin, refused, answered)
	}
	return nil
}

// refusedWhileAdapting waits until the store has answered adaptsWithin requests since the fault
// began, and returns how many it has refused in that time. More than refusedEarlyMax are an error.
func (o *outage) refusedWhileAdapting() (int, error) {
	if err := o.await("requests are answered", o.proxy.Reached, o.reached+adaptsWithin); err != nil {
		return 0, err
	}
	refused := o.rule.Count().Hits
	if refused > refusedEarlyMax {
		return 0, fmt.Errorf("the node adapts too slowly: the store refused %d requests during its first %d answers, want at most %d", refused, adaptsWithin, refusedEarlyMax)
	}
	return refused, nil
}

// silence waits until nothing has been acknowledged for a second: all that the store had
// taken before is told.
func (o *outage) silence() error {
	late := time.Now().Add(outageWait)
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for before := -1; ; {
		now := o.ledger.Entries(testcluster.Acknowledged)
		switch {
		case now == before:
			return nil
		case time.Now().After(late):
			return fmt.Errorf("entries are still acknowledged %v after the store is out", outageWait)
		}
		before = now
		<-tick.C
	}
}

// strike begins the outage, and returns what ends it.
func (o *outage) strike() (end func() error, err error) {
	back := func() error { return nil }
	if o.away {
		ctx, cancel := context.WithTimeout(o.ctx, outageWait)
		defer cancel()
		if err := o.proxy.Between(ctx, func() (err error) {
			back, err = o.server.TakeAway(o.bucket)
			return err
		}); err != nil {
			return nil, err
		}
	}
	o.proxy.SetLine(o.line)
	if o.fault.Do != "" {
		o.rule = o.proxy.Add(o.fault)
	}
	return func() error {
		o.proxy.SetLine(tamper.Line{})
		if o.rule != nil {
			o.rule.Remove() // what hangs goes on hanging, as what a network has lost does
			if o.count = o.rule.Count(); o.count.Hits == 0 {
				return fmt.Errorf("the fault had no effect")
			}
		}
		return back()
	}, nil
}

// resume waits until the node has gone on by itself, and ends the loads.
func (o *outage) resume() error {
	began := time.Now()
	if err := o.acked(1); err != nil {
		return err
	}
	o.back = time.Since(began)
	if err := o.acked(outageSome); err != nil {
		return err
	}
	o.stop()
	o.loads.Wait()
	if err := o.measure(); err != nil {
		return err
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.failed
}

// audit reads everything back, through the node and from the bucket alone, and holds
// it against what was tried and told.
func (o *outage) audit() error {
	ctx, cancel := context.WithTimeout(context.Background(), outageWait)
	defer cancel()
	expect := testcluster.Expect{AcknowledgedMin: 2 * outageSome}
	var through []testcluster.Contents
	for _, name := range o.ledger.Logs() {
		log, err := o.clients[0].Log(ctx, name)
		if err != nil {
			return err
		}
		c, err := testcluster.ReadBack(ctx, log, name, o.ledger)
		if err != nil {
			return err
		}
		through = append(through, c)
	}
	if err := testcluster.Check(o.ledger, through, expect).Err(); err != nil {
		return err
	}
	if err := o.end(); err != nil {
		return err
	}
	bucket, err := drivers.Open(ctx, o.bucket, blobstore.Options{})
	if err != nil {
		return err
	}
	defer bucket.Close() //nolint:errcheck // it was only read
	return testcluster.CheckBucket(ctx, bucket, o.ledger.Logs(), o.ledger, expect)
}

// end looks at what the node has needed, and stops it in good order.
func (o *outage) end() error {
	o.callers.close()
	for _, c := range o.clients {
		_ = c.Close() // all that it did is in the ledger
	}
	if err := o.measure(); err != nil {
		return err
	}
	if err := o.node.cmd.Process.Signal(syscall.SIGTERM); err != nil {
		return err
	}
	select {
	case <-o.node.ended:
	case <-time.After(outageWait):
		return fmt.Errorf("it does not stop")
	}
	if code := o.node.cmd.ProcessState.ExitCode(); code != 0 {
		return fmt.Errorf("exit code %d", code)
	}
	return nil
}

// measure holds what the node has used so far against the limit.
func (o *outage) measure() (err error) {
	if o.peak, err = o.cgroup.peak(o.node.cmd.Process.Pid); err == nil && o.peak > memoryLimit {
		err = fmt.Errorf("the node has needed %d MiB of memory", o.peak>>20)
	}
	return err
}

func (o *outage) report() string {
	said := ""
	if !o.goesOn {
		said = "; " + o.callers.told()
	}
	return fmt.Sprintf("%s, on %s: %d entries acknowledged before, %d during, %d in all; %d requests were struck, %d answered by the server; went on after %v; at most %d MiB (%s)%s",
		o.name, o.on, o.before, o.during, o.ledger.Entries(testcluster.Acknowledged), o.count.Hits, o.reached,
		o.back.Round(time.Millisecond), o.peak>>20, o.cgroup, said)
}

package servecmd

import (
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/release"
	"github.com/wpd-io/wpd/internal/cli/config"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/devcluster"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/node"
)

// NewDevCommand returns wpd dev.
func NewDevCommand() *cobra.Command {
	d := &dev{Settings: config.New()}
	d.LogLevel, d.Node.HTTPAPI.Enabled = "warn", true
	d.Node.Kafka.Listen, d.Node.Kafka.AutoCreate = devKafkaAddr, true
	cmd := &cobra.Command{
		Use:   "dev",
		Short: "Run a development server",
		Long: `Run a development server: one node that needs no setup. It keeps its objects in
DIR/objects and its own state in DIR/node. The keys of encrypted logs are in DIR/keys and
DIR/master.key. Without --dir it uses a temporary directory and removes it at exit.

With --nodes N it runs a cluster of N nodes, each in its own process, and prints
their pids. Kill one to watch the others take over.

The server logs only warnings and errors. It prints its addresses on stderr, then
"ready". Clients may benchmark its bucket (wpd bench --addr). A single node also
offers gRPC reflection. The HTTP API is on, at /v1/stream/NAME, and the web console is
at /ui/. Kafka clients can connect to port 9092, unless another program has it, and
create topics by using them.
An interrupt, SIGTERM or the closing of its terminal shuts it down gracefully.`,
		Example: `  wpd dev
  wpd dev --dir ./wpd-data
  wpd dev --nodes 3
  wpd dev --listen 127.0.0.1:0 --http-listen none`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return d.run(cmd) },
	}
	cmd.Flags().IntVar(&d.nodes, "nodes", 1, "number of nodes, 1 to 9; several nodes run in separate processes, on ports 10 apart")
	cmd.Flags().StringVar(&d.dir, "dir", "", "directory for all data; created if missing (default: a temporary directory)")
	d.AddFlagsOf(cmd, "listen", "http_listen", "http_api", "http_cors_origin", "kafka_listen", "advertise_kafka_listen", "kafka_listeners", "advertise_kafka_listeners", "kafka_auto_create", "kafka_partitions", "encrypt_new_logs", "journal_buckets", "insecure", config.UnsafeKey, "log_level", "log_format")
	return cmd
}

// dev is a server for trying things.
type dev struct {
	*config.Settings
	dir     string
	objects string // the directory of the bucket
	nodes   int
}

func (d *dev) run(cmd *cobra.Command) (err error) {
	if d.nodes < 1 || d.nodes > devcluster.NodesMax {
		return exit.Usagef(cmd, "--nodes %d; want 1 to %d", d.nodes, devcluster.NodesMax)
	}
	for _, flag := range []string{"http-listen", "advertise-kafka-listen", "kafka-listeners", "advertise-kafka-listeners", "insecure", "log-format"} {
		if d.nodes > 1 && cmd.Flags().Changed(flag) {
			return exit.Usagef(cmd, "--%s is for one node, not for --nodes %d", flag, d.nodes)
		}
	}
	if len(d.Node.JournalBuckets) > 0 && d.dir == "" {
		return exit.Usagef(cmd, "--journal-buckets needs --dir: they would stay bound to a deployment that is removed at exit")
	}
	if err := readEncryptVariable(cmd); err != nil {
		return err
	}
	connect.WarnOfIgnoredVariables(cmd)
	ctx, stop := untilTerminalCloses(cmd.Context())
	defer stop()
	cmd.SetContext(ctx)
	lost := d.dir == ""
	if lost {
		if d.dir, err = os.MkdirTemp("", "wpd-dev-"); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, os.RemoveAll(d.dir)) }()
	}
	if d.dir, err = filepath.Abs(d.dir); err != nil {
		return err
	}
	if d.objects = ObjectsDir(d.dir); d.objects != filepath.Join(d.dir, "objects") {
		fmt.Fprintf(cmd.ErrOrStderr(), "warning: an earlier version stored the objects of %s in %s; they stay there\n", d.dir, d.objects)
	}
	if err := d.setUpKeys(); err != nil {
		return err
	}
	if d.nodes > 1 {
		return d.runNodes(cmd, d.nodes, lost)
	}
	n := &d.Node
	n.Bucket, n.DataDir = connect.FileURL(d.objects), filepath.Join(d.dir, "node")
	n.AllowBench, n.Reflection, n.JournalCopies = true, true, 1
	n.HTTPAPI.Enabled = n.HTTPAPI.Enabled && d.Config().HTTPListen != ""
	kafkaNote := d.takeKafka(cmd)
	d.NoteFlags(cmd)
	w := cmd.ErrOrStderr()
	s := &Daemon{Settings: d.Settings, Out: w}
	s.Opened = func(n *node.Node) {
		if d.LogFormat == "json" {
			return // for a program; what it needs comes with "ready"
		}
		ink := output.InkFor(cmd, w)
		fmt.Fprintf(w, "%s %s\n  %s  %s\n", ink.Bold("wpd dev"), release.ReadBuild().Version, ink.Dim("gRPC"), addrText(n.Addr()))
		if a := n.HTTPAddr(); a != nil {
			fmt.Fprintf(w, "  %s  http://%s/\n", ink.Dim("HTTP"), a)
			if d.Node.HTTPAPI.Enabled {
				fmt.Fprintf(w, "  %s    http://%s/ui/\n", ink.Dim("UI"), a)
			}
		}
		if a := n.KafkaAddr(); a != nil {
			kafkaNote = a.String()
		}
		if kafkaNote != "" {
			fmt.Fprintf(w, "  %s %s\n", ink.Dim("Kafka"), kafkaNote)
		}
		fmt.Fprintf(w, "  %s  %s%s\n", ink.Dim("data"), d.dir, keptText(lost))
	}
	return s.Run(cmd.Context())
}

// ObjectsDir returns where the objects of a directory are. The first release read the path as
// a URL, so it put those of "C#/tour" into "C". They are still used there.
func ObjectsDir(dir string) string {
	exists := func(path ...string) bool {
		_, err := os.Stat(filepath.Join(path...))
		return err == nil
	}
	objects := filepath.Join(dir, "objects")
	used := exists(dir, "node") || exists(dir, "n1")
	old, err := url.Parse("file://" + filepath.ToSlash(objects))
	if err == nil && used && !exists(objects) && exists(old.Path, fragment.ClusterKey) {
		return filepath.FromSlash(old.Path)
	}
	return objects
}

// keptText says, behind a directory, what will become of it.
func keptText(lost bool) string {
	if lost {
		return "  (temporary: lost at exit; --dir keeps it)"
	}
	return ""
}

// runNodes runs a cluster, each node of it in a process of its own, until ctx
// ends or all nodes have.
func (d *dev) runNodes(cmd *cobra.Command, n int, lost bool) error {
	nodes, err := devcluster.Plan{Listen: d.Node.Listen, Dir: d.dir, Objects: d.objects, LogLevel: d.LogLevel, UnsafeBucket: d.Node.UnsafeBucket, HTTPAPI: d.Node.HTTPAPI.Enabled, CORSOrigins: d.Node.HTTPAPI.CORSOrigins}.Nodes(n)
	if err != nil {
		return err
	}
	kafkaNote, err := d.addKafka(cmd, nodes)
	if err != nil {
		return err
	}
	w := &devcluster.LineWriter{W: cmd.ErrOrStderr(), Ink: output.InkFor(cmd, cmd.ErrOrStderr())}
	defer devcluster.StopNodes(nodes)
	for _, x := range nodes {
		x.Args = append(x.Args, d.keyArgs()...)
		for _, url := range d.Node.JournalBuckets {
			x.Args = append(x.Args, "--journal-buckets", url)
		}
		if err := x.Start(w); err != nil {
			return err
		}
	}
	gone := make(chan *devcluster.Node, n)
	for _, x := range nodes {
		go func() {
			<-x.Ended
			gone <- x
		}()
	}
	all, ready := n, make(chan struct{})
	go func() {
		for _, x := range nodes {
			<-x.Ready
		}
		close(ready)
	}()
	for serving := false; ; {
		select {
		case <-ready:
			if !serving {
				w.Banner(d.dir+keptText(lost), kafkaNote, nodes, d.Node.HTTPAPI.Enabled)
			}
			serving, ready = true, nil
		case x := <-gone:
			if !serving {
				return fmt.Errorf("node %s ended before it served: %w", x.Name, x.Err)
			}
			w.Say("%s (pid %d) has ended: %v; to start it again: wpd %s", x.Name, x.Cmd.Process.Pid, x.Err, output.ShellWords(x.Args...))
			if all--; all == 0 {
				return errors.New("no node is left")
			}
		case <-cmd.Context().Done():
			return nil
		}
	}
}

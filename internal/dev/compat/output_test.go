package compat_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/dev/compat"
)

// output collects the path and type of each field that a client prints with -o json.
type output struct {
	t      *testing.T
	client string
	env    []string
	fields []string
	// belowServed says that the client is a release that cannot read migrated metadata.
	belowServed bool
}

// run runs a command. If an old client refuses the migrated metadata, the current one takes its place.
func (o *output) run(args ...string) string {
	o.t.Helper()
	if !o.belowServed {
		return run(o.t, o.client, o.env, args...)
	}
	var said strings.Builder
	cmd := command(o.client, o.env, args...)
	cmd.Stderr = &said
	out, err := cmd.Output()
	if err == nil {
		return string(out)
	}
	require.Regexp(o.t, fmt.Sprintf(`(version|level|feature) %d\b.* knows`, fsm.LevelServed), said.String(), args)
	return run(o.t, current(o.t), o.env, args...)
}

func (o *output) observe(name string, args ...string) {
	o.t.Helper()
	out := o.run(slices.Concat(strings.Fields(name), args, []string{"-o", "json"})...)
	require.NotEmpty(o.t, out, name)
	o.fields = appendJSON(o.t, o.fields, name+": ", out)
}

// checkOutput runs the commands that a release has against the current server, and compares
// their JSON with the release's. It returns a single node, upgraded, and the data that it started on.
func checkOutput(t *testing.T, r compat.Release, client string) (server, compat.Data) {
	t.Helper()
	o, data := &output{t: t, client: client}, r.Data(t)
	o.belowServed = client != current(t) && data.Level < fsm.LevelServed
	if len(data.Peers) > 0 {
		o.ofCluster(r.Data(t))
		data = recovered(t, data)
	}
	s := serve(t, data, "--log-metrics=1", "--cache-dir", t.TempDir())
	o.env = []string{"WPD_ADDR=" + s.grpc}
	if data.Level >= 3 { // these read stored metadata, so they come before the upgrade
		o.observe("log list", "--bucket", data.Bucket)
		o.observe("backup", "--to", "file://"+filepath.ToSlash(t.TempDir()))
	}
	o.ofNode(s)
	if readsPrefixes(r) {
		o.observe("read", "--prefix=orders", "--format=json")
	}
	if data.Level >= 3 {
		o.ofLevel3(data)
	}
	if data.Level >= 6 {
		o.ofLevel6(r.StatelessData(t))
	}
	o.ofBucket(r.Data(t))
	if dir := t.TempDir(); r.UnpackPostgres(t, dir) {
		o.ofPostgres(servePostgres(t, dir), data.Level)
	}
	checkKept(t, r, "output.txt", o.fields)
	return s, data
}

// readsPrefixes reports whether a release is 0.8.0 or later. Reads of a prefix came without a feature level.
func readsPrefixes(r compat.Release) bool { return slices.Index(compat.Releases(), r) >= 7 }

// ofNode runs the commands of the first release.
func (o *output) ofNode(s server) {
	dir := o.t.TempDir()
	input := filepath.Join(dir, "input")
	require.NoError(o.t, os.WriteFile(input, []byte(`{"headers":[{"key":"k","value":"v"}],"data":"text"}`+"\n"), 0o644))
	o.observe("version")
	o.observe("config show", "--window=4")
	o.observe("health", "--wait=1m")
	o.observe("log create", "new", "--zone=a")
	o.observe("log set", "new", "--entry-bytes-max=2MiB")
	o.observe("append", "new", input, "--format=json", "--producer=p")
	o.observe("log list")
	o.observe("log show", "new")
	o.observe("log producers", "orders")
	o.observe("read", "orders", "--format=json")
	o.observe("log trim", "new", "--before=2", "--yes")
	o.observe("log delete", "new", "--yes")
	o.observe("status")
	o.observe("stat", "--count=1", "--interval=100ms")
	o.observe("verify", "--addr", s.grpc)
	o.observe("cluster status")
	o.observe("cluster nodes")
	o.observe("cluster snapshot save", filepath.Join(dir, "snapshot")) // it reads the metadata, so it comes before the upgrade
	o.observe("cluster upgrade")
}

// ofLevel3 runs the commands that came with feature levels 2 and 3.
func (o *output) ofLevel3(data compat.Data) {
	dir := o.t.TempDir()
	o.observe("log fork", "orders", "copy")
	o.observe("log hold", "copy", "audit")
	o.observe("log show", "copy")
	o.observe("log show", "journal")
	o.observe("log release", "copy", "audit")
	o.observe("log release", "exclusive", "--exclusive")
	o.observe("log trim", "copy", "--before-time=2200-01-01", "--yes")
	o.observe("read", "events", "--where=json.n > 1", "--count")
	o.observe("cursor set", "orders", "new", "earliest", "--hold")
	o.observe("cursor list")
	o.observe("token create", "new", "--allow=read:*", "--expires=1d", "--append-rate=1MiB", "--max-logs=1")
	o.observe("token resume", "shop")
	o.observe("token revoke", "new")
	o.observe("token list", "--all")
	o.observe("export", "events", "--to", data.Export)
	o.observe("export", "trimmed", "--to", filepath.Join(dir, "export"))
	o.observe("du", "--prices=s3")
	o.observe("gc pause")
	o.observe("gc run", "--dry-run")
	o.observe("gc resume")
	o.observe("gc run", "--wait")
	o.observe("gc status")

	o.env = []string{"WPD_CONTEXTS_FILE=" + filepath.Join(dir, "contexts.json")}
	o.observe("cert ca", "--dir", dir)
	o.observe("cert node", "n1", "--dir", dir)
	o.observe("cert client", "c", "--dir", dir)
	o.observe("cert gossip", "--dir", dir)
	o.observe("context add", "c", "--addr=127.0.0.1:1", "--tls-ca", filepath.Join(dir, "ca.crt"))
	o.observe("context use", "c")
	o.observe("context list")
	o.observe("context remove", "c")
}

// ofLevel4 runs the commands for topics, groups and keys.
func (o *output) ofLevel4(data compat.Data) {
	dir := o.t.TempDir()
	o.env = append(o.env, "WPD_KEY_STORE="+data.KeyStore, "WPD_MASTER_KEY_FILE="+data.MasterKey)
	o.observe("group list")
	o.observe("group show", "billing")
	o.observe("group show", "live")
	o.observe("group reset", "billing", "--to=earliest")
	run(o.t, o.client, o.env, "group", "delete", "billing")
	o.observe("topic create", "new", "--partitions=2", "--retention-age=7d", "--encrypt")
	o.observe("topic set", "new", "--partitions=3", "--config=cleanup.policy=compact")
	o.observe("topic list")
	o.observe("topic show", "compacted", "--all")
	o.observe("topic delete", "new", "--erase", "--yes")
	o.observe("log show", "secret")
	o.observe("log show", "term")
	o.observe("log show", "codecs~1")
	var created struct{ Keys []string }
	run(o.t, o.client, o.env, "log", "create", "erased", "--encrypt")
	require.NoError(o.t, json.Unmarshal([]byte(run(o.t, o.client, o.env, "log", "show", "erased", "-o", "json")), &created))
	run(o.t, o.client, o.env, "log", "delete", "erased", "--yes")
	o.observe("key status", "--all")
	o.observe("key erase", created.Keys[0])
	o.observe("key backup", "--to", filepath.Join(dir, "keys"))
	o.observe("key generate", filepath.Join(dir, "new.key"))
	o.observe("key rotate", "--new-master-key-file", filepath.Join(dir, "new.key"), "--keep-old")
}

// ofLevel5 runs the commands for transactions, compaction by key and the records of topics.
func (o *output) ofLevel5(s server, data compat.Data) {
	input := filepath.Join(o.t.TempDir(), "input")
	require.NoError(o.t, os.WriteFile(input, []byte(`{"log":"debit","data":"text"}`+"\n"), 0o644))
	o.observe("append", "--multi", "--id=new", input)
	o.observe("transaction show", "new")
	beginTransaction(o.t, s.transactionalClient(o.t), topicNamed(data.Kafka.Topics, "payments"), "open")
	o.observe("transaction list", "--open")
	o.observe("transaction show", transactionalID)
	o.observe("log show", "payments~0")
	run(o.t, o.client, o.env, "transaction", "abort", transactionalID)
	o.observe("group show", "incremental")
	o.observe("log show", "table")
	o.observe("read", "table", "--format=json")
	o.observe("topic append", "compacted", "--key=a", "--tombstone")
	o.observe("topic read", "codecs")
	o.observe("topic fork", "payments", "copied", "--group=payer=copier")
	o.observe("topic show", "copied")
	o.observe("topic export", "codecs", "--to", o.t.TempDir())
}

// ofLevel6 runs the commands for the trash, snapshots, logins, imports and stateless nodes.
func (o *output) ofLevel6(data compat.Data) {
	dir := o.t.TempDir()
	s := serve(o.t, data)
	o.env = []string{"WPD_ADDR=" + s.grpc}
	o.observe("trash list")
	o.observe("trash window")
	o.observe("trash restore", "deleted-topic")
	o.observe("trash purge", "deleted-log", "--yes")
	o.observe("log snapshot list", "state")
	o.observe("log snapshot get", "state", filepath.Join(dir, "state"))
	o.observe("log snapshot save", "producers", filepath.Join(dir, "state"), "--through=2")
	o.observe("log snapshot delete", "producers", "--yes")
	o.observe("log delete-producer", "producers", "kept")
	o.observe("log set", "producers", "--retention-bytes=1", "--dry-run")
	o.observe("log show", "state")
	o.observe("log show", "mirrored~0")
	o.observe("topic defaults")
	o.observe("topic show", "inheriting", "--all")
	o.observe("token set", "user", "--add=read:state")
	o.observe("token list")
	o.observe("restore", "plain", "--from", data.SourceBackup, "--as=restored-again", "--cursors")
	o.observe("backup list", "--bucket", data.SourceBackup)
	if data.Level >= 7 {
		o.ofLevel7()
	}
	if data.Level >= 8 {
		o.observe("log show", "damaged")
		o.observe("append", "journal", filepath.Join(dir, "state")) // verify then counts an incomplete log
		o.observe("verify", "--addr", s.grpc)
	}

	source := serveSource(o.t, data)
	from := []string{"--from", source.kafka, "--topic=mirrored"}
	o.observe("mirror check", from...)
	o.observe("mirror", from...)
	o.observe("mirror verify", from...)
	o.observe("mirror promote", append(from, "--quiet-for=1ms")...)
	source.stop()
	o.observe("status")
	s.stop()

	reader := serveReadOnly(o.t, data)
	o.env = []string{"WPD_ADDR=" + reader.grpc}
	o.observe("status")
	reader.stop()
	o.env = nil
	o.observe("cluster convert", append(journalFlags(data), "--bucket", data.Bucket, "--to=data-dir", "--data-dir", filepath.Join(dir, "node"))...)
}

// ofLevel7 runs the commands that show the metadata of snapshots, the state of mirrors, and the targets of backups.
func (o *output) ofLevel7() {
	o.observe("log snapshot list", "pinned")
	o.observe("topic show", "mirrored")
	o.observe("topic show", "stopped")
	target := o.t.TempDir()
	o.observe("backup", "--to", target)
	o.observe("status")
	o.observe("backup forget", target)
}

// ofCluster runs the commands that need several nodes.
func (o *output) ofCluster(data compat.Data) {
	s := serve(o.t, data)
	defer s.stop()
	o.env = []string{"WPD_ADDR=" + s.grpc}
	o.observe("cluster wait")
	o.observe("cluster status")
	o.observe("cluster nodes")
	if data.Level >= 4 {
		o.ofLevel4(data)
	}
	if data.Level >= 5 {
		o.ofLevel5(s, data)
	}
	o.observe("cluster move", "orders", "n2")
	o.observe("cluster transfer-leader")
	o.observe("cluster drain", "n3")
	o.observe("cluster fill", "n3")
	o.observe("cluster remove", "n3", "--yes")
}

// ofBucket runs the commands that work without a server.
func (o *output) ofBucket(data compat.Data) {
	o.ofObjects(data)
	o.observe("cluster recover", recoverFlags(data, filepath.Join(o.t.TempDir(), "recovered"))...)
}

// ofObjects inspects an object of each format.
func (o *output) ofObjects(data compat.Data) {
	if o.env = nil; data.KeyStore != "" {
		o.env = []string{"WPD_KEY_STORE=" + data.KeyStore, "WPD_MASTER_KEY_FILE=" + data.MasterKey}
	}
	o.observe("inspect", "--bucket", data.Bucket, "cluster.json")
	for _, key := range slices.Compact(slices.Sorted(maps.Values(formatParts(o.t, data)))) {
		o.observe("inspect", "--bucket", data.Bucket, key, "--entries")
	}
	indexes := glob(o.t, data.Bucket, "index/*/*")
	o.observe("inspect", indexes[len(indexes)-1])
	for _, file := range glob(o.t, data.Bucket, "checkpoints/*") {
		o.observe("inspect", "--bucket", data.Bucket, "checkpoints/"+filepath.Base(file))
	}
}

// isOfObjects reports whether a line of output.txt comes from ofObjects.
func isOfObjects(line string) bool { return strings.HasPrefix(line, "inspect: ") }

// appendJSON appends the fields of each line of JSON in text.
func appendJSON(t *testing.T, fields []string, prefix, text string) []string {
	t.Helper()
	for line := range strings.Lines(text) {
		var v any
		require.NoError(t, json.Unmarshal([]byte(line), &v), "%s%q", prefix, line)
		fields = appendFields(fields, prefix, v)
	}
	return fields
}

// appendFields appends a line such as ".headers[].key string" for each value within v.
func appendFields(fields []string, path string, v any) []string {
	switch v := v.(type) {
	case map[string]any:
		for key, child := range v {
			fields = appendFields(fields, path+"."+key, child)
		}
	case []any:
		fields = append(fields, path+" array")
		for _, child := range v {
			fields = appendFields(fields, path+"[]", child)
		}
	case string:
		fields = append(fields, path+" string")
	case float64:
		fields = append(fields, path+" number")
	case bool:
		fields = append(fields, path+" bool")
	}
	return fields
}

package e2e

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	saslplain "github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/security/auth/oidc/oidctest"
	"github.com/wpd-io/wpd/internal/security/certs"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
	"github.com/wpd-io/wpd/testcluster"
)

// monitoredCluster is three nodes with every feature that has metrics. Their HTTP listeners are on the loopback.
type monitoredCluster struct {
	*testcluster.Cluster
	http                    *http.Client
	rootToken, metricsToken string
	kafka                   *kgo.Client
	logs                    []*wpd.Log
}

func startCluster(t *testing.T) *monitoredCluster {
	dir := t.TempDir()
	issuerKeys := oidctest.NewKey(t, "k").File()
	c := &monitoredCluster{Cluster: testcluster.New(t, 3, testcluster.WithSecurity(), testcluster.WithConfig(func(_ int, conf *node.Config) {
		conf.Store, conf.Bucket = nil, "file://"+filepath.Join(dir, "bucket") // the harness's store exports no metrics
		conf.HTTPListen, conf.HTTPAPI.Enabled, conf.LogMetrics = "127.0.0.1:0", true, 10
		conf.Kafka = node.KafkaConfig{Listen: "127.0.0.1:0", AutoCreate: true}
		conf.CacheDir, conf.Log.CacheBytes = filepath.Join(dir, conf.Name+"-cache"), -1 // so that reads get to the disk cache
		conf.Encryption = node.EncryptionConfig{KeyStore: "file://" + filepath.Join(dir, "keys"), MasterKey: make([]byte, 32)}
		conf.Auth.OIDCIssuer = oidctest.Issuer
		conf.Auth.OIDCAudience = oidctest.Audience
		conf.Auth.OIDCKeys = issuerKeys
		conf.GC.Interval, conf.Log.ScrubInterval = 2*time.Second, 2*time.Second

		ca, err := certs.LoadAuthority(filepath.Dir(conf.TLS.CAFile))
		require.NoError(t, err)
		pair, err := ca.Node(conf.Name, []string{conf.Name, "127.0.0.1"}, 90*24*time.Hour)
		require.NoError(t, err)
		require.NoError(t, pair.Write(dir, conf.Name))
		conf.TLS.CertFile, conf.TLS.KeyFile = filepath.Join(dir, conf.Name+".crt"), filepath.Join(dir, conf.Name+".key")
	}))}
	roots := x509.NewCertPool()
	require.True(t, roots.AppendCertsFromPEM(read(t, c.Credential("ca.crt"))))
	c.http = &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}}
	t.Cleanup(c.http.CloseIdleConnections)

	_, kafkaToken, err := c.Client().CreateToken(t.Context(), "kafka", wpd.TokenConfig{Allow: []string{"admin"}}) // the root token has no quota
	require.NoError(t, err)
	c.rootToken = strings.TrimSpace(string(read(t, c.Credential("root.token"))))
	c.kafka, err = kgo.NewClient(kgo.SeedBrokers(c.Node(0).Node().KafkaAddr().String()), kgo.AllowAutoTopicCreation(),
		kgo.DialTLSConfig(&tls.Config{RootCAs: roots}), kgo.SASL(saslplain.Auth{User: "kafka", Pass: kafkaToken}.AsMechanism()))
	require.NoError(t, err)
	t.Cleanup(c.kafka.Close)
	_, c.metricsToken, err = c.Client().CreateToken(t.Context(), "prometheus", wpd.TokenConfig{Allow: []string{"metrics"}})
	require.NoError(t, err)
	for i, durability := range []wpd.Durability{wpd.DurabilityBucket, wpd.DurabilityJournal} {
		log, err := c.Client().Create(t.Context(), fmt.Sprint("log", i), wpd.LogConfig{Durability: durability})
		require.NoError(t, err)
		_, err = log.SetCursor(t.Context(), "consumer", wpd.Earliest)
		require.NoError(t, err)
		c.logs = append(c.logs, log)
	}
	c.request(t, 0, http.MethodPut, "/v1/subscription/workers?log=log0&from=earliest", "")
	status, err := c.Node(0).Node().Status(t.Context())
	require.NoError(t, err)
	backup := &adminv1.LastBackup{TimeMicros: time.Now().UnixMicro(), Target: "s3://copy", Incarnation: 1}
	require.NoError(t, c.Node(0).Node().RecordBackup(t.Context(), &adminv1.RecordBackupRequest{ClusterId: status.GetClusterId(), Backup: backup}))
	commit := kmsg.NewPtrOffsetCommitRequest()
	commit.Group, commit.Topics = "readers", []kmsg.OffsetCommitRequestTopic{{Topic: "log0", Partitions: []kmsg.OffsetCommitRequestTopicPartition{{}}}}
	c.Await("a group's commit", func() bool {
		resp, err := commit.RequestWith(t.Context(), c.kafka)
		return err == nil && resp.Topics[0].Partitions[0].ErrorCode == 0
	})
	return c
}

func (c *monitoredCluster) addr(i int) string { return c.Node(i).Node().HTTPAddr().String() }

func (c *monitoredCluster) request(t *testing.T, i int, method, path, body string) string {
	r, err := http.NewRequestWithContext(t.Context(), method, "https://"+c.addr(i)+path, strings.NewReader(body))
	require.NoError(t, err)
	r.Header.Set("Authorization", "Bearer "+c.rootToken)
	r.Header.Set("Content-Type", "text/plain")
	resp, err := c.http.Do(r)
	require.NoError(t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	require.Less(t, resp.StatusCode, 300, "%s %s: %s", method, path, text)
	return string(text)
}

// load appends to each log and reads it, makes a new log over HTTP, and produces a Kafka record.
func (c *monitoredCluster) load(t *testing.T, round int) {
	for _, log := range c.logs {
		w, err := log.Writer(t.Context())
		require.NoError(t, err)
		for range 10 {
			_, err = w.Append(t.Context(), make([]byte, 1000))
			require.NoError(t, err)
		}
		require.NoError(t, w.Close())
		for _, err := range log.Read(t.Context(), wpd.Earliest) {
			require.NoError(t, err)
		}
	}
	c.request(t, round%3, http.MethodPut, fmt.Sprint("/v1/stream/web", round), "hello")
	require.NoError(t, c.kafka.ProduceSync(t.Context(), &kgo.Record{Topic: "events", Value: []byte("hello")}).FirstErr())
}

// exported returns the label names of each metric that some node has.
func (c *monitoredCluster) exported(t *testing.T) map[string][]string {
	sample := regexp.MustCompile(`(?m)^(\w+)(\{.*\})? `)
	all := map[string][]string{}
	for _, i := range c.All() {
		for _, m := range sample.FindAllStringSubmatch(c.request(t, i, http.MethodGet, "/metrics", ""), -1) {
			all[m[1]] = nil
			for _, label := range matcherLabel.FindAllStringSubmatch(m[2], -1) {
				all[m[1]] = append(all[m[1]], label[1])
			}
		}
	}
	return all
}

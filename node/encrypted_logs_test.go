package node_test

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/records/recordtest"
)

// TestNoPlainTextAtRest writes a marker through every API, and searches every file and object for it
// after kills, compaction and a backup. The same writes to plain logs show that the search would find it.
func TestNoPlainTextAtRest(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx, bucket, backup, caches := t.Context(), blobtest.NewMem(), blobtest.NewMem(), t.TempDir()
		k := kafkatest.Start(t, 3, func(c *node.Config) {
			c.Log.CutFragments, c.Log.CacheBytes, c.GC.Interval = 4, -1, -1
			c.CacheDir, c.CacheDirBytes = filepath.Join(caches, c.Name), 4<<20
		}, testcluster.WithStore(bucket), testcluster.WithEncryption())
		c := &streamCluster{Cluster: k.Cluster, t: t, handlers: make(map[*node.Node]http.Handler)}
		markers := map[bool]string{true: "Zq7secret4Xw", false: "Yp6public3Vu"}
		found := map[bool]map[string]bool{true: {}, false: {}}
		look := func(place string, b []byte) {
			for encrypt, marker := range markers {
				first := sha256.Sum256([]byte(`false"` + marker + `"`))
				if bytes.Contains(b, []byte(marker)) {
					found[encrypt][place] = true
				}
				if bytes.Contains(b, []byte(base64.RawURLEncoding.EncodeToString(first[:16]))) {
					found[encrypt]["digest of a PUT"] = true
				}
			}
		}
		search := func() {
			for _, key := range bucket.Keys("") {
				b, _ := bucket.Object(key)
				look(strings.Split(key, "/")[0], b)
			}
			for _, key := range backup.Keys("") {
				b, _ := backup.Object(key)
				look("backup", b)
			}
			for place, dirs := range map[string][]string{"cache": {caches}, "data directory": {c.Node(0).Dir, c.Node(1).Dir, c.Node(2).Dir}} {
				for _, dir := range dirs {
					require.NoError(t, filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
						var b []byte
						if err == nil && d.Type().IsRegular() {
							b, err = os.ReadFile(path)
						}
						if errors.Is(err, fs.ErrNotExist) { // the node has just removed it
							return nil
						}
						look(place, b)
						return err
					}))
				}
			}
		}

		for encrypt, marker := range markers {
			for _, d := range []wpd.Durability{wpd.DurabilityBucket, wpd.DurabilityJournal} {
				_, err := c.Client().Create(ctx, fmt.Sprint(d, "-", encrypt), wpd.LogConfig{Encrypt: encrypt, Durability: d})
				require.NoError(t, err)
			}
			c.want(201, 0, "PUT", fmt.Sprint("http-", encrypt), `"`+marker+`"`, "Wpd-Encrypt", fmt.Sprint(encrypt))
			k.CreateTopic(fmt.Sprint("kafka-", encrypt), 1, "wpd.encrypt", fmt.Sprint(encrypt), "wpd.durability", "journal")
		}
		for round := range 3 {
			for encrypt, marker := range markers {
				for _, name := range []string{"bucket-", "journal-"} {
					w, err := c.log(fmt.Sprint(name, encrypt)).Writer(ctx)
					require.NoError(t, err)
					for range 5 {
						_, err = w.AppendBatch(ctx, []wpd.Entry{{Data: []byte(marker), Headers: []wpd.Header{{Key: marker, Value: []byte(marker)}}}})
						require.NoError(t, err)
					}
					require.NoError(t, w.Close())
				}
				c.want(204, round, "POST", fmt.Sprint("http-", encrypt), `"`+marker+`"`)
				topic := fmt.Sprint("kafka-", encrypt)
				c.Await("a leader", func() bool {
					conn := k.Conn(round)
					defer conn.Close()
					_, err := conn.Produce(topic, 0, recordtest.Encode(0, recordtest.Values(marker)...))
					return err == nil
				})
			}
			c.Kill(round)
			search()
			c.Start(round)
			c.AwaitReady()
		}
		_, err := c.Client().RunGC(ctx)
		require.NoError(t, err)
		for encrypt, marker := range markers {
			for name, want := range map[string]int{"bucket-": 15, "journal-": 15, "http-": 4, "kafka-": 3} {
				for e, err := range c.log(fmt.Sprint(name, encrypt)).Read(ctx, wpd.Earliest, wpd.Linearizable()) {
					require.NoError(t, err)
					require.Contains(t, string(e.Data), marker)
					want--
				}
				require.Zero(t, want, name)
			}
			require.Equal(t, 4, strings.Count(c.want(200, 1, "GET", fmt.Sprint("http-", encrypt), "").Body.String(), marker))
			c.Await("all records at their leader", func() bool {
				return slices.ContainsFunc(c.Up(), func(i int) bool {
					conn := k.Conn(i)
					defer conn.Close()
					return bytes.Count(conn.Fetch(fmt.Sprint("kafka-", encrypt), 0, 0).RecordBatches, []byte(marker)) == 3
				})
			})
		}
		_, err = node.Backup(ctx, c.Node(0).Node(), node.BackupConfig{ToStore: blobstore.New(backup, blobstore.Options{})})
		require.NoError(t, err)
		time.Sleep(time.Second) // for the disk caches
		c.Kill(0, 1, 2)
		search()
		require.Empty(t, found[true])
		require.Equal(t, map[string]bool{"chains": true, "packs": true, "backup": true, "cache": true, "data directory": true, "digest of a PUT": true}, found[false])
	})
}

func TestEncryptedStreamIsCreatedOnce(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newStreamCluster(t, 1, testcluster.WithEncryption())
		c.want(400, 0, "PUT", "s", "", "Wpd-Encrypt", "yes")
		for _, code := range []int{201, 200} {
			c.want(code, 0, "PUT", "s", "1", "Wpd-Encrypt", "true", "Stream-Closed", "true")
		}
		require.Equal(t, "no-store", c.want(200, 0, "GET", "s", "").Header().Get("Cache-Control"))
		c.want(201, 0, "PUT", "fork", "2", "Stream-Forked-From", "/v1/stream/s")
		require.Equal(t, "[1,2]", c.want(200, 0, "GET", "fork", "").Body.String())
		info, err := c.log("fork").Info(t.Context())
		require.NoError(t, err)
		require.Len(t, info.Keys, 2)
		c.want(201, 0, "PUT", "plain", "")
		c.want(409, 0, "PUT", "plain", "", "Wpd-Encrypt", "true")
	})
}

// TestEncryptedTopic: new partitions get the topic's key, and no change of settings ends the encryption.
func TestEncryptedTopic(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		k := kafkatest.Start(t, 1, nil, testcluster.WithEncryption())
		k.CreateTopic("t", 2, "wpd.encrypt", "true")
		k.CreateTopic("plain", 1)
		conn := k.Conn(0)
		alter := func(topic, name, value string) error {
			r := kafkatest.Ask[*kmsg.AlterConfigsResponse](conn, &kmsg.AlterConfigsRequest{Resources: []kmsg.AlterConfigsRequestResource{{
				ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic, Configs: []kmsg.AlterConfigsRequestResourceConfig{{Name: name, Value: &value}},
			}}}).Resources[0]
			return kerr.ErrorForCode(r.ErrorCode)
		}
		require.Error(t, alter("t", "wpd.encrypt", "false"))
		require.Error(t, alter("plain", "wpd.encrypt", "true"))
		require.NoError(t, alter("t", "retention.ms", "100000")) // it replaces all settings
		grown := kafkatest.Ask[*kmsg.CreatePartitionsResponse](conn, &kmsg.CreatePartitionsRequest{Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: "t", Count: 3}}})
		require.Zero(t, grown.Topics[0].ErrorCode)
		var keys [3]string
		for p := range keys {
			log, err := k.Client().Log(t.Context(), fmt.Sprint("t~", p))
			require.NoError(t, err)
			info, err := log.Info(t.Context())
			require.NoError(t, err)
			require.Len(t, info.Keys, 1)
			keys[p] = info.Keys[0].String()
		}
		require.Equal(t, [3]string{keys[0], keys[0], keys[0]}, keys)
		require.ErrorContains(t, k.Client().Erase(t.Context(), "t~1"), "wpd topic delete")
		_, err := conn.Produce("t", 2, recordtest.Encode(0, recordtest.Values("still there")...))
		require.NoError(t, err)
		require.Contains(t, string(conn.Fetch("t", 2, 0).RecordBatches), "still there")
	})
}

// TestEncryptedReadersShareNoMemory: readers at different places get their own entries, also of the
// largest size, although the node uses its buffers again and one reader stalls.
func TestEncryptedReadersShareNoMemory(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := testcluster.New(t, 1, testcluster.WithEncryption())
		log, err := c.Client().Create(t.Context(), "a", wpd.LogConfig{Encrypt: true, EntryBytesMax: 8 << 20})
		require.NoError(t, err)
		entry := func(lsn wpd.LSN) []byte {
			if lsn == 40 {
				return bytes.Repeat([]byte{40}, 8<<20)
			}
			return bytes.Repeat([]byte{byte(lsn)}, 100<<10)
		}
		w, err := log.Writer(t.Context())
		require.NoError(t, err)
		for lsn := range wpd.LSN(60) {
			_, err = w.Append(t.Context(), entry(lsn+1))
			require.NoError(t, err)
		}
		require.NoError(t, w.Close())
		var readers sync.WaitGroup
		for from := wpd.LSN(1); from < 30; from += 10 {
			readers.Go(func() {
				next := from
				for e, err := range log.Read(t.Context(), wpd.From(from)) {
					if !assert.NoError(t, err) || !assert.True(t, bytes.Equal(entry(next), e.Data), "LSN %d", next) {
						return
					}
					if next++; next == 3 {
						time.Sleep(5 * time.Second)
					}
				}
				assert.EqualValues(t, 61, next)
			})
		}
		readers.Wait()
	})
}

package kafka

import (
	"context"
	"io"
	"log/slog"
	"math"
	"net"
	"reflect"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/internal/service/shardlog"
	"github.com/wpd-io/wpd/internal/service/txncoordinator"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/records/recordtest"
	"github.com/wpd-io/wpd/wal/topics"
)

// fillIn gives every string of a request some bytes, and every array two elements.
func fillIn(v reflect.Value) {
	switch v.Kind() {
	case reflect.String:
		v.SetString("abc")
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fillIn(v.Elem())
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 2, 2))
		fillIn(v.Index(0))
		fillIn(v.Index(1))
	case reflect.Struct:
		if d, ok := v.Addr().Interface().(interface{ Default() }); ok {
			d.Default()
		}
		for i := range v.NumField() {
			if f := v.Type().Field(i); f.IsExported() && f.Name != "ClusterID" { // a tagged field would count too
				fillIn(v.Field(i))
			}
		}
	case reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		if v.Int() == 0 {
			v.SetInt(77) // as a length, it would exceed the request
		}
	}
}

func elementsOf(v reflect.Value) (n int) {
	switch {
	case v.Kind() == reflect.Slice && v.Type().Elem().Kind() != reflect.Uint8:
		for i := range v.Len() {
			n += 1 + elementsOf(v.Index(i))
		}
	case v.Kind() == reflect.Struct:
		for i := range v.NumField() {
			n += elementsOf(v.Field(i))
		}
	}
	return n
}

// samples returns a full request for each served version of each API.
func samples(s *Server) (all []kmsg.Request) {
	for _, e := range s.endpoints {
		for version := e.min; version <= e.max; version++ {
			req := kmsg.RequestForKey(e.key)
			fillIn(reflect.ValueOf(req).Elem())
			req.SetVersion(version)
			all = append(all, req)
		}
	}
	return all
}

func frameOf(req kmsg.Request) []byte {
	return kmsg.NewRequestFormatter(kmsg.FormatterClientID("client")).AppendRequest(nil, req, 1)
}

func TestLayouts(t *testing.T) {
	s := New(Config{})
	for _, req := range samples(s) {
		e := s.endpoints[req.Key()]
		if e.start != nil {
			continue
		}
		frame := frameOf(req)[4+headerBytes:]
		clientID, body, elements, err := inspect(frame, e.layout, req)
		require.NoError(t, err, "%s %d", e.name, req.GetVersion())
		require.Equal(t, "client", string(clientID))
		decoded := kmsg.RequestForKey(e.key)
		decoded.SetVersion(req.GetVersion())
		require.NoError(t, decoded.ReadFrom(body))
		require.Equal(t, elementsOf(reflect.ValueOf(decoded).Elem()), elements, "%s %d", e.name, req.GetVersion())
		_, _, _, err = inspect(frame[:len(frame)-1], e.layout, req)
		require.ErrorIs(t, err, errTruncated, "the layout of %s %d ends too early", e.name, req.GetVersion())
	}
}

func TestEveryAPIHasARule(t *testing.T) {
	for _, e := range New(Config{}).endpoints {
		require.True(t, auth.HasRule(e.action), "%s has no rule in internal/security/auth/rules_kafka.go", e.action)
	}
}

// FuzzRequest checks that kmsg allocates no more than inspect has counted.
func FuzzRequest(f *testing.F) {
	s := New(Config{})
	for _, req := range samples(s) {
		f.Add(req.Key(), req.GetVersion(), frameOf(req)[4+headerBytes:])
	}
	f.Fuzz(func(t *testing.T, key, version int16, frame []byte) {
		e := s.endpoints[key]
		if e == nil || e.start != nil || version < e.min || version > e.max {
			return
		}
		req := kmsg.RequestForKey(key)
		req.SetVersion(version)
		_, body, elements, err := inspect(frame, e.layout, req)
		if err == nil {
			_ = req.ReadFrom(body) // it may still refuse a field
			require.LessOrEqual(t, elementsOf(reflect.ValueOf(req).Elem()), elements)
		}
	})
}

// sink has one topic of each name and id, and takes every batch.
type sink struct{ topics.Service }

func (sink) Ready() error { return nil }

func (sink) Find(_ context.Context, name string) (*topics.Topic, error) {
	return &topics.Topic{Name: name, Partitions: make([]topics.Partition, 2)}, nil
}

func (s sink) FindID(ctx context.Context, _ topics.ID) (*topics.Topic, error) {
	return s.Find(ctx, "t")
}

func (sink) Append(_ context.Context, _ topics.Batch, done func(api.Ack, error)) {
	done(api.Ack{From: 1}, nil)
}

// newCluster is the metadata of a cluster that has had no transaction.
type newCluster struct {
	shardlog.Meta
	state *fsm.State
}

func (c newCluster) View(f func(*fsm.State)) { f(c.state) }

// FuzzProduce feeds a connection, because Produce is decoded as it arrives.
func FuzzProduce(f *testing.F) {
	for _, version := range []int16{2, 3, 9, produceByIDSince} {
		partitions := []kmsg.ProduceRequestTopicPartition{{Records: recordtest.Encode(0, recordtest.Values("a")...)}, {Partition: 1}}
		f.Add(version, frameOf(&kmsg.ProduceRequest{Version: version, Acks: 1, Topics: []kmsg.ProduceRequestTopic{{Topic: "t", Partitions: partitions}}})[4+headerBytes:])
	}
	const transactional = 0x10 // in a batch's attributes
	for _, attributes := range []int16{0, transactional} {
		b := recordtest.Batch(0, recordtest.Values("a")...)
		b.Attributes, b.ProducerID, b.ProducerEpoch, b.FirstSequence = attributes, math.MaxInt64, 0, 0
		req := &kmsg.ProduceRequest{Version: 9, Acks: -1}
		req.Topics = []kmsg.ProduceRequestTopic{{Topic: "t", Partitions: []kmsg.ProduceRequestTopicPartition{{Records: recordtest.Seal(b)}}}}
		if attributes == transactional {
			req.TransactionID = kmsg.StringPtr("id")
		}
		f.Add(req.Version, frameOf(req)[4+headerBytes:])
	}
	state := fsm.New()
	_, err := state.Apply(1, fsm.NewInitCluster(fragment.ClusterID{1}, fsm.FeatureLevel))
	require.NoError(f, err)
	transactions := txncoordinator.New(f.Context(), txncoordinator.Config{Meta: newCluster{state: state}})
	s := New(Config{Topics: sink{}, Transactions: transactions, Logger: slog.New(slog.DiscardHandler)})
	f.Fuzz(func(t *testing.T, version int16, rest []byte) {
		client, server := net.Pipe()
		go func() {
			size := headerBytes + len(rest)
			_, _ = client.Write(append([]byte{0, byte(size >> 16), byte(size >> 8), byte(size), 0, 0, 0, byte(version), 0, 0, 0, 1}, rest...)) // the server may close first
			runtime.Gosched()
			_ = client.Close()
		}()
		go func() { _, _ = io.Copy(io.Discard, client) }()
		s.serveConn(server, &listener{name: topics.DefaultListener})
		require.Zero(t, s.memory.used())
	})
}

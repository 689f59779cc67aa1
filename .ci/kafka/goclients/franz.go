package main

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
)

func franz(j job, opts ...kgo.Opt) *kgo.Client {
	return must(kgo.NewClient(append(opts, kgo.SeedBrokers(j.brokers...), kgo.DialTLSConfig(j.tls), kgo.SASL(oauth.Auth{Token: j.token}.AsMechanism()))...))
}

func franzProduce(j job) {
	client := franz(j)
	defer client.Close()
	for key, value := range input() {
		client.Produce(context.Background(), &kgo.Record{Topic: j.topic, Key: key, Value: value}, func(_ *kgo.Record, err error) { check(err) })
	}
	check(client.Flush(context.Background()))
}

func franzConsume(j job) {
	client := franz(j, kgo.ConsumeTopics(j.topic), kgo.ConsumeStartOffset(kgo.NewOffset().AtStart()), kgo.ConsumeResetOffset(kgo.NoResetOffset()))
	defer client.Close()
	for left := j.count(); left > 0; {
		fetches := client.PollFetches(context.Background())
		check(fetches.Err())
		for r := range fetches.RecordsAll() {
			output(r.Partition, r.Offset, r.Key, r.Value)
			left--
		}
	}
}

// franzCreate creates a topic of six partitions. The argument is its durability.
func franzCreate(j job) {
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Topics = []kmsg.CreateTopicsRequestTopic{{
		Topic: j.topic, NumPartitions: 6, ReplicationFactor: 3, Configs: []kmsg.CreateTopicsRequestTopicConfig{{Name: "wpd.durability", Value: &j.arg}},
	}}
	check(kerr.ErrorForCode(must(req.RequestWith(context.Background(), franz(j))).Topics[0].ErrorCode))
}

// franzLeader prints the port of the leader of a topic's first partition.
func franzLeader(j job) {
	req := kmsg.NewPtrMetadataRequest()
	req.Topics = []kmsg.MetadataRequestTopic{{Topic: &j.topic}}
	resp := must(req.RequestWith(context.Background(), franz(j)))
	for _, b := range resp.Brokers {
		if b.NodeID == resp.Topics[0].Partitions[0].Leader {
			fmt.Print(b.Port)
		}
	}
}

package main

import (
	"context"
	"log"
	"sync"
	"time"

	"github.com/IBM/sarama"
)

func saramaConfig(j job) *sarama.Config {
	c := sarama.NewConfig()
	c.Net.TLS.Enable, c.Net.TLS.Config = true, j.tls
	c.Net.SASL.Enable, c.Net.SASL.User, c.Net.SASL.Password = true, "test", j.token
	return c
}

func saramaProduce(j job) {
	c := saramaConfig(j)
	c.Producer.Idempotent, c.Producer.RequiredAcks, c.Net.MaxOpenRequests = true, sarama.WaitForAll, 1
	c.Producer.Compression = sarama.CompressionLZ4
	// The default of three retries within 300 ms ends before a take-over does.
	c.Producer.Retry.Max, c.Producer.Retry.Backoff = 100, 250*time.Millisecond
	c.Producer.Return.Successes = true
	producer := must(sarama.NewAsyncProducer(j.brokers, c))
	var unanswered sync.WaitGroup // Close would fail the records that are being sent again
	go func() {
		for {
			select {
			case err := <-producer.Errors():
				check(err)
			case <-producer.Successes():
				unanswered.Done()
			}
		}
	}()
	for key, value := range input() {
		unanswered.Add(1)
		producer.Input() <- &sarama.ProducerMessage{Topic: j.topic, Key: sarama.ByteEncoder(key), Value: sarama.ByteEncoder(value)}
	}
	unanswered.Wait()
}

func saramaConsume(j job) {
	consumer := must(sarama.NewConsumer(j.brokers, saramaConfig(j)))
	messages := make(chan *sarama.ConsumerMessage)
	for _, partition := range must(consumer.Partitions(j.topic)) {
		from := must(consumer.ConsumePartition(j.topic, partition, sarama.OffsetOldest))
		go func() {
			for m := range from.Messages() {
				messages <- m
			}
		}()
	}
	for range j.count() {
		m := <-messages
		output(m.Partition, m.Offset, m.Key, m.Value)
	}
}

func saramaMember(j job) {
	c := saramaConfig(j)
	c.Consumer.Offsets.Initial = sarama.OffsetOldest
	group := must(sarama.NewConsumerGroup(j.brokers, j.topic, c))
	for { // each call is one generation
		if err := group.Consume(context.Background(), []string{j.topic}, saramaPrinter{}); err != nil {
			log.Print(err)
			time.Sleep(time.Second)
		}
	}
}

type saramaPrinter struct{}

func (saramaPrinter) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (saramaPrinter) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (saramaPrinter) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for m := range claim.Messages() {
		output(m.Partition, m.Offset, m.Key, m.Value)
		session.MarkMessage(m, "")
	}
	return nil
}

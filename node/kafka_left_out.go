//go:build wpd_no_kafka

package node

// validateBuild refuses a Kafka listener, so there is nothing to serve.
const kafkaLinked = false

func (k *KafkaConfig) connections() int { return 0 }

func (n *Node) serveKafka() error { return nil }

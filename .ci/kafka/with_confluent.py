"""confluent-kafka as a client of clients_test.go."""
import os
import sys

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaException, Producer, TopicPartition

mode, brokers, topic, *rest = sys.argv[1:]
config = {
    "bootstrap.servers": brokers,
    "security.protocol": "SASL_SSL",
    "ssl.ca.location": os.environ["WPD_TLS_CA"],
    "sasl.mechanism": "PLAIN",
    "sasl.username": "test",
    "sasl.password": os.environ["WPD_TOKEN"],
}


def produce():
    def delivered(err, _):
        if err:
            raise KafkaException(err)

    producer = Producer(config | {"enable.idempotence": True, "compression.type": "zstd"})
    for line in sys.stdin:
        key, value = line.split()
        producer.produce(topic, key=key, value=value, on_delivery=delivered)
        producer.poll(0)
    producer.flush()


def consume(count):
    consumer = Consumer(config | {"group.id": "unused", "enable.auto.commit": False, "auto.offset.reset": "error"})
    partitions = consumer.list_topics(topic).topics[topic].partitions
    consumer.assign([TopicPartition(topic, p, OFFSET_BEGINNING) for p in partitions])
    for _ in range(int(count)):
        m = consumer.poll()
        if m.error():
            raise KafkaException(m.error())
        print(m.partition(), m.offset(), m.key().decode(), m.value().decode(), flush=True)
    consumer.close()


globals()[mode](*rest)

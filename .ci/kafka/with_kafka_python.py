"""kafka-python as a client of clients_test.go."""
import itertools
import os
import sys

from kafka import KafkaConsumer, KafkaProducer, TopicPartition

mode, brokers, topic, *rest = sys.argv[1:]
config = {
    "bootstrap_servers": brokers.split(","),
    "security_protocol": "SASL_SSL",
    "ssl_cafile": os.environ["WPD_TLS_CA"],
    "sasl_mechanism": "PLAIN",
    "sasl_plain_username": "test",
    "sasl_plain_password": os.environ["WPD_TOKEN"],
}


def produce():
    producer = KafkaProducer(**config, enable_idempotence=True, compression_type="snappy")
    futures = [producer.send(topic, key=key, value=value) for key, value in map(bytes.split, sys.stdin.buffer)]
    for future in futures:
        future.get()
    producer.close()


def consume(count):
    consumer = KafkaConsumer(**config, auto_offset_reset="none")
    consumer.assign([TopicPartition(topic, p) for p in consumer.partitions_for_topic(topic)])
    for partition in consumer.assignment():
        consumer.seek(partition, 0)
    for m in itertools.islice(consumer, int(count)):
        print(m.partition, m.offset, m.key.decode(), m.value.decode(), flush=True)
    consumer.close()


globals()[mode](*rest)

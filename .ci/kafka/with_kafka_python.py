"""kafka-python as a client of clients_test.go."""

import itertools
import os
import sys
from collections.abc import Callable

from kafka import KafkaConsumer, KafkaProducer
from kafka.structs import TopicPartition

mode, brokers, topic, *rest = sys.argv[1:]
config = {
    "bootstrap_servers": brokers.split(","),
    "security_protocol": "SASL_SSL",
    "ssl_cafile": os.environ["WPD_TLS_CA"],
    "sasl_mechanism": "PLAIN",
    "sasl_plain_username": "test",
    "sasl_plain_password": os.environ["WPD_TOKEN"],
}


def produce() -> None:
    producer = KafkaProducer(**config, enable_idempotence=True, compression_type="snappy")
    futures = [producer.send(topic, key=key, value=value) for key, value in map(bytes.split, sys.stdin.buffer)]
    for future in futures:
        future.get()
    producer.close()


def print_records(consumer: KafkaConsumer, count: int | None) -> None:
    for m in itertools.islice(consumer, count):
        print(m.partition, m.offset, m.key.decode(), m.value.decode(), flush=True)


def consume(count: str) -> None:
    consumer = KafkaConsumer(**config, auto_offset_reset="none")
    consumer.assign([TopicPartition(topic, p) for p in consumer.partitions_for_topic(topic)])
    for partition in consumer.assignment():
        consumer.seek(partition, 0)
    print_records(consumer, int(count))
    consumer.close()


def member() -> None:
    print_records(KafkaConsumer(topic, **config, group_id=topic, auto_offset_reset="earliest", auto_commit_interval_ms=500), None)


modes: dict[str, Callable[..., None]] = {"produce": produce, "consume": consume, "member": member}
modes[mode](*rest)

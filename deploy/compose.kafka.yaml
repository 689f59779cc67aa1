# Lets Kafka clients on this machine use the nodes of compose.yaml, at 127.0.0.1:9092.
#
#   docker compose -f deploy/compose.yaml -f deploy/compose.kafka.yaml up --build --wait
#
# A node has one advertised address. For clients in other containers, make it n1:9092 and so on.
x-kafka: &kafka
  WPD_KAFKA_LISTEN: 0.0.0.0:9092
  WPD_KAFKA_AUTO_CREATE: "true"

services:
  n1:
    environment: {<<: *kafka, WPD_ADVERTISE_KAFKA_LISTEN: "127.0.0.1:9092"}
    ports: ["127.0.0.1:9092:9092"]
  n2:
    environment: {<<: *kafka, WPD_ADVERTISE_KAFKA_LISTEN: "127.0.0.1:9102"}
    ports: ["127.0.0.1:9102:9092"]
  n3:
    environment: {<<: *kafka, WPD_ADVERTISE_KAFKA_LISTEN: "127.0.0.1:9112"}
    ports: ["127.0.0.1:9112:9092"]

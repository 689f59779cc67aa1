# Lets Kafka clients use the nodes of compose.yaml: those on this machine at 127.0.0.1:9092, and
# those in other containers of the project at n1:29092.
#
#   docker compose -f deploy/compose.yaml -f deploy/compose.kafka.yaml up --build --wait
x-kafka: &kafka
  WPD_KAFKA_LISTEN: 0.0.0.0:9092
  WPD_KAFKA_LISTENERS: containers=0.0.0.0:29092
  WPD_KAFKA_AUTO_CREATE: "true"

services:
  n1:
    environment:
      <<: *kafka
      WPD_ADVERTISE_KAFKA_LISTEN: 127.0.0.1:9092
      WPD_ADVERTISE_KAFKA_LISTENERS: containers=n1:29092
    ports: ["127.0.0.1:9092:9092"]
  n2:
    environment:
      <<: *kafka
      WPD_ADVERTISE_KAFKA_LISTEN: 127.0.0.1:9102
      WPD_ADVERTISE_KAFKA_LISTENERS: containers=n2:29092
    ports: ["127.0.0.1:9102:9092"]
  n3:
    environment:
      <<: *kafka
      WPD_ADVERTISE_KAFKA_LISTEN: 127.0.0.1:9112
      WPD_ADVERTISE_KAFKA_LISTENERS: containers=n3:29092
    ports: ["127.0.0.1:9112:9092"]

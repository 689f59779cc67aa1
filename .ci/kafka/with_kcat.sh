#!/bin/sh
# kcat as a client of clients_test.go.
mode=$1 topic=$3 count=$4 format='%p %o %k %s\n'
set -- kcat -E -b "$2" -X security.protocol=SASL_SSL -X "ssl.ca.location=$WPD_TLS_CA" \
  -X sasl.mechanism=PLAIN -X sasl.username=test -X "sasl.password=$WPD_TOKEN"
case $mode in
produce) exec "$@" -t "$topic" -P -K ' ' -z gzip -X enable.idempotence=true ;;
consume) exec "$@" -t "$topic" -C -q -u -c "$count" -X auto.offset.reset=error -f "$format" ;;
member) exec "$@" -G "$topic" -u -X auto.offset.reset=earliest -f "$format" "$topic" ;;
esac

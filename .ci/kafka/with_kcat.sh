#!/bin/sh
# kcat as a client of clients_test.go.
mode=$1 count=$4
set -- kcat -E -b "$2" -t "$3" -X security.protocol=SASL_SSL -X "ssl.ca.location=$WPD_TLS_CA" \
  -X sasl.mechanism=PLAIN -X sasl.username=test -X "sasl.password=$WPD_TOKEN"
case $mode in
produce) exec "$@" -P -K ' ' -z gzip -X enable.idempotence=true ;;
consume) exec "$@" -C -q -u -c "$count" -X auto.offset.reset=error -f '%p %o %k %s\n' ;;
esac

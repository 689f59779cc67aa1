package config

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestKafkaListeners(t *testing.T) {
	validate := func(file string) error {
		s, err := loadSettings(t, words("--config %FILE%"), nil, "bucket: mem://\n"+file)
		require.NoError(t, err, file)
		return s.Config().Validate()
	}
	const two = "kafka_listeners: [a=127.0.0.1:1, B=127.0.0.1:2]\n"
	require.NoError(t, validate(two+"advertise_kafka_listeners:\n- b=example.com:2\nkafka_plaintext_listeners: [A]"))
	var listen, long []string
	for _, name := range strings.Split("abcdefg", "") {
		listen = append(listen, name+"=127.0.0.1:0")
		long = append(long, name+"="+strings.Repeat(name, 250)+":1")
	}
	require.ErrorContains(t, validate("kafka_listeners: "+strings.Join(listen, ",")+"\nadvertise_kafka_listeners: "+strings.Join(long, ",")), "bytes together")
	for file, want := range map[string]string{
		"kafka_listeners: 127.0.0.1:1":                                  "is not NAME=HOST:PORT",
		"kafka_listeners: SSL://127.0.0.1:1":                            "is not NAME=HOST:PORT",
		"kafka_listeners: a.b=127.0.0.1:1":                              "want a letter",
		"kafka_listeners: default=127.0.0.1:1":                          "belongs to kafka_listen",
		"kafka_listeners: a=127.0.0.1:1,A=127.0.0.1:2":                  "given twice",
		"kafka_listeners: a=:1,b=:2,c=:3,d=:4,e=:5,f=:6,g=:7,h=:8,i=:9": "more than 8",
		"kafka_listeners: a=0.0.0.0:1":                                  "kafka/a listener on 0.0.0.0:1: TLS is not required",
		"kafka_listeners: a=0.0.0.0:1\nkafka_plaintext_listeners: a":    "TLS is not required",
		"kafka_listeners: a=0.0.0.0:1\ninsecure: true":                  "advertise one",
		two + "kafka_listen: 127.0.0.1:2":                               "by the kafka listener",
		two + "advertise_kafka_listeners: c=x:1":                        "names c, but kafka_listeners does not",
		two + "advertise_kafka_listeners: a=0.0.0.0:1":                  "at which clients reach this node",
		two + "advertise_kafka_listeners: a=bücher.example:1":           "is not NAME=HOST:PORT",
		two + "advertise_kafka_listeners: a=x:1,b=x:1":                  "both advertise x:1",
		two + "kafka_plaintext_listeners: default":                      "want a name from kafka_listeners",
		"tls_min_version: 1.2":                                          "the node has no TLS",
	} {
		require.ErrorContains(t, validate(file), want, file)
	}
}

package cli

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// read reads variables such as "TRACES_EXPORTER=otlp". "*" stands for EXPORTER_OTLP. Nothing connects.
func read(variables string) (traceSettings, error) {
	env := map[string]string{}
	for v := range strings.FieldsSeq(variables) {
		name, value, _ := strings.Cut(v, "=")
		env["OTEL_"+strings.Replace(name, "*", "EXPORTER_OTLP", 1)] = value
	}
	return readTraceSettings(func(name string) string { return env[name] })
}

func TestOffUnlessAsked(t *testing.T) {
	for _, variables := range []string{
		"", "*_ENDPOINT= TRACES_EXPORTER=", "SERVICE_NAME=x TRACES_SAMPLER=wrong SDK_DISABLED=wrong", "*_METRICS_ENDPOINT=http://127.0.0.1:1",
		"*_ENDPOINT=wrong SDK_DISABLED=TRUE", "*_ENDPOINT=wrong TRACES_EXPORTER=none", "TRACES_EXPORTER=zipkin SDK_DISABLED=true",
	} {
		s, err := read(variables)
		require.NoError(t, err, variables)
		require.Equal(t, exporterNone, s.exporter, variables)
	}
}

func TestTarget(t *testing.T) {
	for variables, want := range map[string]string{
		"TRACES_EXPORTER=console":                                                   "stderr",
		"TRACES_EXPORTER=OTLP":                                                      "http://localhost:4318/v1/traces",
		"TRACES_EXPORTER=otlp *_PROTOCOL=grpc":                                      "http://localhost:4317",
		"*_ENDPOINT=https://127.0.0.1:1/base/":                                      "https://127.0.0.1:1/base/v1/traces",
		"*_TRACES_ENDPOINT=http://127.0.0.1:1":                                      "http://127.0.0.1:1/",
		"*_ENDPOINT=x *_TRACES_ENDPOINT=http://[::1]/t":                             "http://[::1]/t",
		"*_ENDPOINT=http://127.0.0.1:1 *_PROTOCOL=grpc *_TRACES_PROTOCOL=http/json": "http://127.0.0.1:1/v1/traces",
	} {
		s, err := read(variables)
		require.NoError(t, err, variables)
		require.Equal(t, want, s.target(), variables)
	}
}

func TestSampler(t *testing.T) {
	for variables, want := range map[string]string{
		"":                          "ParentBased{root:AlwaysOnSampler,",
		"TRACES_SAMPLER=always_off": "AlwaysOffSampler",
		"TRACES_SAMPLER=traceidratio TRACES_SAMPLER_ARG=0.5":             "TraceIDRatioBased{0.5}",
		"TRACES_SAMPLER=parentbased_traceidratio TRACES_SAMPLER_ARG=.01": "ParentBased{root:TraceIDRatioBased{0.01},",
	} {
		s, err := read("TRACES_EXPORTER=console " + variables)
		require.NoError(t, err, variables)
		require.True(t, strings.HasPrefix(s.sampler.Description(), want), "%s: %s", variables, s.sampler.Description())
	}
}

func TestWrongValues(t *testing.T) {
	for variables, want := range map[string]string{
		"SDK_DISABLED=1":                                     `OTEL_SDK_DISABLED is "1"; want false or true`,
		"TRACES_EXPORTER=zipkin":                             `OTEL_TRACES_EXPORTER is "zipkin"; want otlp, console or none`,
		"*_ENDPOINT=127.0.0.1:1":                             `OTEL_EXPORTER_OTLP_ENDPOINT is "127.0.0.1:1"; want a URL`,
		"*_ENDPOINT=localhost:1":                             "want a URL",
		"*_ENDPOINT=http://":                                 "want a URL",
		"*_TRACES_ENDPOINT=http://u:secret@127.0.0.1:1":      "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT has a user",
		"*_TRACES_PROTOCOL=http":                             `OTEL_EXPORTER_OTLP_TRACES_PROTOCOL is "http"; want http/protobuf, http/json or grpc`,
		"*_COMPRESSION=zstd":                                 "want none or gzip",
		"*_TIMEOUT=10s":                                      "want a number of milliseconds",
		"*_HEADERS=a=b,secret":                               "item 2 of OTEL_EXPORTER_OTLP_HEADERS",
		"*_HEADERS=a=secret%":                                "item 1 of OTEL_EXPORTER_OTLP_HEADERS",
		"*_CERTIFICATE=missing.pem":                          "OTEL_EXPORTER_OTLP_CERTIFICATE: open missing.pem",
		"*_CERTIFICATE=trace_settings.go":                    "want a PEM file",
		"*_CLIENT_KEY=trace_settings.go":                     "must name a certificate and its key",
		"RESOURCE_ATTRIBUTES=zone":                           "item 1 of OTEL_RESOURCE_ATTRIBUTES",
		"BSP_MAX_QUEUE_SIZE=-1":                              "want a number of spans",
		"TRACES_SAMPLER=often":                               `OTEL_TRACES_SAMPLER is "often"`,
		"TRACES_SAMPLER=traceidratio TRACES_SAMPLER_ARG=10":  "want a share from 0 to 1",
		"TRACES_SAMPLER=traceidratio TRACES_SAMPLER_ARG=NaN": "want a share from 0 to 1",
	} {
		_, err := read("*_ENDPOINT=http://127.0.0.1:1 " + variables)
		require.ErrorContains(t, err, want, variables)
		require.NotContains(t, err.Error(), "secret")
	}
}

package cli

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"

	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"golang.org/x/net/http/httpguts"

	"github.com/wpd-io/wpd/internal/cli/output"
)

const (
	exporterOTLP    = "otlp"
	exporterConsole = "console"
	exporterNone    = "none"

	protocolProtobuf = "http/protobuf"
	protocolJSON     = "http/json"
	protocolGRPC     = "grpc"
)

// traceSettings is what the environment asks for.
type traceSettings struct {
	exporter    string
	protocol    string
	endpoint    string // the full URL
	sampler     sdktrace.Sampler
	samplerName string
}

func (s traceSettings) target() string { return cmp.Or(s.endpoint, "stderr") }

// traceEnvironment reads variables and collects what is wrong with them. The SDK alone would fall
// back to a default without a word. An empty variable counts as unset.
type traceEnvironment struct {
	getenv func(string) string
	errs   []error
}

func (e *traceEnvironment) get(name string) string { return strings.TrimSpace(e.getenv(name)) }

func (e *traceEnvironment) wrong(name, want string) {
	e.errs = append(e.errs, fmt.Errorf("%s is %.200q; want %s", name, e.get(name), want))
}

// otlp returns the name of an exporter's variable: the one for traces if that is set.
func (e *traceEnvironment) otlp(option string) string {
	if name := "OTEL_EXPORTER_OTLP_TRACES_" + option; e.get(name) != "" {
		return name
	}
	return "OTEL_EXPORTER_OTLP_" + option
}

// word returns one of the values. The first is the default.
func (e *traceEnvironment) word(name string, values ...string) string {
	v := cmp.Or(strings.ToLower(e.get(name)), values[0])
	if !slices.Contains(values, v) {
		e.wrong(name, output.OneOf(values))
	}
	return v
}

func (e *traceEnvironment) number(name, unit string, least, most int) {
	if n, err := strconv.Atoi(cmp.Or(e.get(name), strconv.Itoa(least))); err != nil || n < least || n > most {
		e.wrong(name, fmt.Sprintf("a number of %s from %d to %d", unit, least, most))
	}
}

// pairs checks a list of key=value. The error quotes nothing, because headers hold secrets.
func (e *traceEnvironment) pairs(name string, validKey func(string) bool) {
	if e.get(name) == "" {
		return
	}
	for i, pair := range strings.Split(e.get(name), ",") {
		key, value, ok := strings.Cut(pair, "=")
		if _, err := url.PathUnescape(value); !ok || err != nil || !validKey(strings.TrimSpace(key)) {
			e.errs = append(e.errs, fmt.Errorf("item %d of %s is malformed; want key=value, separated by commas, with percent-encoded values", i+1, name))
			return
		}
	}
}

// readTraceSettings checks nothing more once it is clear that no traces are wanted: the variables
// may be meant for other programs.
func readTraceSettings(getenv func(string) string) (traceSettings, error) {
	e := &traceEnvironment{getenv: getenv}
	asked := e.get("OTEL_TRACES_EXPORTER") != "" || e.get(e.otlp("ENDPOINT")) != ""
	if !asked || strings.EqualFold(e.get("OTEL_TRACES_EXPORTER"), exporterNone) || e.word("OTEL_SDK_DISABLED", "false", "true") == "true" {
		return traceSettings{exporter: exporterNone}, nil
	}
	s := traceSettings{exporter: e.word("OTEL_TRACES_EXPORTER", exporterOTLP, exporterConsole, exporterNone)}
	s.sampler, s.samplerName = e.sampler()
	e.pairs("OTEL_RESOURCE_ATTRIBUTES", func(key string) bool { return key != "" })
	const millisecondsMax, spansMax = 3_600_000, 1 << 20
	e.number("OTEL_BSP_SCHEDULE_DELAY", "milliseconds", 1, millisecondsMax)
	e.number("OTEL_BSP_EXPORT_TIMEOUT", "milliseconds", 0, millisecondsMax)
	e.number("OTEL_BSP_MAX_QUEUE_SIZE", "spans", 1, spansMax)
	e.number("OTEL_BSP_MAX_EXPORT_BATCH_SIZE", "spans", 1, spansMax)
	if s.exporter == exporterOTLP {
		s.protocol = e.word(e.otlp("PROTOCOL"), protocolProtobuf, protocolJSON, protocolGRPC)
		s.endpoint = e.endpoint(s.protocol)
		e.word(e.otlp("COMPRESSION"), "none", "gzip")
		e.number(e.otlp("TIMEOUT"), "milliseconds", 0, millisecondsMax)
		e.pairs(e.otlp("HEADERS"), httpguts.ValidHeaderFieldName)
		e.certificates()
	}
	return s, errors.Join(e.errs...)
}

func (e *traceEnvironment) endpoint(protocol string) string {
	name, example := e.otlp("ENDPOINT"), "http://localhost:4318"
	if protocol == protocolGRPC {
		example = "http://localhost:4317"
	}
	given := cmp.Or(e.get(name), example)
	if strings.ContainsAny(given, "@?") {
		e.errs = append(e.errs, fmt.Errorf("%s has a user or a query, which would not be sent; put credentials into OTEL_EXPORTER_OTLP_HEADERS", name))
		return ""
	}
	u, err := url.Parse(given)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "" {
		e.wrong(name, "a URL that starts with http:// or https://, such as "+example)
		return ""
	}
	switch {
	case protocol == protocolGRPC:
	case name == "OTEL_EXPORTER_OTLP_ENDPOINT": // the base of all signals
		u = u.JoinPath("v1/traces")
	case u.Path == "":
		u.Path = "/"
	}
	return u.String()
}

func (e *traceEnvironment) sampler() (sdktrace.Sampler, string) {
	name := e.word("OTEL_TRACES_SAMPLER", "parentbased_always_on", "parentbased_always_off", "parentbased_traceidratio", "always_on", "always_off", "traceidratio")
	root, parentBased := strings.CutPrefix(name, "parentbased_")
	sampler := sdktrace.AlwaysSample()
	switch root {
	case "always_off":
		sampler = sdktrace.NeverSample()
	case "traceidratio":
		ratio, err := strconv.ParseFloat(cmp.Or(e.get("OTEL_TRACES_SAMPLER_ARG"), "1"), 64)
		if err != nil || !(ratio >= 0 && ratio <= 1) {
			e.wrong("OTEL_TRACES_SAMPLER_ARG", "a share from 0 to 1, such as 0.01")
		}
		sampler, name = sdktrace.TraceIDRatioBased(ratio), fmt.Sprintf("%s %g", name, ratio)
	}
	if parentBased {
		sampler = sdktrace.ParentBased(sampler)
	}
	return sampler, name
}

func (e *traceEnvironment) certificates() {
	if name := e.otlp("CERTIFICATE"); e.get(name) != "" {
		if pem, err := os.ReadFile(e.get(name)); err != nil {
			e.errs = append(e.errs, fmt.Errorf("%s: %w", name, err))
		} else if !x509.NewCertPool().AppendCertsFromPEM(pem) {
			e.wrong(name, "a PEM file with certificates")
		}
	}
	cert := e.otlp("CLIENT_CERTIFICATE")
	key := strings.TrimSuffix(cert, "CERTIFICATE") + "KEY" // the exporter does not mix the two forms
	if e.get(cert) != "" || e.get(e.otlp("CLIENT_KEY")) != "" {
		if _, err := tls.LoadX509KeyPair(e.get(cert), e.get(key)); err != nil {
			e.errs = append(e.errs, fmt.Errorf("%s and %s must name a certificate and its key in PEM files: %w", cert, key, err))
		}
	}
}

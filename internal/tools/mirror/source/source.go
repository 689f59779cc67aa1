// Package source describes the Kafka cluster that a mirror copies: how to reach it, which of its topics are meant, and
// their settings in wpd's terms. It reads the login from the properties file of a Java or librdkafka client.
//
// A security setting that the package does not support is an error. Errors and warnings name
// settings and lines, and never quote a value that can be a secret.
package source

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"regexp"
	"strconv"
	"strings"
	"unicode"

	"github.com/twmb/franz-go/pkg/kgo"
)

// Options returns the options of a client of the source, and warnings for the operator. brokers
// take precedence over the file's bootstrap.servers. Either argument may be empty.
func Options(brokers []string, propertiesFile string) ([]kgo.Opt, []string, error) {
	p := &properties{}
	if propertiesFile != "" {
		var err error
		if p, err = readProperties(propertiesFile); err != nil {
			return nil, nil, fmt.Errorf("%s: %w", propertiesFile, err)
		}
	}
	seeds, err := seedBrokers(brokers, p)
	if err != nil {
		return nil, nil, err
	}
	opts, err := login(p)
	err = cmp.Or(p.checkEncoding(), err) // a garbled password or path is the cause of the other error
	if err != nil {
		return nil, nil, fmt.Errorf("%s: %w", propertiesFile, err)
	}
	var warnings []string
	for _, warning := range p.warnings {
		warnings = append(warnings, propertiesFile+": "+warning)
	}
	return append(opts, kgo.SeedBrokers(seeds...)), warnings, nil
}

var hostName = regexp.MustCompile(`^[\w.:%-]+$`)

func seedBrokers(given []string, p *properties) (seeds []string, _ error) {
	origin := "--from"
	inFile := p.get("bootstrap.servers", "metadata.broker.list")
	list := strings.Join(given, ",")
	if list == "" {
		origin = inFile.String()
		list = inFile.value
	}
	for i, broker := range strings.FieldsFunc(list, func(r rune) bool { return r == ',' || unicode.IsSpace(r) }) {
		if scheme, rest, found := strings.Cut(broker, "://"); found {
			secure := strings.Contains(strings.ToUpper(scheme), "SSL") || strings.Contains(strings.ToUpper(scheme), "SASL")
			if secure && p.get("security.protocol").value == "" {
				return nil, fmt.Errorf("%s: address %d names a protocol; set security.protocol in a properties file as well", origin, i+1)
			}
			broker = rest
		}
		host, port, err := net.SplitHostPort(broker)
		if err != nil {
			host, port = strings.Trim(broker, "[]"), "9092"
		}
		if _, err := strconv.ParseUint(port, 10, 16); err != nil || !hostName.MatchString(host) {
			return nil, fmt.Errorf("%s: address %d is not HOST:PORT; want for example kafka-1:9092,kafka-2:9092", origin, i+1)
		}
		seeds = append(seeds, net.JoinHostPort(host, port))
	}
	if len(seeds) == 0 {
		return nil, errors.New("the source has no address; give --from HOST:PORT, or a --from-config file with bootstrap.servers")
	}
	return seeds, nil
}

func login(p *properties) ([]kgo.Opt, error) {
	var opts []kgo.Opt
	protocol := p.get("security.protocol")
	name := strings.ToUpper(protocol.value)
	switch name {
	case "", "PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL":
	default:
		return nil, protocol.unsupported("PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL")
	}
	if strings.HasSuffix(name, "SSL") {
		config, err := tlsConfig(p)
		if err != nil {
			return nil, err
		}
		opts = append(opts, kgo.DialTLSConfig(config))
	}
	if strings.HasPrefix(name, "SASL") {
		mechanism, err := saslMechanism(p)
		if err != nil {
			return nil, err
		}
		opts = append(opts, kgo.SASL(mechanism))
	}
	if id := p.get("client.id").value; id != "" {
		opts = append(opts, kgo.ClientID(id))
	}
	if rack := p.get("client.rack").value; rack != "" {
		opts = append(opts, kgo.Rack(rack))
	}
	return opts, checkUnread(p, name)
}

var (
	securityKey = regexp.MustCompile(`(^|\.)(ssl|sasl|security|https|config\.providers|plugin\.library)(\.|$)`)
	// Files often hold the settings of a schema registry's client too.
	registryKey = regexp.MustCompile(`(^|\.)(schema\.registry|basic\.auth|bearer\.auth)\.`)
	// These say when a client logs in again, and not how.
	timingKey  = regexp.MustCompile(`^sasl\.login\.(refresh\.[a-z.]+|(connect|read)\.timeout\.ms|retry\.backoff(\.max)?\.ms)$`)
	ownKey     = regexp.MustCompile(`^(enable\.)?(ssl|sasl|security|https|config|plugin)\.`)
	separators = strings.NewReplacer("_", ".", "-", ".")
)

// checkUnread refuses the security settings that the login did not use, and warns of the others.
func checkUnread(p *properties, protocol string) error {
	var unused []string
	for _, s := range p.unread() {
		key := separators.Replace(strings.ToLower(s.key))
		switchedOff := strings.HasPrefix(key, "ssl.") && !strings.HasSuffix(protocol, "SSL") ||
			strings.HasPrefix(key, "sasl.") && !strings.HasPrefix(protocol, "SASL")
		switch {
		case key == "username" || key == "password":
			return fmt.Errorf(`line %d: %s is no setting; if it continues sasl.jaas.config, end the line before it with \`, s.line, key)
		case !securityKey.MatchString(key), registryKey.MatchString(key), timingKey.MatchString(key), s.value == "":
		case key != s.key || !ownKey.MatchString(key):
			// A Kafka Connect worker's file repeats its login with the prefixes producer. and consumer.
			if protocol == "" || key != s.key {
				return fmt.Errorf("%s is not a client's setting; want names such as security.protocol, in lower case and without a prefix", s)
			}
		case protocol == "":
			return fmt.Errorf("%s would have no effect, because security.protocol is not set; set it to SSL, SASL_SSL or SASL_PLAINTEXT", s)
		case switchedOff:
			p.warnf("%s has no effect, because security.protocol is %s", s, protocol)
			continue
		default:
			return fmt.Errorf("%s is not supported with this login; remove it if the source does not need it", s)
		}
		unused = append(unused, s.String())
	}
	if len(unused) > 0 {
		p.warnf("not used: %s", strings.Join(unused, ", "))
	}
	return nil
}

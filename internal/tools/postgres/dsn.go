package postgres

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"maps"
	"math/rand/v2"
	"net"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgpassfile"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/wpd-io/wpd"
)

// connectWait applies unless connect_timeout is set.
const connectWait = 10 * time.Second

// DSN holds the settings of a connection to PostgreSQL.
type DSN struct {
	hosts   []*pgconn.Config // one for each host, because each has its own password and address
	accept  []sessionCheck   // dial tries all hosts with the first, then with the next
	shuffle bool
}

// clientOptions are the options of libpq that pgconn would send to the server, with their variables.
var clientOptions = map[string]string{
	"hostaddr": "PGHOSTADDR", "load_balance_hosts": "PGLOADBALANCEHOSTS", "fallback_application_name": "",
	"keepalives": "", "keepalives_idle": "", "keepalives_interval": "", "keepalives_count": "",
	"gssencmode": "PGGSSENCMODE", "gsslib": "", "gssdelegation": "", "sslcompression": "",
	"ssl_min_protocol_version": "PGSSLMINPROTOCOLVERSION", "ssl_max_protocol_version": "PGSSLMAXPROTOCOLVERSION",
}

// unsupportedOptions are refused, because a connection without them would not be what the user asked for.
// So are their variables.
var unsupportedOptions = map[string]string{
	"sslcrl": "PGSSLCRL", "sslcrldir": "PGSSLCRLDIR", "requiressl": "PGREQUIRESSL", "requirepeer": "PGREQUIREPEER",
	"sslkeylogfile": "", "scram_client_key": "", "scram_server_key": "",
	"oauth_issuer": "", "oauth_client_id": "", "oauth_client_secret": "", "oauth_scope": "",
}

var (
	optionName  = regexp.MustCompile(`^[\w.]+$`)
	postgresURL = regexp.MustCompile(`(?s)^postgres(?:ql)?://([^@/]*@)?([^?]*)(\?.*)?$`) // user, hosts and database, query
	queryStart  = regexp.MustCompile(`\?\w+=`)
)

func invalidDSN(format string, args ...any) error {
	return refuse(wpd.ErrInvalid, "", "the connection settings are not valid: "+format, args...)
}

// ParseDSN reads a connection string or URL as pg_receivewal does, with the PG* variables, the password
// file and the service file. Its error never quotes the text, which may hold a password.
func ParseDSN(text string) (DSN, error) {
	if strings.HasPrefix(strings.ToLower(strings.TrimSpace(text)), "jdbc:") {
		return DSN{}, invalidDSN("this is a JDBC URL; want key=value pairs or a postgres:// URL")
	}
	// The first @ ends the password, so the rest of one would become the host and appear in errors.
	if m := postgresURL.FindStringSubmatch(text); m != nil && (strings.Contains(m[2], "@") || queryStart.MatchString(m[1])) {
		return DSN{}, invalidDSN("the URL has an @ that does not end the user and password; in those, write @ as %%40, / as %%2F and ? as %%3F")
	}
	all, options, err := parseHosts(text)
	if err != nil {
		return DSN{}, err
	}
	d := DSN{accept: sessionChecks(all.ValidateConnect), shuffle: options["load_balance_hosts"] == "random"}
	// Without TLS variants, pgconn lists each host once.
	hosts := append([]*pgconn.FallbackConfig{{Host: all.Host, Port: all.Port}}, all.Fallbacks...)
	addresses := make([]string, len(hosts))
	if options["hostaddr"] != "" {
		if addresses = strings.Split(options["hostaddr"], ","); len(addresses) != len(hosts) {
			return DSN{}, invalidDSN("host has %d values and hostaddr has %d; want as many of each", len(hosts), len(addresses))
		}
	}
	for i, host := range hosts {
		name := host.Host
		if filepath.IsAbs(name) {
			name = cmp.Or(addresses[i], name)
		} else if strings.Contains(name, "@") {
			return DSN{}, invalidDSN("a host has an @ in its name; want a name, an address or the directory of a socket")
		}
		config, err := parseWith(text, "host", name, "port", strconv.Itoa(int(host.Port)), "dbname", "replication")
		if err != nil {
			return DSN{}, err
		}
		config.Database, config.Password = all.Database, cmp.Or(config.Password, all.Password, socketPassword(text, config))
		if err := refuseDefaultCRL(config); err != nil {
			return DSN{}, err
		}
		if err := applyOptions(config, options, addresses[i]); err != nil {
			return DSN{}, err
		}
		d.hosts = append(d.hosts, config)
	}
	return d, nil
}

// parseHosts returns a config that lists each host once, and the values of clientOptions.
func parseHosts(text string) (*pgconn.Config, map[string]string, error) {
	config, err := parseWith(text, "sslmode", "disable", "port", "") // the ports may be those of hostaddr
	if err != nil {
		return nil, nil, err
	}
	for key := range config.RuntimeParams {
		if !optionName.MatchString(key) {
			return nil, nil, invalidDSN("want key=value pairs or a postgres:// URL")
		}
	}
	for key, variable := range unsupportedOptions {
		value, given := config.RuntimeParams[key]
		if value != "" {
			return nil, nil, invalidDSN("wpd does not support the option %s; leave it out", key)
		}
		inherited := os.Getenv(variable)
		off := inherited == "" || key == "requiressl" && inherited == "0"
		if !given && !off {
			return nil, nil, invalidDSN("wpd does not support the option %s, which %s sets; unset that variable", key, variable)
		}
	}
	options := map[string]string{}
	for key, variable := range clientOptions {
		value, given := config.RuntimeParams[key]
		if !given {
			value = os.Getenv(variable)
		}
		options[key] = value
	}
	if mode := options["gssencmode"]; mode != "" && mode != "disable" && mode != "prefer" {
		return nil, nil, invalidDSN("wpd has no GSSAPI encryption; want gssencmode=disable or prefer, and sslmode for encryption")
	}
	if mode := options["load_balance_hosts"]; mode != "" && mode != "disable" && mode != "random" {
		return nil, nil, invalidDSN("load_balance_hosts has an unknown value; want disable or random")
	}
	overrides := []string{"sslmode", "disable"}
	if options["hostaddr"] != "" && len(config.Fallbacks) == 0 && filepath.IsAbs(config.Host) { // the default host is a directory
		overrides = append(overrides, "host", options["hostaddr"])
	}
	config, err = parseWith(text, overrides...)
	return config, options, err
}

// parseWith parses text with pairs of keys and values added. The last value of a key counts.
func parseWith(text string, pairs ...string) (*pgconn.Config, error) {
	const probe = "wpd_probe"
	asURL := postgresURL.FindStringSubmatch(text)
	var added []string
	for pair := range slices.Chunk(append([]string{probe, "1"}, pairs...), 2) {
		if asURL != nil {
			added = append(added, pair[0]+"="+strings.ReplaceAll(url.QueryEscape(pair[1]), "+", "%20"))
		} else {
			added = append(added, pair[0]+"='"+strings.NewReplacer(`\`, `\\`, `'`, `\'`).Replace(pair[1])+"'")
		}
	}
	whole := text + " " + strings.Join(added, " ")
	if asURL != nil {
		query := append(strings.FieldsFunc(strings.TrimPrefix(asURL[3], "?"), func(r rune) bool { return r == '&' }), added...)
		whole = strings.TrimSuffix(text, asURL[3]) + "?" + strings.Join(query, "&")
	}
	config, err := pgconn.ParseConfig(whole)
	if err == nil && config.RuntimeParams[probe] == "" && strings.HasSuffix(strings.TrimSpace(text), "=") {
		return parseWith(text+"''", pairs...) // the last key has no value, and took the probe for one
	}
	if err != nil || config.RuntimeParams[probe] == "" {
		why := "want key=value pairs or a postgres:// URL"
		if e, ok := errors.AsType[*pgconn.ParseConfigError](err); ok {
			e.ConnString = ""
			if _, detail, _ := strings.Cut(e.Error(), "`: "); !strings.Contains(detail, "parse") && !strings.Contains(detail, "port") {
				why = detail
			}
		}
		return nil, invalidDSN("%s", why)
	}
	delete(config.RuntimeParams, probe)
	return config, nil
}

// refuseDefaultCRL returns an error if libpq would check the server's certificate against the list that it reads unasked.
func refuseDefaultCRL(config *pgconn.Config) error {
	_, given := config.RuntimeParams["sslcrl"]
	t := config.TLSConfig
	verifies := t != nil && (!t.InsecureSkipVerify || t.VerifyPeerCertificate != nil)
	if given || !verifies {
		return nil
	}
	home, _ := os.UserHomeDir() // without one, the file is not found
	path := home + "/.postgresql/root.crl"
	if _, missing := os.Stat(path); missing != nil {
		return nil
	}
	return invalidDSN("wpd cannot check the revoked certificates in %s; add sslcrl='' to connect without that check", path)
}

// socketPassword finds a line of the password file that names a socket's directory. Package pgconn only looks for localhost.
func socketPassword(text string, config *pgconn.Config) string {
	if !filepath.IsAbs(config.Host) || strings.Contains(text, "passfile") {
		return ""
	}
	home, _ := os.UserHomeDir() // without one, the file is not found
	file, err := pgpassfile.ReadPassfile(cmp.Or(os.Getenv("PGPASSFILE"), home+"/.pgpass"))
	if err != nil {
		return "" // as in libpq; the server says if it needs a password
	}
	return file.FindPassword(config.Host, strconv.Itoa(int(config.Port)), "replication", config.User)
}

// applyOptions makes the config of one host follow clientOptions. The address is its hostaddr, if any.
func applyOptions(config *pgconn.Config, options map[string]string, address string) error {
	maps.DeleteFunc(config.RuntimeParams, func(key, value string) bool {
		_, ours := clientOptions[key]
		_, unsupported := unsupportedOptions[key]
		return ours || unsupported || key == "replication" || key == "client_encoding" && value == "auto"
	})
	config.RuntimeParams["application_name"] = cmp.Or(config.RuntimeParams["application_name"], options["fallback_application_name"], defaultStandbyName)
	config.ConnectTimeout = cmp.Or(config.ConnectTimeout, connectWait)
	config.ValidateConnect = nil // it runs a query, which a replication connection refuses
	if address != "" {
		if _, err := netip.ParseAddr(address); err != nil {
			return invalidDSN("hostaddr has a value that is no IP address; give names in host")
		}
		config.LookupFunc = func(context.Context, string) ([]string, error) { return []string{address}, nil }
	}
	dialer, err := keepAliveDialer(options)
	if err != nil {
		return err
	}
	config.DialFunc = dialer.DialContext

	versions := map[string]uint16{"": 0, "tlsv1": tls.VersionTLS10, "tlsv1.1": tls.VersionTLS11, "tlsv1.2": tls.VersionTLS12, "tlsv1.3": tls.VersionTLS13}
	lowest, okLowest := versions[strings.ToLower(options["ssl_min_protocol_version"])]
	highest, okHighest := versions[strings.ToLower(options["ssl_max_protocol_version"])]
	if !okLowest || !okHighest {
		return invalidDSN("ssl_min_protocol_version or ssl_max_protocol_version has an unknown value; want one such as TLSv1.3")
	}
	for _, variant := range append([]*pgconn.FallbackConfig{{TLSConfig: config.TLSConfig}}, config.Fallbacks...) {
		if variant.TLSConfig != nil {
			variant.TLSConfig.MinVersion, variant.TLSConfig.MaxVersion = lowest, highest
		}
	}
	return nil
}

func keepAliveDialer(options map[string]string) (*net.Dialer, error) {
	numbers := map[string]int{"keepalives": 1}
	for _, key := range []string{"keepalives", "keepalives_idle", "keepalives_interval", "keepalives_count"} {
		if options[key] == "" {
			continue
		}
		n, err := strconv.ParseUint(options[key], 10, 31)
		if err != nil {
			return nil, invalidDSN("%s is no number; want 0 or more", key)
		}
		numbers[key] = int(n)
	}
	if numbers["keepalives"] == 0 {
		return &net.Dialer{KeepAlive: -1}, nil
	}
	return &net.Dialer{KeepAliveConfig: net.KeepAliveConfig{
		Enable:   true,
		Idle:     time.Duration(numbers["keepalives_idle"]) * time.Second,
		Interval: time.Duration(numbers["keepalives_interval"]) * time.Second,
		Count:    numbers["keepalives_count"],
	}}, nil
}

// sessionCheck returns an error unless a server is of the kind that target_session_attrs asks for.
type sessionCheck func(*pgconn.PgConn) error

func inRecovery(conn *pgconn.PgConn) bool { return conn.ParameterStatus("in_hot_standby") == "on" }

func readOnly(conn *pgconn.PgConn) bool {
	return inRecovery(conn) || conn.ParameterStatus("default_transaction_read_only") == "on"
}

// sessionChecks replaces a check of pgconn with ones that only use what the server reports unasked.
func sessionChecks(validate pgconn.ValidateConnectFunc) []sessionCheck {
	is := func(other pgconn.ValidateConnectFunc) bool {
		return reflect.ValueOf(validate).Pointer() == reflect.ValueOf(other).Pointer()
	}
	check := func(property func(*pgconn.PgConn) bool, want bool, otherwise error) sessionCheck {
		return func(conn *pgconn.PgConn) error {
			if property(conn) != want {
				return otherwise
			}
			return nil
		}
	}
	anyServer := func(*pgconn.PgConn) error { return nil }
	switch {
	case is(pgconn.ValidateConnectTargetSessionAttrsReadWrite):
		return []sessionCheck{check(readOnly, false, pgconn.ErrReadOnlyConnection)}
	case is(pgconn.ValidateConnectTargetSessionAttrsReadOnly):
		return []sessionCheck{check(readOnly, true, pgconn.ErrReadWriteConnection)}
	case is(pgconn.ValidateConnectTargetSessionAttrsPrimary):
		return []sessionCheck{check(inRecovery, false, pgconn.ErrStandbyConnection)}
	case is(pgconn.ValidateConnectTargetSessionAttrsStandby):
		return []sessionCheck{check(inRecovery, true, pgconn.ErrPrimaryConnection)}
	case is(pgconn.ValidateConnectTargetSessionAttrsPreferStandby):
		return []sessionCheck{check(inRecovery, true, pgconn.ErrPrimaryConnection), anyServer}
	}
	return []sessionCheck{anyServer}
}

// dial opens a replication connection to the first host that fits, and returns that host's config too.
// The defaults apply to settings that the DSN lacks.
func (d DSN) dial(ctx context.Context, defaults map[string]string) (*pgconn.PgConn, *pgconn.Config, error) {
	hosts := slices.Clone(d.hosts)
	if d.shuffle {
		rand.Shuffle(len(hosts), func(i, j int) { hosts[i], hosts[j] = hosts[j], hosts[i] })
	}
	var failures []error
	for _, accept := range d.accept {
		failures = nil
		for _, host := range hosts {
			config := replicationConfig(host, defaults)
			config.ValidateConnect = func(_ context.Context, conn *pgconn.PgConn) error { return accept(conn) }
			conn, err := pgconn.ConnectConfig(ctx, config)
			if err == nil {
				return conn, host, nil
			}
			if code := sqlState(err); code == codePassword || code == codePrivilege {
				return nil, nil, err
			}
			failures = append(failures, err)
		}
	}
	return nil, nil, errors.Join(failures...)
}

func replicationConfig(host *pgconn.Config, defaults map[string]string) *pgconn.Config {
	config := host.Copy()
	config.RuntimeParams["replication"] = "true"
	for key, value := range defaults {
		if config.RuntimeParams[key] == "" && !strings.Contains(config.RuntimeParams["options"], key) {
			config.RuntimeParams[key] = value
		}
	}
	return config
}

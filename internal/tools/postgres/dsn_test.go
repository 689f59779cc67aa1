package postgres

import (
	"crypto/tls"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
)

func TestDSNRefusalsHideThePassword(t *testing.T) {
	for dsn, message := range map[string]string{
		"jdbc:postgresql://127.0.0.1/db?user=u&password=hunter2": "JDBC",
		"jdbc:postgresql://127.0.0.1/db":                         "JDBC",
		"postgresql+psycopg://u:hunter2@127.0.0.1/db?a=b":        "postgres:// URL",
		"postgres://u:p@hunter2@127.0.0.1/db":                    "%40",
		"postgres://u:p@hunter2/x@127.0.0.1/db":                  "%40",
		"postgres://u:12/hunter2@127.0.0.1/db":                   "%2F",
		"postgres://127.0.0.1?password=p@hunter2":                "%40",
		"host=u:hunter2@127.0.0.1":                               "has an @",
		"password=hunter2 gssencmode=require":                    "GSSAPI",
		"password=hunter2 keepalives_idle=soon":                  "keepalives_idle is no number",
		"password=hunter2 hostaddr=localhost":                    "no IP address",
		"password=hunter2 host=a,b hostaddr=127.0.0.1":           "as many",
		"password=hunter2 sslcrl=list":                           "does not support the option sslcrl",
	} {
		_, err := ParseDSN(dsn)
		require.ErrorIs(t, err, wpd.ErrInvalid, dsn)
		require.ErrorContains(t, err, message, dsn)
		require.NotContains(t, err.Error(), "hunter2")
	}
}

func TestDSNPasswords(t *testing.T) {
	file := filepath.Join(t.TempDir(), "pgpass")
	require.NoError(t, os.WriteFile(file, []byte("a:5432:replication:u:one\nb:5433:replication:u:two\nc:*:shop:u:three\n/run/pg:*:replication:u:four\n"), 0o600))
	t.Setenv("PGPASSFILE", file)
	t.Setenv("PGPASSWORD", "")
	for text, want := range map[string][]string{
		"user=u host=a,b port=5432,5433 dbname=shop": {"one", "two"},
		"postgres://u@a:5432,b:5433/shop?":           {"one", "two"},
		"user=u host=a port=5432 password=":          {"one"},
		"user=u host=c dbname=shop":                  {"three"},
		"user=u host=/run/pg":                        {"four"},
		"user=u host=a password=YQ==":                {"YQ=="},
		"postgres://u:p%40s?s@a?sslmode=require":     {"p@s?s"},
		"postgres://a/db?password=p@ss":              {"p@ss"},
	} {
		d, err := ParseDSN(text)
		require.NoError(t, err, text)
		var got []string
		for _, host := range d.hosts {
			got = append(got, host.Password)
		}
		require.Equal(t, want, got, text)
	}
}

func TestDSNOptionsOfTheClient(t *testing.T) {
	d, err := ParseDSN("host=db,db hostaddr=127.0.0.1,127.0.0.2 sslmode=verify-full ssl_min_protocol_version=TLSv1.3 keepalives=1 gssencmode=prefer fallback_application_name=mine work_mem=1MB")
	require.NoError(t, err)
	require.Len(t, d.hosts, 2)
	second := d.hosts[1]
	require.Equal(t, map[string]string{"application_name": "mine", "work_mem": "1MB"}, second.RuntimeParams)
	require.Equal(t, "db", second.TLSConfig.ServerName)
	require.EqualValues(t, tls.VersionTLS13, second.TLSConfig.MinVersion)
	addresses, err := second.LookupFunc(t.Context(), second.Host)
	require.NoError(t, err)
	require.Equal(t, []string{"127.0.0.2"}, addresses)

	t.Setenv("PGHOST", "")
	t.Setenv("PGHOSTADDR", "127.0.0.1,::1")
	d, err = ParseDSN("port=1,2")
	require.NoError(t, err)
	require.Equal(t, []any{"::1", uint16(2)}, []any{d.hosts[1].Host, d.hosts[1].Port})

	dialer, err := keepAliveDialer(map[string]string{"keepalives_idle": "30", "keepalives_count": "3"})
	require.NoError(t, err)
	require.Equal(t, net.KeepAliveConfig{Enable: true, Idle: 30 * time.Second, Count: 3}, dialer.KeepAliveConfig)
}

func TestDSNRefusesChecksThatItCannotMake(t *testing.T) {
	for option, variable := range map[string]string{"sslcrl": "PGSSLCRL", "sslcrldir": "PGSSLCRLDIR", "requirepeer": "PGREQUIREPEER", "requiressl": "PGREQUIRESSL"} {
		t.Run(variable, func(t *testing.T) {
			t.Setenv(variable, "1")
			_, err := ParseDSN("host=db")
			require.ErrorIs(t, err, wpd.ErrInvalid)
			require.ErrorContains(t, err, variable)
			_, err = ParseDSN("host=db " + option + "=''")
			require.NoError(t, err)
		})
	}

	home := t.TempDir()
	t.Setenv("HOME", home)
	require.NoError(t, os.Mkdir(home+"/.postgresql", 0o700))
	require.NoError(t, os.WriteFile(home+"/.postgresql/root.crl", nil, 0o600))
	for dsn, refused := range map[string]bool{"sslmode=verify-full": true, "sslmode=verify-ca": true, "sslmode=verify-full sslcrl=''": false, "sslmode=prefer": false} {
		_, err := ParseDSN("host=db " + dsn)
		require.Equal(t, refused, err != nil, "%s: %v", dsn, err)
	}
}

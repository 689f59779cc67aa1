package source_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"

	"github.com/wpd-io/wpd/internal/tools/mirror/source"
)

func file(t *testing.T, content string) string {
	path := filepath.Join(t.TempDir(), "f")
	require.NoError(t, os.WriteFile(path, []byte(content), 0o600))
	return path
}

// clientOf returns a client that is never used, and so never connects.
func clientOf(t *testing.T, properties string) (*kgo.Client, []string) {
	t.Helper()
	opts, warnings, err := source.Options([]string{"127.0.0.1:1"}, file(t, properties))
	require.NoError(t, err)
	c, err := kgo.NewClient(append(opts, kgo.DisableClientMetrics())...)
	require.NoError(t, err)
	t.Cleanup(c.Close)
	return c, warnings
}

func firstMessage(t *testing.T, properties string) (mechanism, message string, _ error) {
	t.Helper()
	c, _ := clientOf(t, properties)
	m := c.OptValue(kgo.SASL).([]sasl.Mechanism)[0]
	_, b, err := m.Authenticate(t.Context(), "broker")
	return m.Name(), string(b), err
}

const (
	plain = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n"
	jaas  = "sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required "
)

func TestPasswords(t *testing.T) {
	var utf16 strings.Builder
	for _, c := range "\ufeff" + plain + jaas + `username="u" password="pä";` {
		utf16.Write([]byte{byte(c), byte(c >> 8)})
	}
	for properties, password := range map[string]string{
		plain + jaas + `username="u" password="a b;=#'";`:                                                 `a b;=#'`,
		plain + jaas + `username='u' password='a"b';`:                                                     `a"b`,
		plain + jaas + `username = u password = p`:                                                        `p`,
		plain + jaas + `username\="u" password\="a\\"b\\\\c\u00e4\ud83d\ude00";`:                          `a"b\cä😀`,
		plain + jaas + "\\\r\n\tusername=\"u\" \\ \r\n  password=\"p\";\r\n":                              `p`,
		"# Gr\xfc\xdfe\ngroup.id=\xe4\n" + plain + jaas + `username="u" password="pä";`:                   `pä`,
		plain + "sasl.username=u\nsasl.password=a\\n#b\\\nacks=1":                                         `a\n#b\`,
		"! c\n security.protocol : sasl_ssl \nsasl.mechanisms plain\nsasl.username=u\rsasl.password = p=": `p=`,
		utf16.String(): `pä`,
	} {
		_, message, err := firstMessage(t, properties)
		require.NoError(t, err)
		require.Equal(t, "\x00u\x00"+password, message, properties)
	}
	for _, name := range []string{"SCRAM-SHA-256", "SCRAM-SHA-512"} {
		mechanism, message, err := firstMessage(t, plain+"sasl.mechanism="+name+"\n"+jaas+`username="u" password="p" tokenauth="true";`)
		require.NoError(t, err)
		require.Equal(t, name, mechanism)
		require.Regexp(t, "n=u,.*tokenauth=true", message)
	}
}

func TestRefusedSettings(t *testing.T) {
	const login = plain + jaas + `username="u" password="hunter2";` + "\n"
	for properties, want := range map[string]string{
		"sasl.username=u\nsasl.password=hunter2":                     "security.protocol is not set",
		plain + "sasl.username=u\nsasl.password=hunter2\xe4":         "sasl.password (line 4): the value is not UTF-8",
		"\ufeff" + plain + jaas + "username=u password=hunter2\xe4;": "sasl.jaas.config (line 3): the value is not UTF-8",
		"security.protocol=SSL\nssl.ca.location=hunter2\xe4":         "ssl.ca.location (line 2): the value is not UTF-8",
		"a\x00=\x00b\x00":       "UTF-16 without a byte order mark",
		"# a comment":           "no settings",
		"security.protocol=TLS": "TLS is not supported",
		"security.protocol=SSL\\\nssl.key.password=hunter2":          "the value is not supported",
		"security.protocol=SASL_SSL":                                 "GSSAPI",
		"KAFKA_SECURITY_PROTOCOL=SSL":                                "not a client's setting",
		"consumer.security.protocol=SSL":                             "not a client's setting",
		"security.protocol=SSL\nssl.crl.location=hunter2":            "ssl.crl.location (line 2) is not supported",
		"security.protocol=SSL\nssl.keystore.type=PKCS11":            "PKCS11 is not supported",
		"security.protocol=SSL\nssl.enabled.protocols=TLSv1":         "want TLSv1.2 or TLSv1.3",
		"security.protocol=SSL\nssl.ca.location=hunter2":             "cannot read the file",
		"security.protocol=SSL\nssl.key.pem=hunter2":                 "has no certificate",
		login + "config.providers=env":                               "config.providers (line 4) is not supported",
		login + "sasl.client.callback.handler.class=x":               "is not supported",
		login + "sasl.password=other":                                "differs from sasl.jaas.config",
		plain + "sasl.username=u":                                    "needs a user and a password",
		plain + jaas + "\nusername=\"u\"\npassword=\"hunter2\";":     "each line that is continued",
		plain + jaas + `username="u" password=“hunter2”;`:            "straight quotes",
		plain + jaas + `username="u" password="a"hunter2";`:          "option 2 cannot be read",
		plain + jaas + `username="u" password="\uhunter2";`:          "four hexadecimal digits",
		plain + jaas + `username="u" password="hunter2" keyTab="k";`: "keyTab is not supported",
		plain + "sasl.jaas.config=x.IAMLoginModule required;":        "login module is not supported",
		plain + "sasl.jaas.config=hunter2":                           "does not begin with a login module",
	} {
		_, _, err := source.Options([]string{"b"}, file(t, properties))
		require.ErrorContains(t, err, want, properties)
		require.NotContains(t, err.Error(), "hunter2")
	}
}

func TestUnusedSettingsAreNamed(t *testing.T) {
	_, warnings := clientOf(t, "security.protocol=PLAINTEXT\nssl.key.password=hunter2\nsession.timeout.ms=1\nhunter2\nbasic.auth.user.info=u:hunter2\nschema.registry.ssl.keystore.type=x")
	require.Len(t, warnings, 2)
	require.Contains(t, warnings[0], "ssl.key.password (line 2) has no effect")
	require.Contains(t, warnings[1], "not used: session.timeout.ms (line 3), line 4, basic.auth.user.info (line 5)")
}

func TestBrokers(t *testing.T) {
	path := file(t, `bootstrap.servers=PLAINTEXT\://a\:1, b,[::1]:2`)
	for given, want := range map[string][]string{"": {"a:1", "b:9092", "[::1]:2"}, "c:3,d:4": {"c:3", "d:4"}} {
		opts, _, err := source.Options([]string{given}, path)
		require.NoError(t, err)
		c, err := kgo.NewClient(append(opts, kgo.DisableClientMetrics())...)
		require.NoError(t, err)
		require.Equal(t, want, c.OptValue(kgo.SeedBrokers))
		c.Close()
	}
	for given, want := range map[string]string{"": "no address", "SASL_SSL://a:1": "set security.protocol", "u:hunter2@a:1": "not HOST:PORT"} {
		_, _, err := source.Options([]string{given}, "")
		require.ErrorContains(t, err, want)
		require.NotContains(t, err.Error(), "hunter2")
	}
}

func TestClientCredentials(t *testing.T) {
	provider := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		if id, secret, _ := r.BasicAuth(); id != "id" || secret != "right" || r.FormValue("scope") != "a b" {
			http.Error(w, `{"error":"hunter2"}`, http.StatusUnauthorized)
			return
		}
		_, _ = fmt.Fprint(w, `{"access_token":"token","token_type":"Bearer"}`) // the client would fail
	}))
	defer provider.Close()
	common := "security.protocol=SASL_SSL\nsasl.mechanism=OAUTHBEARER\nsasl.oauthbearer.token.endpoint.url=" + provider.URL + "\n"
	java := common + `sasl.jaas.config=a.OAuthBearerLoginModule required clientId="id" clientSecret="right" scope="a b" extension_pool="p";`
	librdkafka := common + "sasl.oauthbearer.method=oidc\nsasl.oauthbearer.client.id=id\nsasl.oauthbearer.client.secret=right\nsasl.oauthbearer.scope=a b\nsasl.oauthbearer.extensions=pool=p"
	for _, properties := range []string{java, librdkafka} {
		_, message, err := firstMessage(t, properties)
		require.NoError(t, err)
		require.Contains(t, message, "auth=Bearer token\x01pool=p\x01")
		_, _, err = firstMessage(t, strings.Replace(properties, "right", "hunter2", 1))
		require.ErrorContains(t, err, "status 401")
		require.NotContains(t, err.Error(), "hunter2")
	}
}

func TestPatterns(t *testing.T) {
	patterns, err := source.ParsePatterns([]string{"orders.*, clicks", "_*"})
	require.NoError(t, err)
	for topic, want := range map[string]bool{"orders.eu": true, "orders2": false, "clicks": true, "clicks2": false, "_schemas": true, "__consumer_offsets": false} {
		require.Equal(t, want, patterns.Match(topic), topic)
	}
	for _, wrong := range [][]string{nil, {""}, {".*"}, {"a|b"}, {"*.eu"}, {"__consumer_offsets"}} {
		_, err := source.ParsePatterns(wrong)
		require.Error(t, err, wrong)
	}
}

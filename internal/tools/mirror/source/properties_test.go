package source_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestJAASComments(t *testing.T) {
	const module = "sasl.jaas.config=/* first */ a.PlainLoginModule /* it's */ required "
	for properties, password := range map[string]string{
		module + `username="u" password="p"; // the mirror's login`:          `p`,
		module + `username="u"/* password="old" */password= /* new */ "p";`:  `p`,
		jaas + `// a user\n username="u" /* two\nlines */ password="p";/**/`: `p`,
		jaas + `username="u" password="a/*b*/c//d";`:                         `a/*b*/c//d`,
		jaas + `username=u password=//a/*b; // bare`:                         `//a/*b`,
	} {
		_, message, err := firstMessage(t, plain+properties)
		require.NoError(t, err)
		assert.Equal(t, "\x00u\x00"+password, message, properties)
	}
}

func TestSettingsWithoutEffectAreNamed(t *testing.T) {
	const tls = "security.protocol=SSL\n"
	for properties, want := range map[string]string{
		tls + "ssl.truststore.password=hunter2":                                   "ssl.truststore.password (line 2) has no effect",
		tls + "ssl.keystore.password=hunter2":                                     "ssl.keystore.password (line 2) has no effect",
		tls + "ssl.key.password=hunter2":                                          "ssl.key.password (line 2) has no effect",
		tls + "ssl.protocol=TLSv1.2":                                              "ssl.protocol (line 2) has no effect",
		plain + jaas + `username="u" password="hunter2" serviceName="kafka";`:     "serviceName has no effect",
		plain + "sasl.mechanisms=SCRAM-SHA-256\nsasl.username=u\nsasl.password=p": "sasl.mechanisms (line 3) replaces line 2",
	} {
		_, warnings := clientOf(t, properties)
		assert.Contains(t, strings.Join(warnings, "\n"), want)
		assert.NotContains(t, strings.Join(warnings, "\n"), "hunter2")
	}
}

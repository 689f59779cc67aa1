package certs

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/binary"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf16"

	"github.com/stretchr/testify/require"
)

func inUTF16(order binary.AppendByteOrder, text string) string {
	var b []byte
	for _, unit := range utf16.Encode([]rune(text)) {
		b = order.AppendUint16(b, unit)
	}
	return string(b)
}

func fileWith(t *testing.T, content string) string {
	path := filepath.Join(t.TempDir(), "file")
	require.NoError(t, os.WriteFile(path, []byte(content), 0o600))
	return path
}

func TestFilesAsPeopleSaveThem(t *testing.T) {
	ca, other := must(NewAuthority(time.Hour)), must(NewAuthority(time.Hour))
	pair, key := must(ca.Node("n1", nil, time.Hour)), NewGossipKey()
	crlf := strings.NewReplacer("\n", "\r\n").Replace
	for name, save := range map[string]func(string) string{
		"no last newline": strings.TrimSpace,
		"CRLF":            crlf,
		"CR":              strings.NewReplacer("\n", "\r").Replace,
		"byte order mark": func(s string) string { return "\ufeff" + s },
		"concatenated":    func(s string) string { return "\ufeff#first-file-of-two\n\ufeff" + s },
		"comments":        func(s string) string { return "\n#production-root-token\n \t# Grüße\n\n" + s + "#end" },
		"Latin-1 comment": func(s string) string { return "# Gr\xfc\xdfe\n" + s },
		"UTF-16LE":        func(s string) string { return inUTF16(binary.LittleEndian, "\ufeff# 上\r\n"+crlf(s)) },
		"UTF-16BE":        func(s string) string { return inUTF16(binary.BigEndian, "\ufeff"+s) },
	} {
		t.Run(name, func(t *testing.T) {
			const tokens = " \tfirst#token\u200b\u00a0\nsecond-token # since May\n"
			require.Equal(t, []string{"first#token", "second-token"}, must(ParseTokens([]byte(save(tokens)), 1)))
			require.Equal(t, "first#token", must(LoadToken(fileWith(t, save(tokens)), nil)).Token())
			require.Equal(t, must(parseGossipKeys("", key)), must(LoadGossipKeys(fileWith(t, save(string(key))), nil))())
			_, err := Load(Files{
				Cert: fileWith(t, save(string(pair.Cert))), Key: fileWith(t, save(string(pair.Key))),
				CA: fileWith(t, save(string(ca.Cert)+string(other.Cert))),
			}, Node, nil)
			require.NoError(t, err)
		})
	}
}

func TestBadTokenFilesNameTheCause(t *testing.T) {
	for content, cause := range map[string]string{
		"\ufeff\r\n":                    "is empty",
		"#secret-behind-a-hash":         "only comments",
		"\n\nBearer secret":             "line 3 has a space",
		"\u201csecret\u201d":            "not printable ASCII",
		"secret":                        "line 1 has 6 characters, want 8 to 12288",
		"\xff\xfe\x00\x00s\x00\x00\x00": "UTF-32",
		"secret-one\n" + inUTF16(binary.LittleEndian, "secret-two\r\n"): "in part UTF-16",
		inUTF16(binary.LittleEndian, "secret-one"):                      "without a byte order mark",
		inUTF16(binary.BigEndian, "secret-one"):                         "without a byte order mark",
	} {
		_, err := ParseTokens([]byte(content), 8)
		require.ErrorContains(t, err, cause)
		require.NotContains(t, err.Error(), "secret")
	}
}

func TestExpiryFollowsTheIssuers(t *testing.T) {
	authority := func(name string, lifetime time.Duration, by *Authority) *Authority { // NewAuthority allows no intermediates
		p := must(issue(&x509.Certificate{Subject: pkix.Name{CommonName: name}, IsCA: true, KeyUsage: x509.KeyUsageCertSign}, lifetime, by))
		return must(authorityOf(p.Cert, p.Key))
	}
	root := authority("root", 10*time.Hour, nil)
	intermediate := authority("intermediate", time.Hour, root)
	pair := intermediate.Pair
	intermediate.Expires = root.Expires // or issue would shorten the leaf's life
	leaf := must(intermediate.Node("n1", nil, 5*time.Hour))
	require.True(t, leaf.Expires.After(pair.Expires))
	chain, key := slices.Concat(leaf.Cert, pair.Cert), fileWith(t, string(leaf.Key))
	excess := must(NewAuthority(time.Minute)).Cert
	for name, f := range map[string]Files{
		"behind the leaf":    {Cert: fileWith(t, string(chain)), Key: key, CA: fileWith(t, string(root.Cert))},
		"with no authority":  {Cert: fileWith(t, string(chain)), Key: key},
		"as the authority":   {Cert: fileWith(t, string(leaf.Cert)), Key: key, CA: fileWith(t, string(pair.Cert))},
		"with an unused one": {Cert: fileWith(t, string(chain)+string(excess)), Key: key, CA: fileWith(t, string(root.Cert)+string(excess))},
	} {
		require.Equal(t, pair.Expires, must(Load(f, Server, nil)).Expires(), name)
	}
	_, verified, err := parsePair(chain, leaf.Key)
	require.NoError(t, err)
	peer, _ := PeerOf(&tls.ConnectionState{VerifiedChains: [][]*x509.Certificate{verified}})
	require.Equal(t, pair.Expires, peer.Expires)
}

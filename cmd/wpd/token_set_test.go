package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/node"
)

func TestSetAndLogins(t *testing.T) {
	clitest.OnFakeTime(t, func(t *testing.T, base *clitest.World) {
		root, audit := clitest.InputFile(t, "0123456789abcdef"), filepath.Join(t.TempDir(), "audit")
		w := base.Serve(node.Config{Bucket: "mem://", Auth: node.AuthConfig{RootTokenFile: root, AuditLog: audit}})
		w.Flags = append(w.Flags, "--token-file", root)
		password := clitest.InputFile(t, "planted password\r\n")

		require.Empty(t, w.OK("token", "create", "orders", "--certificate", "Order Service", "--allow", "read,append:a", "--expires", "1h"))
		require.Empty(t, w.OK("token", "create", "billing", "--user", "Billing App", "--password-file", password, "--allow", "read:a"))
		require.Contains(t, w.Fails(exit.Usage, "token", "create", "x", "--certificate", "Order Service", "--allow", "admin"), `that of token "orders"`)
		w.Fails(exit.Usage, "token", "create", "x", "--certificate", "", "--allow", "admin")
		w.Fails(exit.Usage, "token", "create", "x", "--certificate", "x", "--client-cert", "--allow", "admin")
		w.Fails(exit.Usage, "token", "set", "billing", "--password-file", clitest.InputFile(t, "\n"))
		require.Empty(t, w.OK("token", "create", "team", "--claim", "groups=Order Team", "--allow", "read:a"))
		require.Regexp(t, `team +claim "groups=Order Team" +active`, w.OK("token", "list"))
		w.Fails(exit.Usage, "token", "create", "x", "--claim", "", "--allow", "admin")
		w.Fails(exit.Usage, "token", "create", "x", "--claim", "a=b", "--client-cert", "--allow", "admin")
		for _, subject := range []string{"CN=Order Service,O=Shop", "User:CN=x", "/O=Shop/CN=x", "O = Shop, CN = x", "SERIALNUMBER=1,CN=x"} {
			require.Contains(t, w.Fails(exit.Usage, "token", "create", "x", "--certificate", subject, "--allow", "admin"), "give only the common name")
		}
		w.OK("token", "create", "uri", "--certificate", "ldap://example.com/o=Shop,cn=x", "--allow", "read:a", "--allow", "read:b")
		require.Contains(t, w.Fails(exit.Usage, "token", "create", "x", "--certificate", "A", "--certificate", "B", "--allow", "admin"), `given as "A" and as "B"`)
		require.Contains(t, w.Fails(exit.Usage, "token", "set", "orders", "--max-logs", "1", "--max-logs", "2"), `given as "1" and as "2"`)
		w.Fails(exit.Usage, "token", "set", "billing")
		w.Fails(exit.NotFound, "token", "set", "nobody", "--allow", "admin")

		w.OK("token", "set", "orders", "--remove", "append:a", "--add", "describe:*", "--expires", "never", "--max-logs", "3")
		require.Regexp(t, `orders +certificate "Order Service" +active +never +0 of 3 .* read:a describe:\*`, w.OK("token", "list"))
		w.Fails(exit.Conflict, "token", "set", "orders", "--allow", "admin", "--if-version", "1")
		require.Contains(t, w.Said("token", "set", "orders", "--allow", "read:a"), "dropped describe:*")
		p := w.Go("token", "set", "billing", "--password-file", "-")
		p.Send("planted again\n")
		require.NoError(t, p.In.Close())
		code, _ := p.End()
		require.Zero(t, code, p.Said())
		require.Contains(t, p.Said(), "changed the password")

		lines, err := os.ReadFile(audit)
		require.NoError(t, err)
		require.Regexp(t, `SetToken.*"remove":\["append:a"\].*"result":"ok"`, string(lines))
		require.Regexp(t, `SetToken.*"name":"billing","new_password":true`, string(lines))
		require.NotRegexp(t, "planted|verifier", string(lines)+w.OK("token", "list", "-o", "json"))
	})
}

package main

import (
	"net/http"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/node"
)

func TestCommandsOutlastTheirToken(t *testing.T) {
	clitest.OnFakeTime(t, func(t *testing.T, base *clitest.World) {
		root := clitest.InputFile(t, "\ufeff#production-root-token\r\nthe-real-root-token\r\n")
		addr := base.Serve(node.Config{Bucket: "mem://", Auth: node.AuthConfig{RootTokenFile: root}}).Node.Addr().String()
		admin := base.At("--addr", addr, "--token-file", root)
		admin.OK("append", "a", clitest.InputFile(t, "one\n"), "--create")
		token := func(name string) string { return admin.OK("token", "create", name, "--allow", "admin") }
		file := clitest.InputFile(t, token("old"))
		app := base.At("--addr", addr, "--token-file", file)
		tail, stat := app.Go("tail", "a", "-n", "1"), app.Go("stat", "--interval", "100ms", "-o", "json")
		require.Equal(t, "one", tail.Line())
		stat.Line()

		require.NoError(t, os.WriteFile(file, []byte(token("new")), 0o600))
		admin.OK("token", "revoke", "old")
		admin.OK("append", "a", clitest.InputFile(t, "two\n"))
		require.Equal(t, "two", tail.Line())
		admin.OK("token", "revoke", "new")
		for _, p := range []*clitest.Process{tail, stat} {
			code, _ := p.End()
			require.Equal(t, exit.NotAllowed, code)
			require.Regexp(t, `new\W+was revoked`, p.Said())
		}
	})
}

func TestAppendToClosedLogIsAConflict(t *testing.T) {
	t.Parallel()
	s := clitest.Serve(t, "dev").WaitReady()
	r, err := http.NewRequestWithContext(t.Context(), http.MethodPut, "http://"+s.HTTP+"/v1/stream/a", nil)
	require.NoError(t, err)
	r.Header.Set("Stream-Closed", "true")
	response, err := http.DefaultClient.Do(r)
	require.NoError(t, err)
	require.NoError(t, response.Body.Close())
	require.Equal(t, http.StatusCreated, response.StatusCode)
	w := &clitest.World{T: t, Flags: []string{"--addr", s.GRPC}}
	input := clitest.InputFile(t, "one\ntwo\n")
	require.Contains(t, w.Fails(exit.Conflict, "append", "a", input), "the log was closed")
	require.Contains(t, w.Fails(exit.Conflict, "append", "a", input, "--atomic"), "the log was closed")
}

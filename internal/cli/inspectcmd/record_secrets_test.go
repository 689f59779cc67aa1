package inspectcmd

import (
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
)

func TestCommandsShowNoVerifier(t *testing.T) {
	token := fsm.Token{Name: "billing", User: "billing", Verifier: "v", DecoyKey: "k"}
	for _, c := range []*fsmpb.Command{fsm.NewCreateToken(token), fsm.NewSetToken(token)} {
		b, err := proto.Marshal(c)
		require.NoError(t, err)
		text, err := commandText(b)
		require.NoError(t, err)
		require.Contains(t, string(text), "billing")
		require.NotRegexp(t, "verifier|decoy", string(text))
	}
}

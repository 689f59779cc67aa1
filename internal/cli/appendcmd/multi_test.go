package appendcmd

import (
	"context"
	"io"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestReadMultiIsInterruptedWhileItsInputIsOpen(t *testing.T) {
	ctx, interrupt := context.WithCancel(t.Context())
	in, input := io.Pipe()
	defer input.Close()
	go func() {
		_, _ = io.WriteString(input, `{"log":"a","data":"x"}`+"\n") // it returns once the line is read
		interrupt()
	}()
	parts, err := awaitMulti(ctx, in, nil)
	require.ErrorIs(t, err, context.Canceled)
	require.Empty(t, parts)
}

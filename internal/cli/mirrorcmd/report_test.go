package mirrorcmd

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/tools/mirror/fetch"
)

func TestLargeBatchIsOverALimit(t *testing.T) {
	code, _ := exit.Classify(explainPartial(fetch.ErrTooLarge))
	assert.Equal(t, exit.Limit, code)
}

package fragment

import (
	"testing"

	"github.com/wpd-io/wpd/internal/dev/testenv"
)

func TestMain(m *testing.M) {
	testenv.Prepare()
	m.Run()
}

package peer

import (
	"testing"

	"go.uber.org/goleak"

	"trivet/internal/bufpool"
)

func TestMain(m *testing.M) {
	bufpool.Overwrite = true // lets every test detect a buffer that is read after Put
	goleak.VerifyTestMain(m)
}

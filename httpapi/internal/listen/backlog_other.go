//go:build !linux

package listen

import (
	"net"
	"time"
)

func queuedState(net.Conn) (waited time.Duration, closed bool) { return 0, false }

func awaitReset(net.Conn, time.Duration) bool { return false }

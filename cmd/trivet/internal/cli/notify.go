package cli

import (
	"context"
	"net"
	"os"
	"strings"
	"time"

	"trivet/raftnode"
)

// NotifySocket is the variable that systemd sets for a service with Type=notify.
const NotifySocket = "NOTIFY_SOCKET"

// Notify sends state lines such as READY=1 to systemd; see sd_notify(3). It does nothing outside
// systemd, and ignores errors.
func Notify(lines ...string) {
	path := os.Getenv(NotifySocket)
	if path == "" {
		return
	}
	conn, err := net.DialUnix("unixgram", nil, &net.UnixAddr{Name: path, Net: "unixgram"})
	if err != nil {
		return
	}
	defer conn.Close()
	_, _ = conn.Write([]byte(strings.Join(lines, "\n")))
}

// StatusLine returns the STATUS= assignment that makes `systemctl status` show text for the service.
func StatusLine(text string) string {
	return "STATUS=" + strings.Join(strings.Fields(text), " ") // a newline would start another assignment
}

// statusInterval is the interval at which readiness is checked for changes.
const statusInterval = time.Second

// NotifyReady reports startup to systemd, and starts a goroutine that reports readiness changes until ctx is
// done. A member counts as started as soon as it listens, because it may not become ready until its peers are
// started.
func NotifyReady(ctx context.Context, node *raftnode.Node) {
	if os.Getenv(NotifySocket) == "" {
		return
	}
	last := readiness(node)
	Notify("READY=1", last)
	go func() {
		look := time.NewTicker(statusInterval)
		defer look.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case <-look.C:
			}
			if now := readiness(node); now != last && ctx.Err() == nil {
				last = now
				Notify(now)
			}
		}
	}()
}

// readiness returns the status line for a started member.
func readiness(node *raftnode.Node) string {
	if reasons := node.Ready(0); len(reasons) > 0 {
		return StatusLine("not ready: " + strings.Join(reasons, "; "))
	}
	return StatusLine("ready")
}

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

// Notify tells systemd how the node does: lines such as READY=1, see sd_notify(3). It does nothing if no
// systemd wants to know. A message that does not arrive is no reason to stop, so errors are ignored.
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

// StatusLine is the line that `systemctl status` shows of the service.
func StatusLine(text string) string {
	return "STATUS=" + strings.Join(strings.Fields(text), " ") // a line break would begin another assignment
}

// statusEvery is how often the status is compared with the last one that was sent.
const statusEvery = time.Second

// NotifyReady says that the node takes requests, and then, until ctx ends, what it still waits for. A node
// counts as started as soon as it listens: it may have to wait for others that are started after it.
func NotifyReady(ctx context.Context, node *raftnode.Node) {
	if os.Getenv(NotifySocket) == "" {
		return
	}
	last := readiness(node)
	Notify("READY=1", last)
	go func() {
		look := time.NewTicker(statusEvery)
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

// readiness is the status of a node that listens.
func readiness(node *raftnode.Node) string {
	if reasons := node.Ready(0); len(reasons) > 0 {
		return StatusLine("not ready: " + strings.Join(reasons, "; "))
	}
	return StatusLine("ready")
}

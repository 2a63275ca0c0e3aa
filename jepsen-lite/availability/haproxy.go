package availability

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"

	"trivet/internal/testing/testports"
	"trivet/jepsen-lite/cluster"
)

// tcpBalancer is the least helpful balancer: it has no health checks.
const tcpBalancer = `listen trivet
    mode tcp
    bind :7070
    balance roundrobin
    timeout connect 300ms
    timeout client 10m
    timeout server 10m
    option redispatch 1
    server n1 10.0.0.1:7071
`

var (
	serverLine  = regexp.MustCompile(`(?m)^ *server .*\n`)
	sslSettings = regexp.MustCompile(` ssl .*`)
)

// startHAProxy runs a configuration with this cluster's addresses and certificates, and returns its URL.
func (t *trial) startHAProxy(ctx context.Context, name, config string) (string, error) {
	config = serverLine.ReplaceAllStringFunc(config, func(line string) (lines string) {
		if !strings.Contains(line, "10.0.0.1:7071") {
			return ""
		}
		for _, n := range t.env.Nodes {
			_, address, _ := strings.Cut(n.URL, "://")
			lines += strings.NewReplacer("n1", n.ID, "10.0.0.1:7071", address).Replace(line)
		}
		return lines
	})
	scheme := "http"
	if t.tls {
		// A member's certificate also covers the balancer's address.
		scheme = "https"
		crt, err1 := os.ReadFile(t.cert("n1/api.crt"))
		key, err2 := os.ReadFile(t.cert("n1/api.key"))
		if err := errors.Join(err1, err2, os.WriteFile(t.cert("haproxy.pem"), append(crt, key...), 0o600)); err != nil {
			return "", err
		}
	} else {
		config = sslSettings.ReplaceAllString(config, "")
	}
	// HAProxy opens the port itself: it would not set the backlog of an inherited socket.
	port, release, err := testports.Reserve()
	if err != nil {
		return "", err
	}
	t.atEnd(func() error { release(); return nil })
	address := fmt.Sprint("127.0.0.1:", port)
	config = strings.NewReplacer("bind :7070", "bind "+address,
		"/etc/haproxy/trivet.pem", t.cert("haproxy.pem"), "/etc/haproxy/trivet-ca.crt", t.cert("admin/ca.crt")).Replace(config)

	if t.throttled {
		config = "global\n    nbthread 1\n" + config
	}
	path := filepath.Join(t.dir, "haproxy-"+name)
	if err := os.WriteFile(path+".cfg", []byte(config), 0o600); err != nil {
		return "", err
	}
	proxy, err := cluster.StartProcess(exec.Command("haproxy", "-db", "-n", "4096", "-f", path+".cfg"), path+".log")
	if err != nil {
		return "", err
	}
	t.atEnd(func() error { proxy.Kill(); return nil })
	if t.throttled { // one core, which the load generator must not take away
		if err := t.throttle(proxy, 100); err != nil {
			return "", err
		}
	}
	return scheme + "://" + address, proxy.Await(ctx, func() error {
		conn, err := net.Dial("tcp", address)
		if err != nil {
			return err
		}
		return conn.Close()
	})
}

package availability

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"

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
func (t *trial) startHAProxy(name, config string) (string, error) {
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
	config = strings.NewReplacer("bind :7070", "bind fd@3",
		"/etc/haproxy/trivet.pem", t.cert("haproxy.pem"), "/etc/haproxy/trivet-ca.crt", t.cert("admin/ca.crt")).Replace(config)

	ln, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		return "", err
	}
	defer ln.Close()
	socket, err := ln.File()
	if err != nil {
		return "", err
	}
	defer socket.Close()
	path := filepath.Join(t.dir, "haproxy-"+name)
	log, err := os.Create(path + ".log")
	if err != nil {
		return "", err
	}
	defer log.Close()
	if err := os.WriteFile(path+".cfg", []byte(config), 0o600); err != nil {
		return "", err
	}
	cmd := exec.Command("haproxy", "-db", "-n", "4096", "-f", path+".cfg")
	cmd.ExtraFiles, cmd.Stdout, cmd.Stderr = []*os.File{socket}, log, log
	if err := cluster.Launch(cmd); err != nil {
		return "", err
	}
	t.atEnd(func() error {
		defer cmd.Wait()
		return cmd.Process.Kill()
	})
	return fmt.Sprint(scheme, "://", ln.Addr()), nil
}

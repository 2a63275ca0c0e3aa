package admincmd

import (
	"errors"
	"fmt"
	"net"
	"regexp"
	"strconv"
	"strings"

	"trivet/cmd/trivet/internal/connect"
	"trivet/internal/certs"
	"trivet/raftnode"
)

// The arguments of trivet cert init. What is accepted here ends up in certificates and in the folder of the
// admin, where a mistake shows late.

// parseHosts parses ID=HOST[:PORT][,HOST…].
func parseHosts(args []string) ([]certs.Host, error) {
	var hosts []certs.Host
	for _, arg := range args {
		for part := range strings.FieldsSeq(arg) {
			id, list, ok := strings.Cut(part, "=")
			if id = strings.TrimSpace(id); !ok || list == "" {
				return nil, fmt.Errorf("%q is not ID=HOST, as in n1=10.0.0.1", part)
			}
			if _, err := raftnode.ParseInitialCluster(id + "=host:1"); err != nil || id == "admin" {
				return nil, fmt.Errorf("%q is no name for a member: it takes 1 to 64 of a-z, A-Z, 0-9, '.', '-', '_', and admin is that of your own folder", id)
			}
			h := certs.Host{ID: id}
			for text := range strings.SplitSeq(list, ",") {
				host, port, err := parseHost(text)
				if err != nil {
					return nil, fmt.Errorf("%q: %q %w", part, text, err)
				}
				if h.API == "" {
					h.API = "https://" + net.JoinHostPort(host, port)
				}
				h.Names = append(h.Names, host)
			}
			for _, other := range hosts {
				if other.ID == h.ID || other.API == h.API {
					return nil, fmt.Errorf("%s and %s: each member has a name and an address of its own; on one machine give each a port, as in n1=127.0.0.1:7071", other.ID+"="+other.Names[0], part)
				}
			}
			hosts = append(hosts, h)
		}
	}
	return hosts, nil
}

// parseHost parses HOST[:PORT].
func parseHost(text string) (host, port string, err error) {
	if strings.Contains(text, "/") {
		return "", "", errors.New("is no host: leave out https:// and what is behind the port")
	}
	host, port = text, connect.APIPort
	if name, given, err := net.SplitHostPort(text); err == nil {
		host, port = name, given
	}
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
		return "", "", errors.New("has no valid port: one is from 1 to 65535")
	}
	host = strings.TrimSuffix(strings.TrimPrefix(host, "["), "]")
	return host, port, checkHost(host)
}

var (
	hostLabel = regexp.MustCompile(`^[A-Za-z0-9_]([A-Za-z0-9_-]{0,61}[A-Za-z0-9_])?$`)
	digits    = regexp.MustCompile(`^[0-9]+$`)
)

// checkHost returns an error if nobody could reach a host by this name or address.
func checkHost(host string) error {
	if ip := net.ParseIP(host); ip != nil {
		if ip.IsUnspecified() {
			return errors.New("stands for all addresses of a machine: give the one that callers use")
		}
		return nil
	}
	if strings.ContainsFunc(host, func(r rune) bool { return r > 0x7f }) {
		return errors.New("has letters that certificates do not have: give the form that begins with xn--, which DNS has for this name")
	}
	labels := strings.Split(strings.TrimSuffix(host, "."), ".")
	for _, label := range labels {
		if len(host) > 253 || !hostLabel.MatchString(label) {
			return errors.New("is no name or address of a host, such as n1.example or 10.0.0.1")
		}
	}
	if digits.MatchString(labels[len(labels)-1]) { // no domain ends so; it is an address with a mistake
		return errors.New("is no address: one has four numbers from 0 to 255, such as 10.0.0.1")
	}
	return nil
}

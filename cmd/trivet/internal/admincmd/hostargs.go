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

// This file validates the arguments of trivet cert init, because a wrong host in a certificate would otherwise
// be noticed only when a client connects.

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
				return nil, fmt.Errorf("%q is not a valid member ID: use 1 to 64 characters from a-z, A-Z, 0-9, '.', '-', '_'; admin is reserved", id)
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
					return nil, fmt.Errorf("%s and %s: member IDs and addresses must be unique; on a single host, use different ports, as in n1=127.0.0.1:7071", other.ID+"="+other.Names[0], part)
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
		return "", "", errors.New("is not a host: omit the scheme and path")
	}
	host, port = text, connect.APIPort
	if name, given, err := net.SplitHostPort(text); err == nil {
		host, port = name, given
	}
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
		return "", "", errors.New("has an invalid port: it must be from 1 to 65535")
	}
	host = strings.TrimSuffix(strings.TrimPrefix(host, "["), "]")
	return host, port, checkHost(host)
}

var (
	hostLabel = regexp.MustCompile(`^[A-Za-z0-9_]([A-Za-z0-9_-]{0,61}[A-Za-z0-9_])?$`)
	digits    = regexp.MustCompile(`^[0-9]+$`)
)

// checkHost rejects wildcard addresses, and anything that is neither an IP address nor a valid host name.
func checkHost(host string) error {
	if ip := net.ParseIP(host); ip != nil {
		if ip.IsUnspecified() {
			return errors.New("is a wildcard address: specify the address that clients use")
		}
		return nil
	}
	if strings.ContainsFunc(host, func(r rune) bool { return r > 0x7f }) {
		return errors.New("contains non-ASCII characters: use the Punycode form, which begins with xn--")
	}
	labels := strings.Split(strings.TrimSuffix(host, "."), ".")
	for _, label := range labels {
		if len(host) > 253 || !hostLabel.MatchString(label) {
			return errors.New("is not a host name or address such as n1.example or 10.0.0.1")
		}
	}
	if digits.MatchString(labels[len(labels)-1]) { // no top-level domain is numeric, so this is a mistyped IP address
		return errors.New("is not an IPv4 address: expected four numbers from 0 to 255, such as 10.0.0.1")
	}
	return nil
}

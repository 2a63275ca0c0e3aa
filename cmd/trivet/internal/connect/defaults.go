package connect

import (
	"errors"
	"net"
	"net/url"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
)

// This file diagnoses endpoints that refuse connections.

// ErrNoLocalCluster means that no endpoints were configured and the defaults refuse connections.
var ErrNoLocalCluster = errors.New("no member is listening at the default endpoints: set --endpoints or --certs (TRIVET_CERTS), or start a local cluster with trivet dev")

// UsesDefaultEndpoints reports whether a client command falls back to DefaultEndpoints.
func UsesDefaultEndpoints(cmd *cobra.Command) bool {
	flags := cmd.Flags()
	endpoints, certsFlag := flags.Lookup("endpoints"), flags.Lookup("certs")
	if endpoints == nil || endpoints.Changed || certsFlag == nil {
		return false
	}
	by := Credentials{Certs: certsFlag.Value.String()}
	return len(by.Endpoints()) == 0
}

// explainRefusedEndpoints returns advice if all configured endpoints refuse connections, and "" otherwise.
func explainRefusedEndpoints(cmd *cobra.Command) string {
	flags := cmd.Flags()
	named, err := flags.GetStringSlice("endpoints")
	if err != nil {
		return "" // not a client command
	}
	if certsFlag := flags.Lookup("certs"); !flags.Changed("endpoints") && certsFlag != nil {
		by := Credentials{Certs: certsFlag.Value.String()}
		named = by.Endpoints()
	}
	urls, err := ParseEndpoints("--endpoints", named)
	if err != nil || !allRefuse(urls) {
		return ""
	}
	return "no member is listening at " + strings.Join(urls, ", ") + ": start the cluster or check --endpoints"
}

// refusalTimeout is the total dial timeout of allRefuse. A live host refuses a connection within one round trip.
const refusalTimeout = 200 * time.Millisecond

// allRefuse reports whether every endpoint refuses TCP connections.
func allRefuse(endpoints []string) bool {
	for _, endpoint := range endpoints {
		u, err := url.Parse(endpoint)
		if err != nil {
			return false
		}
		c, err := net.DialTimeout("tcp", u.Host, refusalTimeout/time.Duration(len(endpoints)))
		if err == nil {
			c.Close()
		}
		if !errors.Is(err, syscall.ECONNREFUSED) {
			return false
		}
	}
	return true
}

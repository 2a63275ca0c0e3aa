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

// What a command says if it was not told where the cluster is, and nothing listens where it looks then.

// ErrNoLocalCluster is that error. It names each way to say where the cluster is.
var ErrNoLocalCluster = errors.New("no node listens at the default endpoints: name yours with --endpoints, or with --certs (TRIVET_CERTS), a folder that has them; trivet dev starts a local cluster")

// namesNoNodes reports whether neither the flags of a command nor its environment say where the cluster is.
func namesNoNodes(cmd *cobra.Command) bool {
	flags := cmd.Flags()
	endpoints, folder := flags.Lookup("endpoints"), flags.Lookup("certs")
	if endpoints == nil || endpoints.Changed || folder == nil {
		return false
	}
	by := Credentials{Certs: folder.Value.String()}
	return len(by.Endpoints()) == 0
}

// nobodyListens says so if no process listens at any endpoint that the command was told; "" if one does.
func nobodyListens(cmd *cobra.Command) string {
	flags := cmd.Flags()
	named, err := flags.GetStringSlice("endpoints")
	if err != nil {
		return "" // it talks to no cluster
	}
	if folder := flags.Lookup("certs"); !flags.Changed("endpoints") && folder != nil {
		by := Credentials{Certs: folder.Value.String()}
		named = by.Endpoints()
	}
	urls, err := ParseEndpoints("--endpoints", named)
	if err != nil || !allRefuse(urls) {
		return ""
	}
	return "no node listens at " + strings.Join(urls, ", ") + ": start it, or name others with --endpoints"
}

// refusalTime is how long all of them may take to refuse a connection. A host that is up does so at once.
const refusalTime = 200 * time.Millisecond

// allRefuse reports whether no process listens at any of the endpoints.
func allRefuse(endpoints []string) bool {
	for _, endpoint := range endpoints {
		u, err := url.Parse(endpoint)
		if err != nil {
			return false
		}
		c, err := net.DialTimeout("tcp", u.Host, refusalTime/time.Duration(len(endpoints)))
		if err == nil {
			c.Close()
		}
		if !errors.Is(err, syscall.ECONNREFUSED) {
			return false
		}
	}
	return true
}

package serve

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/url"
	"strings"

	"github.com/spf13/pflag"

	"trivet/internal/server/etcdapi"
	"trivet/internal/units"
	"trivet/raftnode"
)

// etcdFlags holds the serve command's flags and state for the etcd API.
type etcdFlags struct {
	etcd, advertiseEtcd string
	// explicitMaxValue is --max-value, or 0 if the flag was not set.
	explicitMaxValue units.Size

	listener net.Listener // nil if the API is disabled
	server   *etcdapi.Server
}

func (f *etcdFlags) add(flags *pflag.FlagSet) {
	flags.StringVar(&f.etcd, "etcd", "", "listen address for the etcd v3 API, such as 127.0.0.1:2379 (default: disabled)")
	flags.StringVar(&f.advertiseEtcd, "advertise-etcd", "", "etcd API URL to advertise to clients (default: derived from --etcd)")
}

// listenEtcd opens the port and sets the advertised URL.
func (f *etcdFlags) listenEtcd(ctx context.Context, cfg *raftnode.Config, scheme string, insecure bool) error {
	advertised := strings.TrimSpace(f.advertiseEtcd)
	switch {
	case f.etcd == "" && advertised != "":
		return fmt.Errorf("--advertise-etcd requires --etcd")
	case f.etcd == "":
		return nil
	}
	ln, err := listen(ctx, "etcd", f.etcd, insecure)
	if err != nil {
		return err
	}
	if advertised == "" {
		address := reachable(f.etcd, ln)
		if address == "" { // the listener is on a wildcard address, so it is also reachable at the HTTP API's host
			if u, err := url.Parse(cfg.AdvertiseAPI); err == nil {
				address = net.JoinHostPort(u.Hostname(), portOf(ln))
			}
		}
		advertised = scheme + "://" + address
	}
	if u, err := url.Parse(advertised); err != nil || (u.Scheme != "http" && u.Scheme != "https") || u.Host == "" {
		ln.Close()
		return fmt.Errorf("--advertise-etcd: %q is not a URL such as http://10.0.0.1:2379", advertised)
	}
	f.listener, cfg.AdvertiseEtcd = ln, advertised
	return nil
}

// serveEtcd starts the server. The result of Serve is sent to served.
func (f *etcdFlags) serveEtcd(node *raftnode.Node, cfg etcdapi.Config, served chan<- error) (err error) {
	if f.listener == nil {
		return nil
	}
	f.server, err = etcdapi.New(node, cfg)
	if err != nil {
		return err
	}
	go func() { served <- f.server.Serve(f.listener) }()
	return nil
}

// stopEtcd waits for requests in flight until ctx expires.
func (f *etcdFlags) stopEtcd(ctx context.Context, log *slog.Logger) {
	if f.server == nil {
		return
	}
	if err := f.server.Shutdown(ctx); err != nil {
		log.Warn("aborted in-flight etcd API requests during shutdown", "error", err)
	}
}

func (f *etcdFlags) closeEtcd() {
	if f.listener != nil {
		f.listener.Close()
	}
}
